/** What the long calls of a migration share: the step that they run in, lease renewal and cooperative scheduling. */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { RowProgress } from '../../api/migration-types.ts'
import { type ClientEnv, delay } from '../../client/client-env.ts'

export type RunningStep = {
  /** Names the step's next call of this kind. It is the same in every run of the step. */
  readonly nextKey: (kind: string, subject: string) => string
  readonly isRecorded: (key: string) => Promise<boolean>
  readonly record: (key: string) => Promise<void>
  /** A timer or a worker that the step has started still has its context. */
  hasEnded: boolean
  readonly signal: AbortSignal
  readonly report: (progress: RowProgress) => void
}

export const runningStep: AsyncLocalStorage<RunningStep> = new AsyncLocalStorage()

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
