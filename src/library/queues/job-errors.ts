/** How a worker treats the errors of its handlers: the delay after a shortage, and the default report. */
import { format } from 'node:util'
import type { JobInfo } from '../../api/queue-types.ts'
import { showText } from '../../base/display/show-bytes.ts'
import { hasCode } from './queue-calls.ts'

const SHORTAGE_DELAY_MS_MAX = 30_000
const SHORTAGES: readonly string[] = ['diskFull', 'collectionRebuilding', 'crossGroup', 'CROSSSLOT']

/**
 * Whether the error is not the job's fault, so that its retry uses no attempt: a lack of disk space or memory, a
 * rebuild, or a split of the key slots. An oversized call does use an attempt, because it may never fit.
 */
export function isShortage(error: unknown): boolean {
  return hasCode(error, 'memoryExhausted')
    ? !error.isTooLarge
    : SHORTAGES.some((code) => hasCode(error, code))
}

/**
 * The delay of a job after a shortage. Such a retry uses no attempt, so the attempt number cannot drive the backoff.
 * The job instead waits for as long as the shortage has lasted, which doubles the delay each time.
 */
export class ShortageBackoff {
  #firstMs = 0
  #lastMs = Number.NEGATIVE_INFINITY

  nextDelayMs(nowMs: number): number {
    if (nowMs - this.#lastMs > 2 * SHORTAGE_DELAY_MS_MAX) this.#firstMs = nowMs
    this.#lastMs = nowMs
    return Math.min(SHORTAGE_DELAY_MS_MAX, Math.ceil(nowMs - this.#firstMs))
  }
}

/**
 * The default `onError`: prints to standard error. An error can quote a job's data, so control characters are escaped,
 * and further lines are indented.
 */
export function printError(queue: string, error: unknown, job?: JobInfo<unknown>): void {
  const subject = job === undefined ? 'worker' : `job ${job.id}, attempt ${job.attempt}`
  const text = format('holdfast: queue %s: %s:', queue, subject, error)
  // oxlint-disable-next-line no-console -- unlike process.stderr, the console survives a closed pipe
  console.error(text.split('\n').map(showText).join('\n  '))
}
