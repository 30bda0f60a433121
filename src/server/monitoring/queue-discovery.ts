/**
 * Finds the queues that no client of this node uses, with a background scan of all keys.
 *
 * Failure model: a page that cannot be read is read again later.
 */
import { backoff } from '../../base/backoff.ts'
import type { ByteString } from '../../base/bytes.ts'
import type { Clock, Timer } from '../../env/clock.ts'
import type { Logger } from '../../env/logger.ts'
import type { KeySession } from '../../redis/call-handler.ts'
import { internalCommand } from '../../redis/data-request.ts'
import { DATABASE_COUNT } from '../../state/keys/keyspace/databases.ts'
import { isError } from '../../state/keys/reply.ts'

const PAGE_KEYS = 500
/** The pause after a page, relative to the time that it took. The scan then uses at most 5 % of a core. */
const PAUSE_FACTOR = 19
const PAUSE_MS_MAX = 5_000
const RETRY_MS_MAX = 60_000

export class QueueDiscovery {
  readonly #clock: Clock
  readonly #logger: Logger
  readonly #keys: KeySession
  readonly #onQueue: (key: ByteString, db: number) => void
  #timer: Timer | null = null
  #failures = 0
  #isRequested = false
  #isStopped = false

  constructor(
    clock: Clock,
    logger: Logger,
    keys: KeySession,
    onQueue: (key: ByteString, db: number) => void,
  ) {
    this.#clock = clock
    this.#logger = logger
    this.#keys = keys
    this.#onQueue = onQueue
  }

  get isScanning(): boolean {
    return this.#timer !== null
  }

  /** Starts a scan, after the one in progress. */
  request(): void {
    this.#isRequested = this.#timer !== null
    if (this.#timer === null) this.#schedule(0, 0, '0')
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  #schedule(delayMs: number, db: number, cursor: string): void {
    if (!this.#isStopped) this.#timer = this.#clock.setTimer(delayMs, () => void this.#readPage(db, cursor))
  }

  async #readPage(db: number, cursor: string): Promise<void> {
    const startMs = this.#clock.monotonicMs()
    const reply = await this.#keys.execute(
      internalCommand(['scan', cursor, 'type', 'queue', 'count', String(PAGE_KEYS)], db),
    )
    // A forwarded read that has timed out may still be running.
    if (isError(reply))
      return this.#schedule(backoff(PAUSE_MS_MAX, RETRY_MS_MAX, this.#failures++), db, cursor)
    this.#failures = 0
    const [next, keys] = reply as [string, ByteString[]]
    for (const key of keys) this.#onQueue(key, db)
    const pauseMs = Math.min(PAUSE_MS_MAX, PAUSE_FACTOR * (this.#clock.monotonicMs() - startMs))
    const nextDb = next === '0' ? db + 1 : db
    if (nextDb < DATABASE_COUNT) return this.#schedule(pauseMs, nextDb, next)
    this.#timer = null
    this.#logger.debug('queue discovery completed')
    if (this.#isRequested) this.request()
  }
}
