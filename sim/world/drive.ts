/** Lets virtual time pass until an asynchronous body of a test or workload has settled. */
import type { Scheduler } from './scheduler.ts'

/** Runs `body`. Fails if the scheduler runs out of events while `body` is still pending. */
export async function driveUntilSettled<T>(scheduler: Scheduler, body: () => Promise<T>): Promise<T> {
  let isSettled = false
  const settled = body().finally(() => {
    isSettled = true
  })
  // The caller sees a failure through the returned promise. Here it only ends the run.
  settled.catch(() => undefined)
  const end = await scheduler.run({ until: () => isSettled })
  if (end === 'idle')
    throw new Error(`deadlock at ${scheduler.nowMs} ms: no events remain, but the promise is pending`)
  return settled
}
