/**
 * Detects components that stall without failing: the WAL, apply, or an engine flush that a full log waits for. A
 * stalled leader would block the whole group, so it transfers leadership if another voter would do better. Equally starved
 * nodes would only pass the leadership around, and each election adds to their load.
 */
import type { Clock } from '../../env/clock.ts'
import type { Applier } from '../apply/applier.ts'
import type { LogCompactor } from '../log/log-compactor.ts'
import type { Persister } from '../log/persister.ts'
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
/** A voter is better if the leader's stall has lasted this many times as long as the voter's longest recent one. */
const BETTER_FACTOR = 4
/** Starved nodes stall at different moments, so a comparison looks back this far. */
const RECENT_MS = 10_000

/** Returns a number that changes whenever the awaited work progresses, or null if nothing is awaited. */
export type Waiting = () => number | null

export class StallWatch {
  readonly #waiting: Waiting
  readonly #onStall: () => void
  /** The stall timeout. It is measured in ticks, so that a paused process does not mistake its pause for a disk stall. */
  readonly #ticksMax: number
  #watched: number | null = null
  #ticks = 0
  #isStalled = false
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

  /** Whether the last tick found no progress. Unlike `ticks`, it is not reset by a report or an election. */
  get isStalled(): boolean {
    return this.#isStalled
  }

  tick(isLeader: boolean, graceTicks = 0): void {
    const waiting = this.#waiting()
    this.#isStalled = waiting !== null && waiting === this.#watched
    const isNewLeader = isLeader && !this.#wasLeader
    this.#wasLeader = isLeader
    // A new leader gets the full timeout, however long it had been waiting.
    if (!this.#isStalled || isNewLeader) {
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

type ApplyReport = {
  readonly appliedIndex: number
  /** The longest stall of apply, or of a flush with a full log, that is in progress or ended recently. */
  readonly longestRecentMs: number
}

/** Null: the peer did not answer in time. `unknown`: its release makes no report. */
export type ApplyAnswer = ApplyReport | 'unknown' | null

/** A replica's recent stalls. They are measured in elapsed time, because a node with a stalled event loop is no better as a leader. */
export class ApplyHistory implements ApplyReport {
  appliedIndex = 0
  readonly #clock: Pick<Clock, 'monotonicMs'>
  /** The last tick before the current stall, or null if there is none. */
  #sinceMs: number | null = null
  #tickedMs: number | null = null
  /** Each is shorter and later than the one before it, so the first that has not expired is the longest. */
  #ended: { readonly endedMs: number; readonly tookMs: number }[] = []

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock
  }

  get stalledMs(): number {
    return this.#sinceMs === null ? 0 : this.#clock.monotonicMs() - this.#sinceMs
  }

  get longestRecentMs(): number {
    const nowMs = this.#clock.monotonicMs()
    const longest = this.#ended.find(({ endedMs }) => nowMs - endedMs < RECENT_MS)
    return Math.max(this.stalledMs, longest?.tookMs ?? 0)
  }

  /** `isStalled`: the replica has made no progress since the previous tick, although it had work. */
  tick(appliedIndex: number, isStalled: boolean): void {
    const nowMs = this.#clock.monotonicMs()
    this.appliedIndex = appliedIndex
    if (isStalled) this.#sinceMs ??= this.#tickedMs
    else if (this.#sinceMs !== null) {
      const tookMs = nowMs - this.#sinceMs
      this.#ended = this.#ended.filter((one) => one.tookMs > tookMs && nowMs - one.endedMs < RECENT_MS)
      this.#ended.push({ endedMs: nowMs, tookMs })
      this.#sinceMs = null
    }
    this.#tickedMs = nowMs
  }
}

/** How a replica compares its stalls with those of the other voters. */
export type ApplyPeers = {
  readonly history: ApplyHistory
  readonly appliedIndex: () => number
  /** Asks each other voter. */
  readonly ask: () => readonly Promise<ApplyAnswer>[]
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
  /** Absent: every stall is reported. */
  readonly peers?: ApplyPeers | undefined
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
  readonly #peers: ApplyPeers | undefined
  readonly #onStall: (what: string) => void
  #graceMs = 0
  #graceAgeMs = 0
  #copiedBytes = 0

  /** `onStall` receives a description of what has stalled on the leader. */
  constructor(
    { persister, applier, store, compactor, isOvertaken, isDegraded, isShort, peers }: StallParts,
    tickMs: number,
    onStall: (what: string) => void,
  ) {
    const watch = (waiting: Waiting, what: string, stallMs?: number): StallWatch =>
      new StallWatch(waiting, tickMs, () => onStall(what), stallMs)
    this.#tickMs = tickMs
    this.#persister = persister
    this.#store = store
    this.#peers = peers
    this.#onStall = onStall
    // Report a WAL stall only if a follower has persisted more than the leader. If all disks are equally slow, leadership would
    // otherwise rotate forever, and each election costs more syncs.
    this.#log = new StallWatch(
      () => persister.oldestWaiting,
      tickMs,
      () => {
        if (isOvertaken()) onStall('the WAL has stalled')
      },
    )
    const compared = (waiting: Waiting, what: string, entriesAhead: number): StallWatch =>
      new StallWatch(waiting, tickMs, () => this.#reportIfPeerIsBetter(waiting, what, entriesAhead))
    this.#applying = compared(
      () => (applier.queuedEntries > 0 ? applier.progress : null),
      'apply has stalled',
      1,
    )
    // A leader with a full log admits no entries, so no voter can be ahead of it.
    this.#compacting = compared(
      () => (compactor.isFull ? compactor.compactions : null),
      'the engine flush has stalled with a full log',
      0,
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
    this.#peers?.history.tick(
      this.#peers.appliedIndex(),
      this.#applying.isStalled || this.#compacting.isStalled,
    )
  }

  /**
   * A better voter has applied `entriesAhead` more entries, and has had only much shorter stalls. A voter that cannot report
   * counts as better, so that a stalled leader also hands over during a rolling upgrade.
   */
  #reportIfPeerIsBetter(waiting: Waiting, what: string, entriesAhead: number): void {
    const peers = this.#peers
    if (peers === undefined) return this.#onStall(what)
    const awaited = waiting()
    const isBetter = ({ appliedIndex, longestRecentMs }: ApplyReport): boolean =>
      appliedIndex >= peers.appliedIndex() + entriesAhead &&
      longestRecentMs * BETTER_FACTOR <= peers.history.stalledMs
    let isReported = false
    for (const answer of peers.ask())
      void answer.then((report) => {
        if (isReported || report === null || waiting() !== awaited) return
        isReported = report === 'unknown' || isBetter(report)
        if (isReported) this.#onStall(what)
      })
  }
}
