/**
 * The only place where object store calls are retried. All stores of one endpoint share its guard, which
 * provides a concurrency limit and a circuit breaker. Each call has a deadline, each attempt gets a share of
 * it as its timeout, and attempts are separated by full-jitter backoff.
 *
 * The shares grow with each attempt, so a lost packet costs little and a merely slow service still gets
 * enough time. A call waits for an open breaker if its deadline allows, and otherwise fails immediately.
 * docs/internals/design/object-stores.md explains the numbers.
 */
import { backoff } from '../../base/backoff.ts'
import {
  retriesExhausted,
  type StorageError,
  storageError,
  toStorageError,
} from '../../base/errors/errors.ts'
import { CallSlots } from '../../env/call-slots.ts'
import type { Clock } from '../../env/clock.ts'
import type { Random } from '../../env/random.ts'
import {
  type BreakerSettings,
  type BreakerStateKind,
  type CallOutcome,
  CircuitBreaker,
  type SavedBreaker,
} from './circuit-breaker.ts'
import { orAborted } from './or-aborted.ts'
import { pause, startTimeLimit } from './time-limit.ts'

export type GuardSettings = {
  readonly attemptsMax: number
  readonly deadlineMs: number
  readonly firstPauseMs: number
  readonly pauseMsMax: number
  /** Each attempt's timeout is extended by the time to transfer its bytes at this rate. */
  readonly slowestBytesPerSecond: number
  readonly callsMax: number
  readonly waitingMax: number
  readonly breaker: BreakerSettings
}

export const GUARD_DEFAULTS: GuardSettings = {
  attemptsMax: 6,
  deadlineMs: 60_000,
  firstPauseMs: 1_000,
  pauseMsMax: 10_000,
  slowestBytesPerSecond: 1024 * 1024,
  callsMax: 16,
  waitingMax: 1_000,
  breaker: { failuresMax: 10, openMs: 2_000, openMsMax: 60_000, probes: 3 },
}

/** Each attempt's timeout is this multiple of the previous one. */
const SHARE_GROWTH = 1.5

export type GuardEvent =
  | {
      readonly kind: 'breaker'
      readonly endpoint: string
      readonly state: BreakerStateKind
      readonly cause: StorageError | null
    }
  | {
      readonly kind: 'retry'
      readonly endpoint: string
      readonly operation: string
      readonly attempt: number
      readonly pauseMs: number
      readonly cause: StorageError
    }
  /** Emitted once per call. `error` is null on success. */
  | {
      readonly kind: 'call'
      readonly endpoint: string
      readonly operation: string
      readonly attempts: number
      readonly tookMs: number
      readonly error: StorageError | null
    }

export type GuardedCall = {
  readonly operation: string
  /** The bytes to send. Received bytes extend the timeout as they arrive. */
  readonly sizeBytes: number
  /** Aborted when the caller gives up; its reason is a `StorageError`. */
  readonly signal: AbortSignal
}

/**
 * One attempt, which must report failures as `StorageError`s. The guard stops waiting for it once the signal
 * is aborted.
 */
export type Attempt<Result> = (signal: AbortSignal, onBytes: OnBytes) => Promise<Result>

/** Reports received bytes, so that a long response is not mistaken for a hung one. */
export type OnBytes = (count: number) => void

type Report = (outcome: CallOutcome, nowMs: number) => void

export type GuardWorld = {
  readonly clock: Clock
  readonly random: Random
  readonly onEvent: (event: GuardEvent) => void
}

/**
 * Errors that would affect any request, and so count as failures in the circuit breaker. An error specific to one request
 * does not count.
 */
const TRIPS: ReadonlySet<string> = new Set([
  'connectionFailed',
  'connectionRefused',
  'connectionLost',
  'networkTimeout',
  'hostUnreachable',
  'nameNotResolved',
  'serviceFailed',
])
/** Errors that the caller may retry later, but that the guard does not retry. */
const FINAL: ReadonlySet<string> = new Set([
  'breakerOpen',
  'overloaded',
  'deadlineExceeded',
  'retriesExhausted',
])

export class EndpointGuard {
  readonly #endpoint: string
  readonly #world: GuardWorld
  readonly #settings: GuardSettings
  readonly #slots: CallSlots
  readonly #breaker: CircuitBreaker
  #lastFailure: StorageError | null = null

  constructor(endpoint: string, world: GuardWorld, settings: GuardSettings, saved: SavedBreaker | null) {
    this.#endpoint = endpoint
    this.#world = world
    this.#settings = settings
    this.#slots = new CallSlots('object store', settings.callsMax, settings.waitingMax)
    this.#breaker = new CircuitBreaker(
      settings.breaker,
      (state) => world.onEvent({ kind: 'breaker', endpoint, state, cause: this.#lastFailure }),
      saved,
      world.clock.monotonicMs(),
    )
  }

  saveBreaker(): SavedBreaker {
    return this.#breaker.save(this.#world.clock.monotonicMs())
  }

  async run<Result>(call: GuardedCall, attempt: Attempt<Result>): Promise<Result> {
    const { clock, onEvent } = this.#world
    const startedMs = clock.monotonicMs()
    const endMs =
      startedMs + this.#settings.deadlineMs + this.#settings.attemptsMax * this.#transferMs(call.sizeBytes)
    let attempts = 0
    let attemptStartedMs = startedMs
    let error: StorageError | null = null
    // This limit applies only to queued calls. Attempts have their own timeouts.
    const waiting = startTimeLimit(clock, endMs - startedMs, call.signal, () =>
      this.#deadlineError(error, attempts),
    )
    try {
      for (;;) {
        try {
          const inTurn = async (): Promise<Result> => {
            const report = await this.#admit(endMs, waiting.signal)
            attemptStartedMs = clock.monotonicMs()
            return this.#attempt(call, attempt, report, this.#shareMs(call, ++attempts, endMs))
          }
          const result = await this.#slots.run(inTurn, waiting.signal)
          error = null
          return result
        } catch (thrown) {
          error = toStorageError(thrown)
        }
        if (!error.retryable || FINAL.has(error.name)) throw error
        await this.#pause(call, error, attempts, attemptStartedMs, endMs)
      }
    } catch (thrown) {
      error = toStorageError(thrown)
      throw error
    } finally {
      waiting.end()
      const tookMs = clock.monotonicMs() - startedMs
      onEvent({ kind: 'call', endpoint: this.#endpoint, operation: call.operation, attempts, tookMs, error })
    }
  }

  async #attempt<Result>(
    { operation, signal }: GuardedCall,
    attempt: Attempt<Result>,
    report: Report,
    limitMs: number,
  ): Promise<Result> {
    const { clock } = this.#world
    const limit = startTimeLimit(clock, limitMs, signal, () =>
      storageError('networkTimeout', {
        message: `${this.#endpoint} timed out after ${Math.round(limitMs)} ms`,
        context: { endpoint: this.#endpoint, operation },
      }),
    )
    const onBytes: OnBytes = (count) => limit.extend(this.#transferMs(count))
    let outcome: CallOutcome = 'success'
    try {
      return await orAborted(attempt(limit.signal, onBytes), limit.signal)
    } catch (thrown) {
      const error = toStorageError(limit.signal.aborted ? limit.signal.reason : thrown)
      if (TRIPS.has(error.name)) this.#lastFailure = error
      outcome = signal.aborted ? 'unknown' : TRIPS.has(error.name) ? 'failure' : 'success'
      throw error
    } finally {
      limit.end()
      report(outcome, clock.monotonicMs())
    }
  }

  /** Waits for the breaker to admit the call, unless that would exceed the deadline. */
  async #admit(endMs: number, signal: AbortSignal): Promise<Report> {
    const { clock } = this.#world
    for (;;) {
      const admission = this.#breaker.admit(clock.monotonicMs())
      if (admission.kind === 'admitted') return admission.report
      if (clock.monotonicMs() + admission.waitMs >= endMs) throw this.#breakerOpenError(admission.waitMs)
      await pause(clock, admission.waitMs, signal)
    }
  }

  /**
   * Backoff is measured from the start of the attempt, because time spent waiting for it put no load on the
   * service.
   */
  async #pause(
    call: GuardedCall,
    cause: StorageError,
    attempt: number,
    attemptStartedMs: number,
    endMs: number,
  ): Promise<void> {
    const { clock, random, onEvent } = this.#world
    const { attemptsMax, firstPauseMs, pauseMsMax } = this.#settings
    const drawnMs = random.next() * backoff(firstPauseMs, pauseMsMax, attempt - 1)
    const pauseMs = Math.max(0, drawnMs - (clock.monotonicMs() - attemptStartedMs))
    if (attempt >= attemptsMax || clock.monotonicMs() + pauseMs >= endMs)
      throw retriesExhausted(cause, attempt)
    onEvent({ kind: 'retry', endpoint: this.#endpoint, operation: call.operation, attempt, pauseMs, cause })
    await pause(clock, pauseMs, call.signal)
  }

  #transferMs(sizeBytes: number): number {
    return (sizeBytes / this.#settings.slowestBytesPerSecond) * 1_000
  }

  /**
   * This attempt's timeout: its transfer time plus a share of the remaining time. The remaining attempts split that time
   * into geometrically growing shares, and this attempt gets the smallest.
   */
  #shareMs(call: GuardedCall, attempt: number, endMs: number): number {
    const attemptsLeft = Math.max(1, this.#settings.attemptsMax - attempt + 1)
    const leftMs = endMs - this.#world.clock.monotonicMs()
    const transferMs = Math.min(this.#transferMs(call.sizeBytes), leftMs / attemptsLeft)
    const share = (SHARE_GROWTH - 1) / (SHARE_GROWTH ** attemptsLeft - 1)
    return transferMs + (leftMs - attemptsLeft * transferMs) * share
  }

  #breakerOpenError(waitMs: number): StorageError {
    const last = this.#lastFailure === null ? '' : `; last error: ${this.#lastFailure.message}`
    return storageError('breakerOpen', {
      message: `${this.#endpoint} failed repeatedly, so the circuit breaker stays open for ${Math.ceil(waitMs / 1_000)} s${last}`,
      context: { endpoint: this.#endpoint },
    })
  }

  #deadlineError(error: StorageError | null, attempts: number): StorageError {
    if (error !== null) return retriesExhausted(error, attempts)
    return storageError('deadlineExceeded', {
      message: `the request to ${this.#endpoint} timed out in the queue`,
      context: { endpoint: this.#endpoint },
    })
  }
}
