/**
 * The timeout of one attempt, which expires when the attempt stops making progress (docs/internals/design/object-stores.md).
 *
 * A download shows its progress through the bytes that arrive. An upload shows none: socket buffers and proxies accept a whole
 * chunk at once, and the next sign is the response. So an upload counts as progressing while both of these hold:
 * - The endpoint answers other requests. If there are none, the upload sends small probes. This detects a hung store.
 * - The link could still be carrying the upload's bytes. This detects a single dead connection.
 *
 * A listing is silent too while the service passes deleted objects. It has a fixed limit in place of the second condition.
 */
import type { Clock, Timer } from '../../env/clock.ts'

/** A silent request checks the endpoint this many times per timeout, so that a probe has time to return. */
const CHECKS_PER_TIMEOUT = 3
/** A download that trickles more slowly than this times out. */
const TRICKLE_BYTES_PER_MS = 1
/** Smaller transfers take a round trip on any link, and say nothing about its rate. */
export const BULK_BYTES_MIN: number = 64 * 1024

/** What the attempts of one endpoint have learned about the link to it. */
export class LinkState {
  /** When the endpoint last sent a response, or a part of one. */
  answeredMs: number = Number.NEGATIVE_INFINITY
  probedMs: number = Number.NEGATIVE_INFINITY
  /** How long the last small request waited for its response. The queue of a saturated link can make that many seconds. */
  latencyMs = 0
  /** The rate of the uplink according to the last bulk upload. Null if unknown. */
  uplinkBytesPerMs: number | null = null
  #uploads = 0
  #shareMs = 0
  #updatedMs = 0

  /**
   * A clock that runs at 1/n of real time while n uploads share the link. The difference between two readings is the time for which
   * one upload has had the link to itself.
   */
  shareMs(nowMs: number): number {
    this.#shareMs += (nowMs - this.#updatedMs) / Math.max(1, this.#uploads)
    this.#updatedMs = nowMs
    return this.#shareMs
  }

  /** Records the start of the response to a small request that was sent at `sentMs`. */
  noteLatency(sentMs: number, nowMs: number): void {
    this.answeredMs = nowMs
    this.latencyMs = nowMs - sentMs
  }

  countUploads(change: 1 | -1, nowMs: number): void {
    this.shareMs(nowMs)
    this.#uploads += change
  }
}

/** An upload or a listing, which shows no progress until its response arrives. */
export type SilentRequest = {
  /** The bytes to send. */
  readonly sizeBytes: number
  /** The request is overdue after this time. For an upload, only its share of the link's time counts. */
  readonly overdueMs: number
  /** Sends a small request, and resolves to whether the endpoint answered. It never rejects. */
  readonly probe: (signal: AbortSignal) => Promise<boolean>
}

export type ProgressOptions = {
  readonly clock: Clock
  readonly link: LinkState
  /** How long the attempt may show no progress. */
  readonly timeoutMs: number
  /** The same for a response that has begun to arrive. */
  readonly bodyTimeoutMs: number
  readonly silent: SilentRequest | null
  /** Called whenever progress has carried the attempt past a timeout. */
  readonly onExtended: () => void
  readonly onExpired: () => void
}

export class ProgressTimeout {
  readonly #options: ProgressOptions
  readonly #startedMs: number
  readonly #startShareMs: number
  readonly #probes = new AbortController()
  #expiresMs: number
  #timer: Timer
  #isOverdue = false
  #hasReceived = false

  constructor(options: ProgressOptions) {
    const { clock, link, timeoutMs } = options
    this.#options = options
    this.#startedMs = clock.monotonicMs()
    this.#startShareMs = link.shareMs(this.#startedMs)
    this.#expiresMs = this.#startedMs + timeoutMs
    if (this.#isUpload) link.countUploads(1, this.#startedMs)
    this.#timer = this.#schedule(this.#startedMs)
  }

  get #isUpload(): boolean {
    return (this.#options.silent?.sizeBytes ?? 0) > 0
  }

  /** Whether a silent request should have ended by now. */
  get isOverdue(): boolean {
    return this.#isOverdue
  }

  /** The time by which progress has extended the attempt so far. */
  get extendedMs(): number {
    const { clock, timeoutMs } = this.#options
    return Math.max(0, Math.min(clock.monotonicMs(), this.#expiresMs) - this.#startedMs - timeoutMs)
  }

  onBytes(count: number): void {
    const { clock, link, bodyTimeoutMs } = this.#options
    link.answeredMs = clock.monotonicMs()
    if (!this.#hasReceived) link.noteLatency(this.#startedMs, link.answeredMs)
    this.#hasReceived = true
    const earnedMs = this.#expiresMs + count / TRICKLE_BYTES_PER_MS
    this.#expiresMs = Math.max(this.#expiresMs, Math.min(earnedMs, link.answeredMs + bodyTimeoutMs))
  }

  /** Must be called exactly once, when the attempt has ended. */
  end(outcome: 'succeeded' | 'refused' | 'unanswered'): void {
    const { clock, link, silent } = this.#options
    const nowMs = clock.monotonicMs()
    const isBulkUpload = silent !== null && silent.sizeBytes >= BULK_BYTES_MIN
    this.#timer.cancel()
    if (outcome !== 'unanswered') {
      link.answeredMs = nowMs
      // The time of a bulk upload or of a long listing says nothing about other requests.
      const isLong = isBulkUpload || (!this.#isUpload && this.extendedMs > 0)
      if (!isLong && !this.#hasReceived) link.noteLatency(this.#startedMs, nowMs)
    }
    if (silent === null) return
    this.#probes.abort()
    if (this.#isUpload) link.countUploads(-1, nowMs)
    if (!isBulkUpload) return
    if (outcome === 'succeeded') link.uplinkBytesPerMs = silent.sizeBytes / this.#usedMs()
    else if (this.#isOverdue) link.uplinkBytesPerMs = null
  }

  #schedule(nowMs: number): Timer {
    const { clock, timeoutMs, silent } = this.#options
    const leftMs = Math.max(0, this.#expiresMs - nowMs)
    const delayMs = silent === null ? leftMs : Math.min(leftMs, timeoutMs / CHECKS_PER_TIMEOUT)
    return clock.setTimer(delayMs, () => this.#check())
  }

  #check(): void {
    const { clock, timeoutMs, silent, onExtended, onExpired } = this.#options
    const nowMs = clock.monotonicMs()
    if (silent !== null) this.#checkSilent(silent, nowMs)
    if (nowMs >= this.#expiresMs) {
      onExpired()
      return
    }
    if (nowMs >= this.#startedMs + timeoutMs) onExtended()
    this.#timer = this.#schedule(nowMs)
  }

  #checkSilent({ overdueMs, probe }: SilentRequest, nowMs: number): void {
    const { clock, link, timeoutMs } = this.#options
    this.#isOverdue = this.#usedMs() > overdueMs
    if (this.#isOverdue) return
    this.#expiresMs = Math.max(this.#expiresMs, link.answeredMs + timeoutMs)
    // Half the interval, so that a probe of the previous check does not suppress this one.
    if (nowMs - Math.max(link.answeredMs, link.probedMs) < timeoutMs / CHECKS_PER_TIMEOUT / 2) return
    link.probedMs = nowMs
    void probe(this.#probes.signal).then((isAnswered) => {
      if (isAnswered) link.noteLatency(nowMs, clock.monotonicMs())
    })
  }

  #usedMs(): number {
    const { clock, link } = this.#options
    const nowMs = clock.monotonicMs()
    return this.#isUpload ? link.shareMs(nowMs) - this.#startShareMs : nowMs - this.#startedMs
  }
}
