/**
 * A node's wall clock, kept close to that of the cluster's majority
 * (docs/internals/design/cluster-time.md). A leader's timestamps are irreversible, so a single wrong
 * clock must not determine them. Timers and monotonic time are the host's.
 */

import { storageError } from '../../base/errors/errors.ts'
import type { ReplicaId } from '../../base/ids.ts'
import type { Clock, Timer } from '../../env/clock.ts'
import { IdleTick } from '../../env/idle-tick.ts'
import type { Logger } from '../../env/logger.ts'
import { LogicalClock } from './logical-clock.ts'

/** How far the local clock may differ from the majority's, in addition to the round-trip uncertainty. */
export const TOLERANCE_MS = 500
/**
 * Corrections below this size are not logged and do not make the time uncertain. Otherwise both would flap for a clock at
 * the edge of the tolerance.
 */
const LARGE_CORRECTION_MS = 500
/** A peer is ignored if its last reading is this much older than the latest reading of any peer. */
const SILENT_MS = 60_000
/**
 * How long the time stays uncertain after a forward jump if no peer reports its clock. Shorter than a gateway's write
 * timeout.
 */
const UNCERTAIN_MS_MAX = 5_000
const NEVER = Number.NEGATIVE_INFINITY

/** A peer's clock showed `wallMs` at some moment between `askedMs`, by this node's monotonic clock, and now. */
export type ClockReading = { readonly wallMs: number; readonly askedMs: number }

/** Bounds on a clock's offset from the local monotonic time. */
type Bounds = { readonly lowMs: number; readonly highMs: number }

export class ClusterClock implements Clock {
  readonly polls: IdleTick
  readonly logical: LogicalClock = new LogicalClock(this)
  readonly #own: Clock
  readonly #logger: Logger
  readonly #peers = new Map<ReplicaId, Bounds & { readonly heardMs: number }>()
  /** The local clock is the median while it lies within these bounds. Null if no peer has reported. */
  #middle: Bounds | null = null
  /** The median clock's offset from the local monotonic time, as of the latest reading from a peer. */
  #medianMs: number | null = null
  /** When the local clock was first seen far ahead; `NEVER` once a peer has confirmed that. Null if it is not ahead. */
  #aheadSinceMs: number | null = null
  #isSkewed = false

  constructor(own: Clock, logger: Logger) {
    this.polls = new IdleTick(own)
    this.#own = own
    this.#logger = logger
  }

  wallMs(): number {
    return this.#corrected(this.#own.wallMs())
  }

  /** The uncorrected time, which is sent to peers. A corrected time would only echo their own clocks. */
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

  /**
   * Whether the time is uncertain because the local clock has just jumped ahead. All clocks may have jumped, for example
   * after the host was suspended. Until the peers report their clocks, `wallMs` may then be far in the past, and a TTL based
   * on it would expire at once.
   */
  isInDoubt(): boolean {
    if (this.#middle === null) return false
    const nowMs = this.#own.monotonicMs()
    this.#aheadSinceMs = this.#aheadMs() < LARGE_CORRECTION_MS ? null : (this.#aheadSinceMs ?? nowMs)
    return this.#aheadSinceMs !== null && nowMs - this.#aheadSinceMs < UNCERTAIN_MS_MAX
  }

  hear(peer: ReplicaId, { wallMs, askedMs }: ClockReading): void {
    const heardMs = this.#own.monotonicMs()
    const bounds = { lowMs: wallMs - heardMs, highMs: wallMs - askedMs, heardMs }
    this.#peers.set(peer, bounds)
    this.#weigh()
    const isNews = this.isInDoubt() && askedMs >= (this.#aheadSinceMs as number)
    if (isNews && this.#own.wallMs() > heardMs + bounds.highMs + TOLERANCE_MS) this.#aheadSinceMs = NEVER
  }

  /** Call when the peer is no longer a member. */
  forget(peer: ReplicaId): void {
    if (this.#peers.delete(peer)) this.#weigh()
  }

  #corrected(ownMs: number): number {
    if (this.#middle === null) return ownMs
    const nowMs = this.#own.monotonicMs()
    const { lowMs, highMs } = this.#middle
    return Math.floor(clamp(ownMs, nowMs + lowMs - TOLERANCE_MS, nowMs + highMs + TOLERANCE_MS))
  }

  #aheadMs(): number {
    const ownMs = this.#own.wallMs()
    return ownMs - this.#corrected(ownMs)
  }

  #weigh(): void {
    const peers = [...this.#peers.values()]
    const sinceMs = Math.max(...peers.map(({ heardMs }) => heardMs)) - SILENT_MS
    const votes: Bounds[] = peers.filter(({ heardMs }) => heardMs >= sinceMs)
    // Break a tie in favour of the clocks that are consistent with the previous cluster time.
    if (votes.length % 2 === 1 && this.#medianMs !== null)
      votes.push({ lowMs: this.#medianMs, highMs: this.#medianMs })
    const middle = votes.length === 0 ? null : middleOf(votes)
    const ownMs = this.#own.wallMs() - this.#own.monotonicMs()
    this.#middle = middle
    this.#medianMs = middle === null ? null : clamp(ownMs, middle.lowMs, middle.highMs)
    this.#notify()
  }

  #notify(): void {
    const aheadMs = this.#aheadMs()
    if (this.#isSkewed && aheadMs === 0) {
      this.#isSkewed = false
      this.#logger.info('clock skew resolved')
    } else if (!this.#isSkewed && Math.abs(aheadMs) >= LARGE_CORRECTION_MS) {
      this.#isSkewed = true
      const error = storageError('clockSkewed', { context: { aheadMs, peers: this.#peers.size } })
      this.#logger.warning('clock skew detected; using cluster time', { error })
    }
  }
}

/** The bounds within which one more clock would be the median; the lower median if the total is even. */
function middleOf(clocks: readonly Bounds[]): Bounds {
  const middle = clocks.length >> 1
  const lows = clocks.map(({ lowMs }) => lowMs).sort((left, right) => left - right)
  const highs = clocks.map(({ highMs }) => highMs).sort((left, right) => left - right)
  return { lowMs: lows[middle - 1] ?? Number.NEGATIVE_INFINITY, highMs: highs[middle] as number }
}

function clamp(value: number, low: number, high: number): number {
  return Math.min(Math.max(value, low), high)
}
