/**
 * The wall clock of a node, kept near that of the majority of its cluster (docs/internals/design/0020-the-time-of-a-cluster.md): what a
 * leader stamps can't be taken back, so one wrong clock must not decide it. Timers and monotonic time are the machine's.
 */
import { storageError } from '../../base/errors/errors.ts'
import type { ReplicaId } from '../../base/ids.ts'
import type { Clock, Timer } from '../../env/clock.ts'
import type { Logger } from '../../env/logger.ts'

/** So far a node's own clock may be from the majority's, beside what the way of the answers leaves open. */
const TOLERANCE_MS = 500
/** Smaller corrections are neither logged nor doubted: a clock at the very edge would be, again and again. */
const LARGE_CORRECTION_MS = 500
/** A peer that has not been heard for so much longer than another has no say. */
const SILENT_MS = 60_000
/** Where no peer settles a doubt. Less than a gateway waits for a write. */
const DOUBT_MS_MAX = 5_000
const NEVER = Number.NEGATIVE_INFINITY

/** A peer's clock showed `wallMs` at some moment between `askedMs`, by this node's monotonic clock, and now. */
export type ClockReading = { readonly wallMs: number; readonly askedMs: number }

/** A clock shows the monotonic time plus something between these. */
type Bounds = { readonly lowMs: number; readonly highMs: number }

export class ClusterClock implements Clock {
  readonly #own: Clock
  readonly #logger: Logger
  readonly #peers = new Map<ReplicaId, Bounds & { readonly heardMs: number }>()
  /** The own clock is the median as long as it lies between these. Null: no peer was heard. */
  #middle: Bounds | null = null
  /** How far the median was ahead of the monotonic time when a peer was heard last. */
  #medianMs: number | null = null
  /** Since when the own clock is known to be far ahead; `NEVER` once a peer has confirmed that. Null: it is not. */
  #aheadSinceMs: number | null = null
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

  /**
   * The own clock has just jumped ahead, and perhaps all have: the machine slept, say. Until the peers have said which, `wallMs`
   * may be long past, and a time to live that began by it would be over at once.
   */
  isInDoubt(): boolean {
    if (this.#middle === null) return false
    const nowMs = this.#own.monotonicMs()
    this.#aheadSinceMs = this.#aheadMs() < LARGE_CORRECTION_MS ? null : (this.#aheadSinceMs ?? nowMs)
    return this.#aheadSinceMs !== null && nowMs - this.#aheadSinceMs < DOUBT_MS_MAX
  }

  hear(peer: ReplicaId, { wallMs, askedMs }: ClockReading): void {
    const heardMs = this.#own.monotonicMs()
    const bounds = { lowMs: wallMs - heardMs, highMs: wallMs - askedMs, heardMs }
    this.#peers.set(peer, bounds)
    this.#weigh()
    const isNews = this.isInDoubt() && askedMs >= (this.#aheadSinceMs as number)
    if (isNews && this.#own.wallMs() > heardMs + bounds.highMs + TOLERANCE_MS) this.#aheadSinceMs = NEVER
  }

  /** It is no member any more. */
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
    // As many against as for: those are right whose clocks have gone on as the time of the cluster did.
    if (votes.length % 2 === 1 && this.#medianMs !== null)
      votes.push({ lowMs: this.#medianMs, highMs: this.#medianMs })
    const middle = votes.length === 0 ? null : middleOf(votes)
    const ownMs = this.#own.wallMs() - this.#own.monotonicMs()
    this.#middle = middle
    this.#medianMs = middle === null ? null : clamp(ownMs, middle.lowMs, middle.highMs)
    this.#tell()
  }

  #tell(): void {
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

/** Between which one more clock would be the median of all; the earlier of the two, where their number is even. */
function middleOf(clocks: readonly Bounds[]): Bounds {
  const middle = clocks.length >> 1
  const lows = clocks.map(({ lowMs }) => lowMs).sort((left, right) => left - right)
  const highs = clocks.map(({ highMs }) => highMs).sort((left, right) => left - right)
  return { lowMs: lows[middle - 1] ?? Number.NEGATIVE_INFINITY, highMs: highs[middle] as number }
}

function clamp(value: number, low: number, high: number): number {
  return Math.min(Math.max(value, low), high)
}
