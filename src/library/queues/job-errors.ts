/** How a worker treats the errors of its handlers: the delay after a shortage, the stored text, and the default report. */
import { format, inspect, types } from 'node:util'
import type { JobInfo } from '../../api/queue-types.ts'
import { showText } from '../../base/display/show-bytes.ts'
import { ERROR_BYTES_MAX } from '../../state/keys/types/queue/queue-limits.ts'
import { hasCode } from './queue-calls.ts'

const SHORTAGE_DELAY_MS_MAX = 30_000
/** The maximum number of causes that are examined, which also ends a cycle. */
const CAUSES_MAX = 8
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
 * The text that a job stores: the error's message, and a line for each cause. Some errors, such as those of `fetch`, give
 * their reason only in a cause.
 */
export function describeError(error: unknown): string {
  const lines = [messageOf(error) ?? inspect(error)]
  for (const cause of causesOf(error)) {
    const text = messageOf(cause) ?? (isError(cause) ? cause.name : inspect(cause, { depth: 0 }))
    // Many errors already quote their cause.
    if (!lines.some((line) => line.includes(text))) lines.push(`caused by: ${text}`)
  }
  // The lines share the limit, so that a long message cannot displace the causes.
  const lineBytes = Math.floor((ERROR_BYTES_MAX + 1) / lines.length) - 1
  return lines.map((line) => truncate(line, lineBytes)).join('\n')
}

/** Follows `cause`, and the `errors` of an AggregateError. */
function causesOf(error: unknown): readonly unknown[] {
  const found = [error]
  for (const each of found) {
    if (!isError(each)) continue
    const { cause, errors } = each as Partial<AggregateError>
    const inner = [cause, ...(each.name === 'AggregateError' && Array.isArray(errors) ? errors : [])]
    found.push(
      ...inner.filter((one) => one !== undefined && one !== null).slice(0, CAUSES_MAX + 1 - found.length),
    )
  }
  return found.slice(1)
}

function messageOf(error: unknown): string | null {
  const message: unknown = isError(error) ? error.message : error
  return typeof message === 'string' && message !== '' ? message : null
}

/** An error from another realm, such as a Jest test, is not an instance of this realm's Error. */
function isError(value: unknown): value is Error {
  return value instanceof Error || types.isNativeError(value)
}

/** Keeps the whole characters that fit in `bytes` of UTF-8. */
function truncate(text: string, bytes: number): string {
  return text.slice(0, new TextEncoder().encodeInto(text, new Uint8Array(bytes)).read)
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
