/** What the long calls of a migration share: the step that they run in, lease renewal and cooperative scheduling. */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { RowProgress } from '../../api/migration-types.ts'
import { type ClientEnv, delay } from '../../client/client-env.ts'
import type { PendingCalls } from './pending-calls.ts'
import type { StepRows } from './row-calls.ts'
import type { StepRecord } from './step-record.ts'

export type RunningStep = {
  readonly name: string
  /** Ends the keys of the step's progress: its name, and after `redo` a random suffix. */
  readonly scope: string
  /** The code of its `run`. */
  readonly source: string
  /** The path of the enclosing `once` blocks. */
  readonly block: string
  readonly blocks: Set<string>
  readonly record: StepRecord
  readonly rows: StepRows
  readonly calls: PendingCalls
  readonly signal: AbortSignal
  readonly report: (progress: RowProgress) => void
}

export const runningStep: AsyncLocalStorage<RunningStep | undefined> = new AsyncLocalStorage()

/** A timer that a step has started keeps its context after the step has ended. */
export function currentStep(): RunningStep | undefined {
  const step = runningStep.getStore()
  return step?.calls.hasEnded === false ? step : undefined
}

/** Runs work whose calls are not the step's own. */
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

/** Calls `renew` periodically during `work`. The next renewal repeats a failed one, and a lost lease fails the work's own commit. */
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
export async function mapRows<Row>(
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

/** Returns the stored text for a Date that the application has left unchanged, because a Date lacks its microseconds. */
export function keepPrecision(value: unknown, stored: unknown): unknown {
  return value instanceof Date &&
    typeof stored === 'string' &&
    /\.\d{4}/.test(stored) &&
    value.getTime() === Date.parse(stored)
    ? stored
    : value
}
