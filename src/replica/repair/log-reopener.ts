/**
 * Reopens the node's shared WAL after a failure, and retries with exponential backoff. After `attemptsMax` failed attempts
 * it waits for an operator. Groups acknowledge nothing until the WAL is writable again.
 */
import { backoff } from '../../base/backoff.ts'
import type { GroupId } from '../../base/ids.ts'
import type { Clock, Timer } from '../../env/clock.ts'
import type { Logger } from '../../env/logger.ts'
import type { LogCorruption, SharedLog } from '../../storage/log/shared-log.ts'
import type { ReopenLimits } from '../common/group-options.ts'
import type { ReopenStatus } from './reopen-scheduler.ts'

/** The initial delay before reopening the WAL. It doubles with each attempt. */
const REOPEN_MS_MIN = 100

export type LogReopenerWorld = { readonly clock: Clock; readonly logger: Logger; readonly log: SharedLog }

export type CorruptionOf = (group: GroupId) => LogCorruption | null

export type LogReopenerCallbacks = {
  /** Called with null when the WAL is writable again. */
  readonly onLogHealth: (error: Error | null) => void
  /** `corruptionOf`: the corruption found while the WAL was reread. Always null if no reread was needed. */
  readonly onReopened: (corruptionOf: CorruptionOf) => void
}

/**
 * A node of a linked list of WAL reopenings. Links point from older to newer, so nodes that no watcher holds are
 * garbage-collected.
 */
type Reopening = { readonly corruptionOf: CorruptionOf; next: Reopening | null }

export class LogReopener {
  readonly #world: LogReopenerWorld
  readonly #callbacks: LogReopenerCallbacks
  readonly #limits: ReopenLimits
  #failedAttempts = 0
  #timer: Timer | null = null
  #isReopening = false
  #reopening: Promise<unknown> = Promise.resolve()
  #latest: Reopening = { corruptionOf: () => null, next: null }
  #isStopped = false

  constructor(world: LogReopenerWorld, limits: ReopenLimits, callbacks: LogReopenerCallbacks) {
    this.#world = world
    this.#limits = limits
    this.#callbacks = callbacks
  }

  get status(): Pick<ReopenStatus, 'attempts' | 'needsOperator'> {
    const { attemptsMax } = this.#limits
    const attempts = this.#failedAttempts
    return { attempts, needsOperator: attemptsMax > 0 && attempts >= attemptsMax }
  }

  /** Every group reports the same failure; only the first report counts. */
  onFailure(error: Error): void {
    if (this.#isReopening || this.#isStopped) return
    this.#isReopening = true
    this.#callbacks.onLogHealth(error)
    this.#retryLater(REOPEN_MS_MIN)
  }

  /**
   * Returns a function that reports the latest corruption found after this call. It serves a replica that is being opened
   * from the current WAL and cannot be notified yet.
   */
  watchCorruption(): CorruptionOf {
    const from = this.#latest
    return (group) => {
      let corruption: LogCorruption | null = null
      for (let at = from.next; at !== null; at = at.next) corruption = at.corruptionOf(group) ?? corruption
      return corruption
    }
  }

  /** Retries at once and resets the attempt count; resolves when the attempt has ended. */
  async tryNow(): Promise<void> {
    const last = this.#reopening
    await last
    if (!this.#isReopening || this.#isStopped) return
    // Start an attempt unless a concurrent caller has already started one.
    if (this.#reopening === last) {
      this.#timer?.cancel()
      this.#failedAttempts = 0
      this.#attempt(REOPEN_MS_MIN)
    }
    await this.#reopening
  }

  #retryLater(pauseMs: number): void {
    this.#timer = this.#world.clock.setTimer(pauseMs, () => this.#attempt(pauseMs))
  }

  #attempt(pauseMs: number): void {
    const attempt = this.#reopen()
    // An exception from a group's callback deliberately crashes the process. The remaining groups have not been
    // notified, and a second attempt would not report the corruption again.
    void attempt.then(
      (corruptionOf) => this.#onReopened(corruptionOf),
      (error: unknown) => this.#onAttemptFailed(error, pauseMs),
    )
    this.#reopening = Promise.allSettled([attempt])
  }

  #onReopened(corruptionOf: CorruptionOf): void {
    if (this.#isStopped) return
    this.#isReopening = false
    this.#failedAttempts = 0
    const reopening = { corruptionOf, next: null }
    this.#latest.next = reopening
    this.#latest = reopening
    this.#world.logger.warning('the WAL is writable again, in a new segment')
    this.#callbacks.onLogHealth(null)
    this.#callbacks.onReopened(corruptionOf)
  }

  #onAttemptFailed(error: unknown, pauseMs: number): void {
    if (this.#isStopped) return
    this.#failedAttempts += 1
    const { attempts, needsOperator } = this.status
    if (needsOperator) {
      this.#world.logger.error('reopening the WAL failed; waiting for RESUME', { error, attempts })
      return
    }
    const againInMs = backoff(pauseMs, this.#limits.pauseMsMax, 1)
    this.#world.logger.error('reopening the WAL failed; retrying', { error, againInMs })
    this.#retryLater(againInMs)
  }

  /**
   * Reopens the WAL and returns each group's corruption. A group that is missing from the WAL counts as entirely lost if the
   * WAL has lost records of unknown groups. Otherwise that group had no records.
   */
  async #reopen(): Promise<CorruptionOf> {
    const { log } = this.#world
    // A failure may be reported again after the WAL has already recovered.
    if (log.status.kind !== 'failed') return () => null
    await log.reopen()
    const shown = new Map(log.takeRecovered().map(({ group, corruption }) => [group, corruption]))
    const [loss = null] = log.losses
    return (group) => (shown.has(group) ? (shown.get(group) ?? null) : loss)
  }

  /** Waits for a running attempt, so that no segment is created after the WAL is closed. */
  async stop(): Promise<void> {
    this.#isStopped = true
    this.#timer?.cancel()
    await this.#reopening
  }
}
