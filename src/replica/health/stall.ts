/**
 * Detects components that stall without failing: the WAL, apply, or an engine flush that a full log waits for. A
 * stalled leader would block the whole group, so it transfers leadership.
 */
import type { Applier } from '../apply/applier.ts'
import type { LogCompactor } from '../log-compactor.ts'
import type { Persister } from '../persister.ts'
import type { StateStore } from '../state/state-store.ts'

const STALL_MS = 1_000
/**
 * Large entries extend the stall timeout. Every replica syncs, applies and flushes such an entry in single long steps, so a
 * leadership transfer would not help. Each `GRACE_BYTES` of the entry or of the values that it writes or removes add another `STALL_MS`: a short command can
 * write much, and a long one can start its flush late. The extension ends once the replica has run for `GRACE_MS_MAX` without waiting.
 */
const GRACE_BYTES = 512 * 1024
const GRACE_MS_MAX = 9_000
/**
 * The interval between leadership transfers while disk space or memory is low. It is longer than `STALL_MS`, because a
 * transfer does not help if every node's disk is nearly full.
 */
const SHORTAGE_MS = 10_000

/** Returns a number that changes whenever the awaited work progresses, or null if nothing is awaited. */
export type Waiting = () => number | null

export class StallWatch {
  readonly #waiting: Waiting
  readonly #onStall: () => void
  /** The stall timeout. It is measured in ticks, so that a paused process does not mistake its pause for a disk stall. */
  readonly #ticksMax: number
  #watched: number | null = null
  #ticks = 0
  #wasLeader = false

  /** `onStall` repeats every `stallMs`, because a transfer may fail and other nodes may be stalled too. */
  constructor(waiting: Waiting, tickMs: number, onStall: () => void, stallMs = STALL_MS) {
    this.#waiting = waiting
    this.#ticksMax = Math.ceil(stallMs / tickMs)
    this.#onStall = onStall
  }

  /** The number of ticks without progress. */
  get ticks(): number {
    return this.#ticks
  }

  tick(isLeader: boolean, graceTicks = 0): void {
    const waiting = this.#waiting()
    const isNewLeader = isLeader && !this.#wasLeader
    this.#wasLeader = isLeader
    // A new leader gets the full timeout, however long it had been waiting.
    if (waiting === null || waiting !== this.#watched || isNewLeader) {
      this.#watched = waiting
      this.#ticks = 0
      return
    }
    this.#ticks += 1
    if (this.#ticks < this.#ticksMax + graceTicks || !isLeader) return
    this.#ticks = 0
    this.#onStall()
  }
}

export type StallParts = {
  readonly persister: Pick<Persister, 'oldestWaiting' | 'takeLargestEntryBytes'>
  readonly applier: Pick<Applier<unknown, unknown>, 'queuedEntries' | 'progress'>
  readonly store: Pick<StateStore, 'takeLargestWriteBytes'>
  readonly compactor: Pick<LogCompactor, 'isFull' | 'compactions'>
  /** Leader only. A follower has persisted entries that the leader has not, and may have a faster disk. */
  readonly isOvertaken: () => boolean
  readonly isDegraded: () => boolean
  /** Disk space or memory is low: see `GroupWorld.shortage`. */
  readonly isShort: () => boolean
}

/** All the stall detectors of a replica. */
export class Stalls {
  readonly #tickMs: number
  readonly #log: StallWatch
  readonly #applying: StallWatch
  readonly #compacting: StallWatch
  readonly #degraded: StallWatch
  readonly #shortage: StallWatch
  readonly #persister: StallParts['persister']
  readonly #store: StallParts['store']
  #graceMs = 0
  #graceAgeMs = 0
  #copiedBytes = 0

  /** `onStall` receives a description of what has stalled on the leader. */
  constructor(
    { persister, applier, store, compactor, isOvertaken, isDegraded, isShort }: StallParts,
    tickMs: number,
    onStall: (what: string) => void,
  ) {
    const watch = (waiting: Waiting, what: string, stallMs?: number): StallWatch =>
      new StallWatch(waiting, tickMs, () => onStall(what), stallMs)
    this.#tickMs = tickMs
    this.#persister = persister
    this.#store = store
    // Report a WAL stall only if a follower has persisted more than the leader. If all disks are equally slow, leadership would
    // otherwise rotate forever, and each election costs more syncs.
    this.#log = new StallWatch(
      () => persister.oldestWaiting,
      tickMs,
      () => {
        if (isOvertaken()) onStall('the WAL has stalled')
      },
    )
    this.#applying = watch(() => (applier.queuedEntries > 0 ? applier.progress : null), 'apply has stalled')
    this.#compacting = watch(
      () => (compactor.isFull ? compactor.compactions : null),
      'the engine flush has stalled with a full log',
    )
    this.#degraded = watch(() => (isDegraded() ? 0 : null), 'the engine has rejected writes')
    this.#shortage = watch(() => (isShort() ? 0 : null), 'disk space or memory has been low', SHORTAGE_MS)
  }

  /** How long the WAL or apply has been waiting without progress. */
  get behindMs(): number {
    return Math.max(this.#log.ticks, this.#applying.ticks) * this.#tickMs
  }

  /** A large record of a slot move counts as a large entry: it slows every node, and a new leader would restart the copy. */
  onCopied(bytes: number): void {
    this.#copiedBytes = Math.max(this.#copiedBytes, bytes)
  }

  tick(isLeader: boolean): void {
    const bytes = Math.max(
      this.#persister.takeLargestEntryBytes(),
      this.#store.takeLargestWriteBytes(),
      this.#copiedBytes,
    )
    this.#copiedBytes = 0
    const allowanceMs = Math.floor(bytes / GRACE_BYTES) * STALL_MS
    if (this.behindMs === 0 && this.#compacting.ticks === 0) this.#graceAgeMs += this.#tickMs
    if (allowanceMs >= this.#graceMs || this.#graceAgeMs > GRACE_MS_MAX) {
      this.#graceMs = Math.min(allowanceMs, GRACE_MS_MAX)
      this.#graceAgeMs = 0
    }
    const graceTicks = this.#graceMs / this.#tickMs
    this.#log.tick(isLeader, graceTicks)
    this.#applying.tick(isLeader, graceTicks)
    this.#compacting.tick(isLeader, graceTicks)
    this.#degraded.tick(isLeader)
    this.#shortage.tick(isLeader)
  }
}
