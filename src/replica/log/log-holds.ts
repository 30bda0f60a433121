/**
 * The registry of the holds on one replica's log. A hold says that its owner still needs the entries after an index. The
 * compactor and the budget of the log history ask here which entries to keep.
 *
 * An owner is asked for its index each time, because most holds end by a timeout or by a peer's progress, which no event reports.
 */
import type { GroupId } from '../../base/ids.ts'
import type { LogIndex } from '../../base/log-entry.ts'

/** Retains log entries for a reader outside Raft. It is the `archive` owner of every group on the node. */
export interface LogRetention {
  /** The entries after this index must stay in the log. Null: none. */
  heldAfter(group: GroupId): LogIndex | null
}

type HoldTerms = {
  /** Where the owner can use the entries. With `either`, they stay in memory only if the log history has no space for them. */
  readonly place: 'memory' | 'history' | 'either'
  /** Whether a shortage of memory or disk space overrides the hold. Otherwise only its owner ends it. */
  readonly mayGiveUp: boolean
}

const TERMS = {
  /** Entries that are not archived yet. They do not count towards the log's size limit, because the archiver has its own. */
  archive: { place: 'memory', mayGiveUp: false },
  /** The entries after a snapshot in transfer. Without them, its receiver needs another snapshot. */
  snapshot: { place: 'either', mayGiveUp: true },
  /** The entries that a lagging peer has yet to get. Without them, it needs a snapshot. */
  catchUp: { place: 'history', mayGiveUp: true },
  /**
   * The entries that this replica's new engine must replay. Without them, the repair repeats its copy. Those on which the group
   * depends are never given up: they are also pinned on disk (`GroupLogHistory.pin`), because that must outlast the process.
   */
  repair: { place: 'history', mayGiveUp: true },
} as const satisfies Record<string, HoldTerms>

export type HoldOwner = keyof typeof TERMS

type Hold = HoldTerms & { readonly neededAfter: () => LogIndex | null }

/** Each getter returns the lowest index of its holds, or null if none is in force. */
export class LogHolds {
  readonly #holds: Hold[] = []

  /** `neededAfter` returns null while the owner needs no entries. */
  register(owner: HoldOwner, neededAfter: () => LogIndex | null): void {
    this.#holds.push({ ...TERMS[owner], neededAfter })
  }

  /** The compactor must not drop the entries after this index. */
  get requiredInMemoryAfter(): LogIndex | null {
    return this.#lowest(({ place, mayGiveUp }) => place !== 'history' && !mayGiveUp)
  }

  /** If the log history has no space for the entries after this index, the compactor keeps them, up to a limit. */
  get wantedInMemoryAfter(): LogIndex | null {
    return this.#lowest(({ place, mayGiveUp }) => place !== 'history' && mayGiveUp)
  }

  /** The log history keeps the entries after this index beyond its usual budget, while the disk has space. */
  get wantedInHistoryAfter(): LogIndex | null {
    return this.#lowest(({ place }) => place !== 'memory')
  }

  #lowest(isIncluded: (terms: HoldTerms) => boolean): LogIndex | null {
    let lowest: LogIndex | null = null
    for (const hold of this.#holds) {
      const index = isIncluded(hold) ? hold.neededAfter() : null
      if (index !== null && (lowest === null || index < lowest)) lowest = index
    }
    return lowest
  }
}
