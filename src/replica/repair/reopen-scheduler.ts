/**
 * Schedules the recovery of replicas that cannot use their engine: with exponential backoff, or at once on an
 * operator's request (docs/internals/design/storage-failures.md).
 *
 * Failure model: a failed attempt leaves the replica unchanged, without a state, or closed, and is retried. After
 * `attemptsMax` attempts an operator is needed; 0 means no limit.
 */
import { backoff } from '../../base/backoff.ts'
import { type StorageError, toStorageError } from '../../base/errors/errors.ts'
import type { GroupId } from '../../base/ids.ts'
import type { Clock, Timer } from '../../env/clock.ts'
import type { Logger } from '../../env/logger.ts'
import type { ReopenLimits } from '../common/group-options.ts'

/** The delay before the first attempt. It doubles with each attempt. */
const PAUSE_MS_MIN = 100

/** The progress of a replica's recovery. */
export type ReopenStatus = {
  readonly attempts: number
  /** The error of the last attempt. */
  readonly error: StorageError | null
  readonly needsOperator: boolean
}

export type ReopenSchedulerWorld = { readonly clock: Clock; readonly logger: Logger }

type ReopenTask = {
  /** The number of fault reports. An attempt resolves only those made before it began. */
  reports: number
  attempts: number
  pauseMs: number
  error: StorageError | null
  timer: Timer | null
  running: Promise<void> | null
}

export class ReopenScheduler {
  readonly #world: ReopenSchedulerWorld
  readonly #limits: ReopenLimits
  /** Runs one attempt. Rejects if the replica is still unhealthy. */
  readonly #renew: (group: GroupId) => Promise<void>
  readonly #tasks = new Map<GroupId, ReopenTask>()
  #isStopped = false

  constructor(world: ReopenSchedulerWorld, limits: ReopenLimits, renew: (group: GroupId) => Promise<void>) {
    this.#world = world
    this.#limits = limits
    this.#renew = renew
  }

  /** Reports a new or further fault of a replica. */
  onFault(group: GroupId): void {
    if (this.#isStopped) return
    const known = this.#tasks.get(group)
    if (known !== undefined) {
      known.reports += 1
      return
    }
    const task = {
      reports: 1,
      attempts: 0,
      pauseMs: PAUSE_MS_MIN,
      error: null,
      timer: null,
      running: null,
    }
    this.#tasks.set(group, task)
    this.#schedule(group, task)
  }

  /** Cancels the group's recovery. Resolves once no attempt is running or scheduled. */
  async forget(group: GroupId): Promise<void> {
    const task = this.#tasks.get(group)
    if (task === undefined) return
    task.timer?.cancel()
    // Wait in a loop, because another caller may start a new attempt as soon as the previous one ends.
    while (task.running !== null) await task.running
    task.timer?.cancel()
    if (this.#tasks.get(group) === task) this.#tasks.delete(group)
  }

  recoveryOf(group: GroupId): ReopenStatus | null {
    const task = this.#tasks.get(group)
    if (task === undefined) return null
    const { attempts, error } = task
    // Rewriting the lost WAL records from memory has failed repeatedly. Only a restart can continue without them.
    const needsRestart = error?.name === 'logDamaged' && attempts > 1
    return { attempts, error, needsOperator: needsRestart || this.#isExhausted(task) }
  }

  /** Retries all recoveries at once and resets their backoff. Resolves when the attempts have ended. */
  async tryNow(): Promise<void> {
    await Promise.all(
      [...this.#tasks].map(async ([group, task]) => {
        await task.running
        if (this.#tasks.get(group) !== task || this.#isStopped) return
        task.attempts = 0
        task.pauseMs = PAUSE_MS_MIN
        await this.#begin(group, task)
      }),
    )
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    for (const { timer } of this.#tasks.values()) timer?.cancel()
    for (const { running } of this.#tasks.values()) await running
  }

  #isExhausted({ attempts }: ReopenTask): boolean {
    return this.#limits.attemptsMax > 0 && attempts >= this.#limits.attemptsMax
  }

  #schedule(group: GroupId, task: ReopenTask): void {
    task.timer = this.#world.clock.setTimer(task.pauseMs, () => void this.#begin(group, task))
    task.pauseMs = backoff(task.pauseMs, this.#limits.pauseMsMax, 1)
  }

  #begin(group: GroupId, task: ReopenTask): Promise<void> {
    // Cancel any scheduled retry, such as that of an attempt that failed while `tryNow` waited for it.
    task.timer?.cancel()
    task.running ??= this.#attempt(group, task).finally(() => {
      task.running = null
    })
    return task.running
  }

  /** Never rejects. */
  async #attempt(group: GroupId, task: ReopenTask): Promise<void> {
    const { logger } = this.#world
    const { reports } = task
    try {
      await this.#renew(group)
      logger.warning('replica recovered', { group, attempts: task.attempts + 1 })
      // Schedule another attempt if a fault was reported during this one, because that fault may belong to the new replica.
      if (task.reports === reports) this.#tasks.delete(group)
      else this.#schedule(group, task)
    } catch (thrown) {
      if (this.#isStopped) return
      task.attempts += 1
      task.error = toStorageError(thrown)
      const isOver = this.#isExhausted(task)
      const againInMs = isOver ? null : task.pauseMs
      const next = isOver ? 'waiting for RESUME' : 'retrying'
      logger.error(`replica recovery failed; ${next}`, { group, error: task.error, againInMs })
      if (!isOver) this.#schedule(group, task)
    }
  }
}
