/**
 * Records which keys of the local groups are written between two backups, so that the second reads only those records.
 *
 * The keys are held in memory. A restart, a Raft snapshot, a flush of all data or too many keys end the tracking of a group, and
 * its next backup scans the state. A backup checks the changes against the state hash (storage/backup/write-changes.ts).
 */
import type { ByteString } from '../../base/bytes.ts'
import { copyString } from '../../base/copy-string.ts'
import type { GroupId } from '../../base/ids.ts'
import type { Write } from '../../base/machine.ts'
import type { StateStore } from '../../replica/state/state-store.ts'
import type { StateChanges } from '../../storage/backup/write-group.ts'
import type { FrozenState } from './frozen-state.ts'

/** The keys of all groups together may take this much memory, and this share of the node's limit. */
const BYTES_MAX = 32 * 1024 * 1024
const MEMORY_SHARE_MAX = 1 / 128
/** The memory of a string's header and of its entry in a set. */
const KEY_OVERHEAD_BYTES = 64

type Store = Pick<StateStore, 'watch'>

/** The writes since just before a state was frozen. */
type Interval = {
  /** Null once the tracking has ended. */
  keys: Set<ByteString> | null
  bytes: number
  /** The open intervals of the same store. */
  readonly siblings: Set<Interval>
}

export class ChangeTracker {
  /** Weak, so that a removed replica's store can be collected. */
  readonly #open = new WeakMap<Store, Set<Interval>>()
  /** The state hash of each group's last frozen state, and the writes since. */
  readonly #latest = new Map<GroupId, { readonly digest: string; readonly interval: Interval }>()
  #freeBytes: number

  constructor(memoryLimitBytes: number) {
    this.#freeBytes = Math.min(BYTES_MAX, memoryLimitBytes * MEMORY_SHARE_MAX)
  }

  /**
   * Calls `freeze`, and adds the changes since the group's previous frozen state if they are known. The old and the new interval
   * both record the writes during the call, because the state may or may not include them.
   */
  async freeze(
    group: GroupId,
    store: Store,
    freeze: () => Promise<FrozenState & Pick<StateChanges, 'read'>>,
  ): Promise<FrozenState> {
    const siblings = this.#open.get(store) ?? this.#watch(store)
    const interval: Interval = { keys: new Set(), bytes: 0, siblings }
    siblings.add(interval)
    const state = await freeze().catch((error: unknown) => {
      this.#end(interval)
      throw error
    })
    const previous = this.#latest.get(group)
    this.#latest.set(group, { digest: state.digest, interval })
    if (previous === undefined) return state
    const keys = this.#end(previous.interval)
    if (keys === null || previous.interval.siblings !== siblings) return state
    return { ...state, changes: { sinceDigest: previous.digest, keys, read: state.read } }
  }

  #watch(store: Store): Set<Interval> {
    const open = new Set<Interval>()
    const endAll = (): void => {
      for (const interval of open) this.#end(interval)
    }
    store.watch({
      onWrites: (writes, clearsData) => {
        if (clearsData) endAll()
        for (const interval of open) this.#record(interval, writes)
      },
      onInstalled: endAll,
    })
    this.#open.set(store, open)
    return open
  }

  #record(interval: Interval, writes: readonly Write[]): void {
    for (const { key } of writes) {
      if (interval.keys === null || interval.keys.has(key)) continue
      interval.keys.add(copyString(key))
      interval.bytes += key.length + KEY_OVERHEAD_BYTES
      this.#freeBytes -= key.length + KEY_OVERHEAD_BYTES
      if (this.#freeBytes < 0) this.#end(interval)
    }
  }

  /** Returns the keys, or null if the interval had already ended. */
  #end(interval: Interval): ReadonlySet<ByteString> | null {
    const { keys } = interval
    if (interval.siblings.delete(interval)) this.#freeBytes += interval.bytes
    interval.keys = null
    return keys
  }
}
