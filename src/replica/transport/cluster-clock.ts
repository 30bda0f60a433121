/**
 * The wall clock of a node, kept near that of the majority of its cluster (docs/design/0020-the-time-of-a-cluster.md): what a
 * leader stamps can't be taken back, so one wrong clock must not decide it. Timers and monotonic time are the machine's.
 */
import { storageError } from '../../base/errors.ts'
import type { ReplicaId } from '../../base/ids.ts'
import type { Clock, Timer } from '../../env/clock.ts'
import type { Logger } from '../../env/logger.ts'

/** So far a node's own clock may be from the majority's, beside what the way of the answers leaves open. */
const TOLERANCE_MS = 500
/** A correction is logged from here on, and its end when there is none: a clock at the very edge is not told of again and again. */
const LOGGED_CORRECTION_MS = 500
/** A peer that has not been heard for so much longer than another has no say, but for a tie. */
const SILENT_MS = 60_000

/** A peer's clock showed `wallMs` at some moment between `askedMs`, by this node's monotonic clock, and now. */
export type ClockReading = { readonly wallMs: number; readonly askedMs: number }

/** What a peer's clock shows is the monotonic time plus something between these. */
type Bounds = { readonly lowMs: number; readonly highMs: number; readonly heardMs: number }

export class ClusterClock implements Clock {
  readonly #own: Clock
  readonly #logger: Logger
  readonly #peers = new Map<ReplicaId, Bounds>()
  /** As `Bounds`, of what `wallMs` may answer. */
  #lowMs = Number.NEGATIVE_INFINITY
  #highMs = Number.POSITIVE_INFINITY
  #isSkewed = false

  constructor(own: Clock, logger: Logger) {
    this.#own = own
    this.#logger = logger
  }

  wallMs(): number {
    return this.#corrected(this.#own.wallMs())
  }

  /** What peers are told: a corrected one would only hand them back their own. */
  ownWallMs(): number {
    return this.#own.wallMs()
  }

  monotonicMs(): number {
    return this.#own.monotonicMs()
  }

  setTimer(delayMs: number, run: () => void): Timer {
    return this.#own.setTimer(delayMs, run)
  }

  endOfTurn(run: () => void): void {
    this.#own.endOfTurn(run)
  }

  hear(peer: ReplicaId, { wallMs, askedMs }: ClockReading): void {
    const nowMs = this.#own.monotonicMs()
    this.#peers.set(peer, { lowMs: wallMs - nowMs, highMs: wallMs - askedMs, heardMs: nowMs })
    this.#weigh()
  }

  /** It is no member any more. */
  forget(peer: ReplicaId): void {
    if (this.#peers.delete(peer)) this.#weigh()
  }

  #corrected(ownMs: number): number {
    if (this.#peers.size === 0) return ownMs
    const nowMs = this.#own.monotonicMs()
    return Math.floor(Math.min(Math.max(ownMs, nowMs + this.#lowMs), nowMs + this.#highMs))
  }

  /** The own clock is the median as long as it lies between the two of the peers' that stand around the middle. */
  #weigh(): void {
    const bounds = this.#counting()
    const middle = bounds.length >> 1
    const lows = bounds.map(({ lowMs }) => lowMs).sort((left, right) => left - right)
    const highs = bounds.map(({ highMs }) => highMs).sort((left, right) => left - right)
    this.#lowMs = (lows[middle - 1] ?? Number.NEGATIVE_INFINITY) - TOLERANCE_MS
    this.#highMs = (highs[middle] ?? Number.POSITIVE_INFINITY) + TOLERANCE_MS
    this.#tell()
  }

  #counting(): readonly Bounds[] {
    const newestFirst = [...this.#peers.values()].sort((left, right) => right.heardMs - left.heardMs)
    const sinceMs = (newestFirst[0]?.heardMs ?? 0) - SILENT_MS
    const recent = newestFirst.filter(({ heardMs }) => heardMs >= sinceMs).length
    // With the own one an odd number, if there are so many.
    return newestFirst.slice(0, recent + (recent % 2))
  }

  #tell(): void {
    const ownMs = this.#own.wallMs()
    const aheadMs = ownMs - this.#corrected(ownMs)
    if (this.#isSkewed && aheadMs === 0) {
      this.#isSkewed = false
      this.#logger.info('the clock of this node agrees with those of its peers again')
    } else if (!this.#isSkewed && Math.abs(aheadMs) >= LOGGED_CORRECTION_MS) {
      this.#isSkewed = true
      const error = storageError('clockSkewed', { context: { aheadMs, peers: this.#peers.size } })
      this.#logger.warning('the clock of this node is not believed', { error })
    }
  }
}
