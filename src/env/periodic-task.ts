/**
 * Background work that repeats on a `Clock`. Runs never overlap: the interval starts when a run ends.
 *
 * Failure model: `run` handles the errors that it expects. Any other error is a bug, and surfaces as an
 * uncaught exception or an unhandled rejection.
 */
import { type Clock, setPollTimer, type Timer } from './clock.ts'

/** The first run starts after `intervalMs`. Cancelling lets a run in progress finish, and starts no other. */
export function startPeriodicTask(
  clock: Pick<Clock, 'setTimer' | 'polls'>,
  intervalMs: number,
  run: () => void | Promise<void>,
): Timer {
  let isCancelled = false
  let timer = setPollTimer(clock, intervalMs, tick)

  function tick(): void {
    const running = run()
    if (running instanceof Promise) void running.then(schedule)
    else schedule()
  }

  function schedule(): void {
    if (!isCancelled) timer = setPollTimer(clock, intervalMs, tick)
  }

  return {
    cancel(): void {
      isCancelled = true
      timer.cancel()
    },
  }
}
