/**
 * Records which keys of the local groups are written between two backups, so that the second reads only those records.
 *
 * The keys are held in memory up to a budget, and spill to disk beyond it. A frozen state takes the keys so far, and gives them back
 * unless its backup succeeds.
 *
 * Failure model: a restart, a Raft snapshot, a flush of all data or a disk error ends the tracking of a group, and its next backup
 * scans the state. A backup checks the changes against the state hash (server/backup/create/write-changes.ts).
 */
import type { ByteString } from '../../../base/bytes.ts'
import type { GroupId } from '../../../base/ids.ts'
import type { Write } from '../../../base/machine.ts'
import type { Clock } from '../../../env/clock.ts'
import { decodeApplied } from '../../../replica/state/engine-records.ts'
import type { StateStore } from '../../../replica/state/state-store.ts'
import { ChangedKeys, SpillFiles, type SpillWorld } from '../create/changed-keys.ts'
import type { RunRecord } from '../objects/run-records.ts'
import type { FrozenReplica, LocalState } from './frozen-replica.ts'

/** The keys of all groups together may take this much memory, and this share of the node's limit. */
const BYTES_MAX = 32 * 1024 * 1024
const MEMORY_SHARE_MAX = 1 / 128
/** A group is tracked for this long after a freeze, or for two backup intervals. By then, another node has taken over the backups. */
const TRACKED_MS_MIN = 86_400_000
const READ_KEYS = 256

type Store = Pick<StateStore, 'watch'>

/** The writes since just before a state was frozen. */
type Interval = {
  /** Null once the tracking has ended. */
  keys: ChangedKeys | null
  /** The applied record of that state. */
  since: ByteString
  /** Beyond this number of keys a scan is cheaper (`scanCostOf`). The limit also keeps the spill files smaller than the state. */
  keysMax: number
  readonly startMs: number
  /** The open intervals of the same store. */
  readonly siblings: Set<Interval>
}

export type TrackerOptions = { readonly memoryLimitBytes: number; readonly backupIntervalMs: number }

export class ChangeTracker {
  readonly #clock: Clock
  readonly #files: SpillFiles
  readonly #bytesMax: number
  readonly #trackedMsMax: number
  /** Weak, so that a removed replica's store can be collected. */
  readonly #byStore = new WeakMap<Store, Set<Interval>>()
  /** The interval that began with each group's last frozen state. */
  readonly #latest = new Map<GroupId, Interval>()
  /** The open intervals of all stores, and the memory of their keys. */
  readonly #open = new Set<Interval>()
  #bytes = 0

  constructor(world: SpillWorld, options: TrackerOptions) {
    this.#clock = world.clock
    this.#files = new SpillFiles(world)
    this.#bytesMax = Math.min(BYTES_MAX, options.memoryLimitBytes * MEMORY_SHARE_MAX)
    this.#trackedMsMax = Math.max(TRACKED_MS_MIN, 2 * options.backupIntervalMs)
  }

  /**
   * Calls `freeze`, and adds the tracked changes to the result. The old and the new interval both record the writes during the call,
   * because the state may or may not include them.
   */
  async freeze(group: GroupId, store: Store, freeze: () => Promise<LocalState>): Promise<FrozenReplica> {
    const current = this.#begin(store)
    const state = await freeze().catch((error: unknown) => {
      this.#end(current)?.discard()
      throw error
    })
    current.since = state.encoded
    const previous = this.#latest.get(group)
    this.#latest.set(group, current)
    const keys = previous === undefined ? null : this.#end(previous)
    let taken = previous && keys && { ...previous, keys }
    const discard = (): void => {
      taken?.keys.discard()
      taken = null
    }
    if (previous?.siblings !== current.siblings) discard()
    return {
      ...state,
      changesSince: async (applied, recordsMax) => {
        if (!taken || !isBetween(taken.since, applied, state.encoded)) return null
        const { keys: changed } = taken
        await changed.settle()
        return changed.isLost || changed.countMin > recordsMax ? null : recordsOf(changed, state)
      },
      commit: async (keysMax) => {
        current.keysMax = keysMax
        discard()
      },
      close: async () => {
        if (taken && this.#extend(current, taken)) taken = null
        discard()
        await state.close()
      },
    }
  }

  /** Call once every frozen state is closed. */
  stop(): Promise<void> {
    for (const interval of this.#open) this.#end(interval)?.discard()
    return this.#files.stop()
  }

  #begin(store: Store): Interval {
    const siblings = this.#byStore.get(store) ?? this.#watch(store)
    const interval = {
      keys: new ChangedKeys(this.#files),
      since: '',
      keysMax: Number.POSITIVE_INFINITY,
      startMs: this.#clock.monotonicMs(),
      siblings,
    }
    siblings.add(interval)
    this.#open.add(interval)
    return interval
  }

  /** Makes an open interval begin where the `earlier` one did. Returns false if either has ended without its keys. */
  #extend(interval: Interval, earlier: Interval & { readonly keys: ChangedKeys }): boolean {
    if (interval.keys === null || earlier.keys.isLost) return false
    this.#bytes -= interval.keys.bytes
    earlier.keys.absorb(interval.keys)
    interval.keys = earlier.keys
    interval.since = earlier.since
    interval.keysMax = earlier.keysMax
    this.#bytes += interval.keys.bytes
    return true
  }

  #watch(store: Store): Set<Interval> {
    const open = new Set<Interval>()
    const endAll = (): void => {
      for (const interval of open) this.#end(interval)?.discard()
    }
    store.watch({
      onWrites: (writes, clearsData) => {
        if (clearsData) endAll()
        for (const interval of open) this.#record(interval, writes)
      },
      onInstalled: endAll,
    })
    this.#byStore.set(store, open)
    return open
  }

  #record(interval: Interval, writes: readonly Write[]): void {
    for (const { key } of writes) {
      const { keys } = interval
      if (keys === null) return
      this.#bytes -= keys.bytes
      keys.add(key)
      this.#bytes += keys.bytes
      if (this.#bytes > this.#bytesMax) this.#freeMemory()
    }
  }

  /** Spills keys of the interval that has the most in memory. Ends that interval instead if its keys are no longer worth the disk. */
  #freeMemory(): void {
    const bytesOf = ({ keys }: Interval): number => keys?.bytes ?? 0
    const interval = [...this.#open].reduce((most, one) => (bytesOf(one) > bytesOf(most) ? one : most))
    const keys = interval.keys as ChangedKeys
    const isUseless =
      keys.isLost ||
      keys.countMin > interval.keysMax ||
      this.#clock.monotonicMs() - interval.startMs > this.#trackedMsMax
    // A disk that has stalled must not make the memory grow.
    if (isUseless || this.#files.unwrittenBytes > this.#bytesMax) return this.#end(interval)?.discard()
    this.#bytes -= keys.bytes
    keys.spill()
    this.#bytes += keys.bytes
  }

  /** Hands the keys to the caller. Returns null if the interval had already ended. */
  #end(interval: Interval): ChangedKeys | null {
    const { keys } = interval
    interval.siblings.delete(interval)
    this.#open.delete(interval)
    this.#bytes -= keys?.bytes ?? 0
    interval.keys = null
    return keys
  }
}

/**
 * Whether the state `middle` lies between two others of the same log, which all three applied records identify. The keys written from
 * `first` to `last` then include those that differ from `middle`, even if another node backed that state up.
 */
function isBetween(first: ByteString, middle: ByteString, last: ByteString): boolean {
  const isAtMost = (left: ByteString, right: ByteString): boolean => {
    const [one, other] = [decodeApplied(left), decodeApplied(right)]
    return (one.position.index - other.position.index || one.commandsAhead - other.commandsAhead) <= 0
  }
  return isAtMost(first, middle) && isAtMost(middle, last)
}

async function* recordsOf(changed: ChangedKeys, { read }: LocalState): AsyncGenerator<readonly RunRecord[]> {
  for await (const keys of changed.sorted()) {
    if (keys.length === 0) yield []
    for (let at = 0; at < keys.length;) {
      const wanted = keys.slice(at, at + READ_KEYS)
      const values = await read(wanted)
      yield values.map((value, offset) => ({ key: wanted[offset] as ByteString, value }))
      at += values.length
    }
  }
}
