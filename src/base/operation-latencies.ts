/**
 * Latency histograms by operation and status. Every command records one, so recording takes nanoseconds: it
 * finds the bucket by counting leading zeros and allocates nothing
 * (docs/internals/design/monitoring.md).
 *
 * Bucket bounds are powers of two in microseconds, from 16 µs to 34 s, so a quantile is accurate to a factor
 * of two.
 */
import assert from 'node:assert/strict'
import type { ErrorType } from './errors/error-row.ts'
import { toStorageError } from './errors/errors.ts'

export const TIMED_OPERATIONS = [
  'command-read',
  'command-write',
  'command-other',
  'vector-read',
  'vector-write',
  'log-append',
  'engine-flush',
  'engine-persist',
  'engine-read',
  'snapshot-send',
  'object-store',
  'restore-task',
] as const
export type TimedOperation = (typeof TIMED_OPERATIONS)[number]

/**
 * `refused` is a client error that Redis would also return, such as a wrong type or a syntax error. `unknown`
 * is an unclassified failure or an unknown outcome. `abandoned` is a row call that was cancelled, or whose client gave up.
 */
export type OperationStatus = 'success' | ErrorType | 'refused' | 'abandoned' | 'unknown'

export function statusOf(thrown: unknown): OperationStatus {
  const { name, type } = toStorageError(thrown)
  return name === 'internalError' ? 'unknown' : type
}

const FIRST_BOUND_BITS = 4
const LAST_BOUND_BITS = 25
const BOUNDS = LAST_BOUND_BITS - FIRST_BOUND_BITS + 1
const LAST_BOUND_MS = 2 ** LAST_BOUND_BITS / 1_000

/** Inclusive upper bounds of the buckets, in seconds. One further bucket is unbounded. */
export const LATENCY_BOUNDS_SECONDS: readonly number[] = Array.from(
  { length: BOUNDS },
  (_, index) => 2 ** (FIRST_BOUND_BITS + index) / 1e6,
)

export class DurationHistogram {
  /** The last bucket counts durations above all bounds. */
  readonly #counts = new Float64Array(BOUNDS + 1)
  #sumMs = 0

  add(durationMs: number): void {
    const bucket = bucketOf(durationMs)
    this.#counts[bucket] = (this.#counts[bucket] as number) + 1
    this.#sumMs += durationMs
  }

  get sumMs(): number {
    return this.#sumMs
  }

  /** The number of durations at or below each bound, followed by the total count. */
  cumulative(): readonly number[] {
    let sum = 0
    return Array.from(this.#counts, (count) => {
      sum += count
      return sum
    })
  }
}

function bucketOf(durationMs: number): number {
  if (!(durationMs <= LAST_BOUND_MS)) return BOUNDS
  const microseconds = Math.ceil(durationMs * 1_000)
  return microseconds <= 1 ? 0 : 32 - Math.clz32((microseconds - 1) >>> FIRST_BOUND_BITS)
}

export type OperationLatency = {
  readonly operation: TimedOperation
  readonly status: OperationStatus
  readonly histogram: DurationHistogram
}

export class OperationLatencies {
  readonly #known = new Map<string, OperationLatency>()

  /** Always returns the same histogram for an operation and status, so hot paths can keep it. */
  histogram(operation: TimedOperation, status: OperationStatus): DurationHistogram {
    const key = `${operation} ${status}`
    let known = this.#known.get(key)
    if (known === undefined) {
      assert(TIMED_OPERATIONS.includes(operation))
      known = { operation, status, histogram: new DurationHistogram() }
      this.#known.set(key, known)
    }
    return known.histogram
  }

  all(): readonly OperationLatency[] {
    return [...this.#known.values()]
  }
}
