/**
 * One replica's part of the node's log history. It saves entries before the log in memory drops them, so the history and
 * the log together hold one contiguous run of entries.
 *
 * Every replica keeps a history, because any may become the leader. The only member of a group keeps none.
 *
 * A replica without an intact engine pins its history, because its acknowledgements then rest on those files alone. The pin
 * ends with the repair. Until then it releases only the entries that a quorum has applied without this replica.
 */
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import { INDEX_ZERO, type LogIndex, type LogPosition, payloadBytes, type Term } from '../../base/log-entry.ts'
import { MESSAGE_ENTRIES_MAX } from '../../raft/message.ts'
import { quorumValue } from '../../raft/quorum.ts'
import type { Raft } from '../../raft/raft.ts'
import type { EntryRun } from '../../storage/history/history-format.ts'
import type { LogHistory } from '../../storage/history/log-history.ts'
import { isOnlyMember } from '../common/leadership.ts'

export class GroupLogHistory {
  readonly #group: GroupId
  readonly #raft: Raft
  readonly #history: LogHistory | undefined
  readonly #blockBytes: number
  /** The entries up to this index are not saved: see `purge`. */
  #purgedTo: LogIndex = INDEX_ZERO
  /** The latest index that each peer is known to have applied. A replica applies only entries that are in its own WAL. */
  readonly #appliedByPeers = new Map<ReplicaId, LogIndex>()

  /** Without `history`, nothing is saved. A block of `blockBytes` is later read and sent as one append. */
  constructor(group: GroupId, raft: Raft, history: LogHistory | undefined, blockBytes: number) {
    this.#group = group
    this.#raft = raft
    this.#history = history
    this.#blockBytes = blockBytes
  }

  /** The log in memory starts after this index. */
  get base(): LogIndex {
    return (this.#raft.status().firstIndex - 1) as LogIndex
  }

  get isEnabled(): boolean {
    return this.#history !== undefined
  }

  /** A quorum of voters has applied the entries up to this index without this replica, so the group does not depend on its copy. */
  get redundantUpTo(): LogIndex {
    const raft = this.#raft
    const appliedBy = (voter: ReplicaId): number => this.#appliedByPeers.get(voter) ?? 0
    return quorumValue(raft.membershipAt(raft.lastIndex), appliedBy) as LogIndex
  }

  /** The history lacks entries that this replica has acknowledged, and that have too few copies on other nodes. */
  get hasLostPinned(): boolean {
    return this.#history?.hasLostPinned(this.#group, this.base) === true
  }

  onPeerApplied(peer: ReplicaId, index: LogIndex): void {
    this.#appliedByPeers.set(peer, index)
    this.#history?.advancePin(this.#group, this.redundantUpTo)
  }

  /** Keeps the history until the replica reopens with an intact engine. Returns whether that also holds after a crash. */
  async pin(): Promise<boolean> {
    // `save` skips the entries that a purge is erasing, because the engine has their effects. A corrupt engine may have lost
    // those, so cancel the purge. It is repeated after the repair.
    this.#purgedTo = INDEX_ZERO
    return (await this.#history?.pin(this.#group, this.base)) === true
  }

  /** Whether the disk has space for this many bytes of entries that a recovery needs. */
  canHold(bytes: number): boolean {
    return this.#history?.canHold(bytes) === true
  }

  /** Whether every entry after `index` is in the history or in memory. */
  reaches(index: LogIndex): boolean {
    const { base } = this
    return index >= base || this.#history?.covers(this.#group, index, base) === true
  }

  /** The approximate size of the entries after `index`, in the history and in memory. */
  bytesAfter(index: LogIndex): number {
    return (this.#history?.bytesAfter(this.#group, index) ?? 0) + this.#raft.bytesAfter(index)
  }

  /** Saves the entries in memory up to `upTo`, which must be committed. Returns whether they are durable in the history. */
  async save(upTo: LogIndex): Promise<boolean> {
    const raft = this.#raft
    const after = Math.max(this.base, this.#purgedTo) as LogIndex
    if (this.#history === undefined || isOnlyMember(raft) || after >= upTo) return false
    const blocks: EntryRun[] = []
    for (let previous = { term: raft.termAt(after) as Term, index: after }; previous.index < upTo;) {
      const end = Math.min(upTo, previous.index + MESSAGE_ENTRIES_MAX) as LogIndex
      const entries = raft.entriesAfter(previous.index, end, this.#blockBytes)
      blocks.push({ previous, entries })
      previous = entries.at(-1) as LogPosition
    }
    const isSaved = await this.#history.add(this.#group, blocks)
    if (this.#purgedTo <= after) return isSaved
    // A purge came while the file was being written.
    await this.#history.clear(this.#group)
    return false
  }

  /** Returns some compacted entries that follow `after`. Returns null unless all later entries are available too. */
  async read(after: LogIndex): Promise<EntryRun | null> {
    if (this.#history === undefined) return null
    await this.#history.load()
    let run = this.reaches(after) ? await this.#history.read(this.#group, after) : null
    // The last block of each file is short. Join short blocks, because each append costs the receiver a sync.
    while (run !== null && 2 * payloadBytes(run.entries) < this.#blockBytes) {
      const last = (after + run.entries.length) as LogIndex
      const more = last < this.base ? await this.#history.read(this.#group, last) : null
      if (more === null || run.entries.length + more.entries.length > MESSAGE_ENTRIES_MAX) break
      run = { previous: run.previous, entries: [...run.entries, ...more.entries] }
    }
    return run
  }

  /**
   * Deletes the history, and keeps the entries up to `upTo` out of it, because they hold values that must not stay on disk. The
   * caller must also compact the log past them, or a restart would save them. Returns false if a file remains.
   */
  async purge(upTo: LogIndex): Promise<boolean> {
    if (this.#history?.pinnedGroups.includes(this.#group) === true) return false
    this.#purgedTo = upTo
    return (await this.#history?.clear(this.#group)) ?? true
  }
}
