/**
 * Opens the node's log again after it failed, all groups' at once, and tries again, ever more slowly, as long
 * as that fails too. Groups are told when it writes again; until then they acknowledge nothing.
 */
import { backoff } from '../../base/backoff.ts'
import type { GroupId } from '../../base/ids.ts'
import type { Clock, Timer } from '../../env/clock.ts'
import type { Logger } from '../../env/logger.ts'
import type { LogDamage, SharedLog } from '../../storage/log/shared-log.ts'

/** Before the first attempt to start a new log segment after a failure; doubles. */
const REOPEN_MS_MIN = 100

export type LogReopenerWorld = { readonly clock: Clock; readonly logger: Logger; readonly log: SharedLog }

export type DamageOf = (group: GroupId) => LogDamage | null

export type LogReopenerCallbacks = {
  /** Null: it writes again. */
  readonly onLogHealth: (error: Error | null) => void
  /** `damageOf`: what the log found when it read itself again; nothing if it did not have to. */
  readonly onReopened: (damageOf: DamageOf) => void
}

/** A chain from older ones to newer ones: what nobody asks for any more is collected. */
type Reopening = { readonly damageOf: DamageOf; next: Reopening | null }

export class LogReopener {
  readonly #world: LogReopenerWorld
  readonly #callbacks: LogReopenerCallbacks
  readonly #pauseMsMax: number
  #timer: Timer | null = null
  #isReopening = false
  #reopening: Promise<unknown> = Promise.resolve()
  #latest: Reopening = { damageOf: () => null, next: null }
  #isStopped = false

  constructor(world: LogReopenerWorld, pauseMsMax: number, callbacks: LogReopenerCallbacks) {
    this.#world = world
    this.#pauseMsMax = pauseMsMax
    this.#callbacks = callbacks
  }

  /** Heard once from each group. */
  onFailure(error: Error): void {
    if (this.#isReopening || this.#isStopped) return
    this.#isReopening = true
    this.#callbacks.onLogHealth(error)
    this.#retryLater(REOPEN_MS_MIN)
  }

  /**
   * For a replica that is being made from what the log shows now, and can't be told anything until it is there: the newest
   * damage that is found from now on.
   */
  watchDamage(): DamageOf {
    const from = this.#latest
    return (group) => {
      let damage: LogDamage | null = null
      for (let at = from.next; at !== null; at = at.next) damage = at.damageOf(group) ?? damage
      return damage
    }
  }

  /** Does not wait for the next attempt; resolves when it is over. */
  async tryNow(): Promise<void> {
    const last = this.#reopening
    await last
    if (!this.#isReopening || this.#isStopped) return
    // Else somebody who asked at the same time has begun one.
    if (this.#reopening === last) {
      this.#timer?.cancel()
      this.#attempt(REOPEN_MS_MIN)
    }
    await this.#reopening
  }

  #retryLater(pauseMs: number): void {
    this.#timer = this.#world.clock.setTimer(pauseMs, () => this.#attempt(pauseMs))
  }

  #attempt(pauseMs: number): void {
    const attempt = this.#reopen()
    // Nobody catches what a group throws when it is told, so the process ends: the groups behind it were told nothing,
    // and a second attempt would find no damage to tell of.
    void attempt.then(
      (damageOf) => this.#onReopened(damageOf),
      (error: unknown) => this.#onAttemptFailed(error, pauseMs),
    )
    this.#reopening = Promise.allSettled([attempt])
  }

  #onReopened(damageOf: DamageOf): void {
    if (this.#isStopped) return
    this.#isReopening = false
    const reopening = { damageOf, next: null }
    this.#latest.next = reopening
    this.#latest = reopening
    this.#world.logger.warning('the WAL is writable again, in a new segment')
    this.#callbacks.onLogHealth(null)
    this.#callbacks.onReopened(damageOf)
  }

  #onAttemptFailed(error: unknown, pauseMs: number): void {
    if (this.#isStopped) return
    const againInMs = backoff(pauseMs, this.#pauseMsMax, 1)
    this.#world.logger.error('reopening the WAL failed; retrying', { error, againInMs })
    this.#retryLater(againInMs)
  }

  /** A group that is not shown has lost everything, if there are losses whose groups can't be told; else it had nothing. */
  async #reopen(): Promise<DamageOf> {
    const { log } = this.#world
    // A failure may be heard of twice, the second time after the log writes again.
    if (log.status.kind !== 'failed') return () => null
    await log.reopen()
    const shown = new Map(log.takeRecovered().map(({ group, damage }) => [group, damage]))
    const [loss = null] = log.losses
    return (group) => (shown.has(group) ? (shown.get(group) ?? null) : loss)
  }

  /** The log is closed next: it must not begin a new segment after that. */
  async stop(): Promise<void> {
    this.#isStopped = true
    this.#timer?.cancel()
    await this.#reopening
  }
}
