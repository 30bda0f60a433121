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

/** The delay before the first attempt. It doubles with each attempt. */
const PAUSE_MS_MIN = 100

export type RecoveryLimits = { readonly pauseMsMax: number; readonly attemptsMax: number }

/** The progress of a replica's recovery. */
export type RecoveryStatus = {
  readonly attempts: number
  /** The error of the last attempt. */
  readonly error: StorageError | null
  readonly needsOperator: boolean
}

export type RecoverySchedulerWorld = { readonly clock: Clock; readonly logger: Logger }

type Patient = {
  /** The number of fault reports. An attempt resolves only those made before it began. */
  reports: number
  attempts: number
  pauseMs: number
  error: StorageError | null
  timer: Timer | null
  running: Promise<void> | null
}

export class RecoveryScheduler {
  readonly #world: RecoverySchedulerWorld
  readonly #limits: RecoveryLimits
  /** Runs one attempt. Rejects if the replica is still unhealthy. */
  readonly #renew: (group: GroupId) => Promise<void>
  readonly #patients = new Map<GroupId, Patient>()
  #isStopped = false

  constructor(
    world: RecoverySchedulerWorld,
    limits: RecoveryLimits,
    renew: (group: GroupId) => Promise<void>,
  ) {
    this.#world = world
    this.#limits = limits
    this.#renew = renew
  }

  /** Reports a new or further fault of a replica. */
  onTrouble(group: GroupId): void {
    if (this.#isStopped) return
    const known = this.#patients.get(group)
    if (known !== undefined) {
      known.reports += 1
      return
    }
    const patient = {
      reports: 1,
      attempts: 0,
      pauseMs: PAUSE_MS_MIN,
      error: null,
      timer: null,
      running: null,
    }
    this.#patients.set(group, patient)
    this.#schedule(group, patient)
  }

  /** Cancels the group's recovery. Resolves once no attempt is running or scheduled. */
  async forget(group: GroupId): Promise<void> {
    const patient = this.#patients.get(group)
    if (patient === undefined) return
    patient.timer?.cancel()
    // Another waiter may have started a new attempt as soon as the first ended.
    while (patient.running !== null) await patient.running
    patient.timer?.cancel()
    if (this.#patients.get(group) === patient) this.#patients.delete(group)
  }

  recoveryOf(group: GroupId): RecoveryStatus | null {
    const patient = this.#patients.get(group)
    if (patient === undefined) return null
    const { attempts, error } = patient
    // Rewriting the lost WAL records from memory has failed repeatedly. Only a restart can continue without them.
    const needsRestart = error?.name === 'logDamaged' && attempts > 1
    return { attempts, error, needsOperator: needsRestart || this.#isExhausted(patient) }
  }

  /** Retries all recoveries at once and resets their backoff. Resolves when the attempts have ended. */
  async tryNow(): Promise<void> {
    await Promise.all(
      [...this.#patients].map(async ([group, patient]) => {
        await patient.running
        if (this.#patients.get(group) !== patient || this.#isStopped) return
        patient.attempts = 0
        patient.pauseMs = PAUSE_MS_MIN
        await this.#begin(group, patient)
      }),
    )
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    for (const { timer } of this.#patients.values()) timer?.cancel()
    for (const { running } of this.#patients.values()) await running
  }

  #isExhausted({ attempts }: Patient): boolean {
    return this.#limits.attemptsMax > 0 && attempts >= this.#limits.attemptsMax
  }

  #schedule(group: GroupId, patient: Patient): void {
    patient.timer = this.#world.clock.setTimer(patient.pauseMs, () => void this.#begin(group, patient))
    patient.pauseMs = backoff(patient.pauseMs, this.#limits.pauseMsMax, 1)
  }

  #begin(group: GroupId, patient: Patient): Promise<void> {
    // An attempt that failed while `tryNow` waited for it has scheduled a retry.
    patient.timer?.cancel()
    patient.running ??= this.#attempt(group, patient).finally(() => {
      patient.running = null
    })
    return patient.running
  }

  /** Never rejects. */
  async #attempt(group: GroupId, patient: Patient): Promise<void> {
    const { logger } = this.#world
    const { reports } = patient
    try {
      await this.#renew(group)
      logger.warning('replica recovered', { group, attempts: patient.attempts + 1 })
      // A fault reported meanwhile may belong to the new replica.
      if (patient.reports === reports) this.#patients.delete(group)
      else this.#schedule(group, patient)
    } catch (thrown) {
      if (this.#isStopped) return
      patient.attempts += 1
      patient.error = toStorageError(thrown)
      const isOver = this.#isExhausted(patient)
      const againInMs = isOver ? null : patient.pauseMs
      const next = isOver ? 'waiting for RESUME' : 'retrying'
      logger.error(`replica recovery failed; ${next}`, { group, error: patient.error, againInMs })
      if (!isOver) this.#schedule(group, patient)
    }
  }
}
