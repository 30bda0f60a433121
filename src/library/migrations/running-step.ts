/**
 * A step calls the ordinary methods of its `Database`, which take no step as an argument. Those methods therefore find the
 * running step in the async context. This file holds that context, and the helpers that backfills and rebuilds share.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { Row } from '../../api/api.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { RowProgress } from '../../api/migration-types.ts'
import { type ClientEnv, delay } from '../../client/client-env.ts'
import type { PendingCalls } from './pending-calls.ts'
import type { Entry, StepRecord } from './step-record.ts'

/** What the `where` of a backfill selects. */
export type Selection = {
  /** The fields that it fixes to a single value. */
  readonly fixed: readonly (readonly [field: string, value: unknown])[]
  /** Counts the matching rows, given the table's current name. Null if the backfill has no `where`. */
  readonly count: ((table: string) => Promise<number>) | null
}

export type RunningStep = {
  readonly name: string
  /** Identifies the step in the keys of its progress. It is the step's name, plus a random suffix after `redo`. */
  readonly scope: string
  /** The names of the `once` blocks around the current call, as concatenated JSON strings. Empty outside any block. */
  readonly block: string
  /** The blocks that this run has entered. */
  readonly blocks: Set<string>
  /** The backfills that this run has reached since it last dropped or rebuilt anything. */
  readonly backfills: Map<Entry, Selection>
  readonly record: StepRecord
  readonly calls: PendingCalls
  /** Aborts with the step's first refusal, and so aborts `signal`. */
  readonly stopping: AbortController
  readonly signal: AbortSignal
  readonly report: (progress: RowProgress) => void
}

/**
 * Returns the error that refuses a call of the step. `problem` continues "the step 'NAME' …", and `hint` says how to go on.
 * The step fails even if it catches the error, because it would otherwise be recorded without the refused change.
 */
export function stopStep({ name, stopping }: RunningStep, problem: string, hint: string): HoldfastError {
  const error = new HoldfastError({
    code: 'parameterInvalid',
    message: `the step '${name}' ${problem}`,
    hint,
  })
  stopping.abort(error)
  return error
}

export const runningStep: AsyncLocalStorage<RunningStep | undefined> = new AsyncLocalStorage()

/**
 * Returns the step that makes the current call. A timer keeps its context after its step has ended, and then has no step.
 */
export function currentStep(): RunningStep | undefined {
  const step = runningStep.getStore()
  return step?.calls.hasEnded === false ? step : undefined
}

/** Runs `work` without a current step, so that its calls are neither recorded nor refused. */
export function outsideStep<Result>(work: () => Result): Result {
  return runningStep.getStore() === undefined ? work() : runningStep.run(undefined, work)
}

/** Makes the current step, if any, wait for a call that consists of several operations. */
export function awaitedByStep<Result>(call: Promise<Result>): Promise<Result> {
  return currentStep()?.calls.track(call) ?? call
}

/** How often a process that waits for a lease checks it. */
export const POLL_MS = 250
const RENEWAL_MS = 2_000
const SLICE_MS = 10

/**
 * Calls `renew` periodically during `work`. A failed renewal is not reported: the next one tries again, and if the lease
 * is lost, the work's own commit fails.
 */
export async function whileRenewing<Result>(
  env: ClientEnv,
  renew: () => Promise<unknown>,
  work: () => Promise<Result>,
): Promise<Result> {
  const schedule = (): { cancel(): void } =>
    env.clock.setTimer(RENEWAL_MS, () => {
      timer = schedule()
      void Promise.allSettled([renew()])
    })
  let timer = schedule()
  try {
    return await work()
  } finally {
    timer.cancel()
  }
}

/** Calls the application's function for one row at a time, and yields to the event loop so that requests and renewals proceed. */
export async function mapRows(
  env: ClientEnv,
  rows: readonly Row[],
  signal: AbortSignal,
  map: (row: Row) => unknown,
): Promise<unknown[]> {
  const results: unknown[] = []
  let untilMs = env.clock.monotonicMs() + SLICE_MS
  for (const row of rows) {
    const result = map(row)
    results.push(typeof (result as PromiseLike<unknown> | null)?.then === 'function' ? await result : result)
    if (env.clock.monotonicMs() < untilMs) continue
    await delay(env, 0)
    signal.throwIfAborted()
    untilMs = env.clock.monotonicMs() + SLICE_MS
  }
  return results
}

/**
 * Returns the value to write back to a field. A `Date` has no microseconds, so a date that the application has left
 * unchanged is replaced with its stored text.
 */
export function keepPrecision(value: unknown, stored: unknown): unknown {
  return value instanceof Date &&
    typeof stored === 'string' &&
    /\.\d{4}/.test(stored) &&
    value.getTime() === Date.parse(stored)
    ? stored
    : value
}
