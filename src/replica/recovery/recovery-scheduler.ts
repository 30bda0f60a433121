/**
 * Lets replicas that can't use their engine begin anew: tries soon, then ever more slowly, and at once when an
 * operator asks for it (docs/internals/design/0009-storage-trouble.md).
 *
 * Failure model: an attempt that fails leaves the replica as it was, without a state, or closed, and is repeated.
 * After `attemptsMax` of them an operator is needed; 0: never.
 */
import { backoff } from '../../base/backoff.ts'
import { type StorageError, toStorageError } from '../../base/errors/errors.ts'
import type { GroupId } from '../../base/ids.ts'
import type { Clock, Timer } from '../../env/clock.ts'
import type { Logger } from '../../env/logger.ts'

/** Before the first attempt; doubles. */
const PAUSE_MS_MIN = 100

export type RecoveryLimits = { readonly pauseMsMax: number; readonly attemptsMax: number }

/** How the attempts of a replica stand. */
export type RecoveryStatus = {
  readonly attempts: number
  /** Of the last attempt. */
  readonly error: StorageError | null
  readonly needsOperator: boolean
}

export type RecoverySchedulerWorld = { readonly clock: Clock; readonly logger: Logger }

type Patient = {
  /** Times that trouble was told of: an attempt ends only what was told before it. */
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
  /** One attempt. Rejects when the replica is not well after it. */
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

  /** A replica got into trouble, or into more of it. */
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

  /** Resolves when no attempt is under way, and none will follow. */
  async forget(group: GroupId): Promise<void> {
    const patient = this.#patients.get(group)
    if (patient === undefined) return
    patient.timer?.cancel()
    // Whoever waited for the first attempt may have begun another at once.
    while (patient.running !== null) await patient.running
    patient.timer?.cancel()
    if (this.#patients.get(group) === patient) this.#patients.delete(group)
  }

  recoveryOf(group: GroupId): RecoveryStatus | null {
    const patient = this.#patients.get(group)
    if (patient === undefined) return null
    const { attempts, error } = patient
    // What the log lost was not written again from memory, and not by bad luck: only a new process goes on without it.
    const needsRestart = error?.name === 'logDamaged' && attempts > 1
    return { attempts, error, needsOperator: needsRestart || this.#isExhausted(patient) }
  }

  /** Tries at once, whatever was tried before, and resolves when that is over. */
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
    // The one that failed while an operator waited for it has set another.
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
      // Trouble that came meanwhile may be that of the new one.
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
