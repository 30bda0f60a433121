/**
 * Counts each handled error once, when it is sent to a client or logged.
 *
 * Every failed command is one error, whatever the cause: a full disk that rejects a thousand writes counts a
 * thousand times. A logged failure is one error, however many components log it (the WAL and each of its
 * groups): it counts only the first time that it or one of its causes is seen.
 */
import type { ErrorName } from '../../base/errors/error-catalogue.ts'
import { ERROR_TYPES, type ErrorType } from '../../base/errors/error-row.ts'
import { CAUSE_DEPTH_MAX, type StorageError, toStorageError } from '../../base/errors/errors.ts'
import { RecentCount } from './recent-count.ts'

const MINUTE_MS = 60_000
const HOUR_MS = 3_600_000
const SLICES = 12

export type ErrorCount = {
  readonly name: ErrorName
  readonly code: number
  readonly type: ErrorType
  readonly count: number
}

export class ErrorCounts {
  readonly #nowMs: () => number
  readonly #seen = new WeakSet<Error>()
  /** By name and type, so bounded by the size of the error catalogue times the number of types. */
  readonly #counts = new Map<string, ErrorCount>()
  readonly #recent = new Map(
    ERROR_TYPES.map((type) => [
      type,
      { minute: new RecentCount(MINUTE_MS, SLICES), hour: new RecentCount(HOUR_MS, SLICES) },
    ]),
  )

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs
  }

  /** Counts an error that was sent to a client. */
  answered(error: StorageError): void {
    this.#count(error)
  }

  /** Counts an error that was logged at warning or error level. */
  logged(thrown: unknown): void {
    if (this.#isNew(thrown)) this.#count(toStorageError(thrown))
  }

  #count({ name, code, type }: StorageError): void {
    const key = `${name} ${type}`
    this.#counts.set(key, { name, code, type, count: (this.#counts.get(key)?.count ?? 0) + 1 })
    // A rebuild refuses writes by design, so these refusals must not raise the rates that alerts watch.
    if (name === 'collectionRebuilding') return
    const recent = this.#recent.get(type)
    const nowMs = this.#nowMs()
    recent?.minute.add(nowMs)
    recent?.hour.add(nowMs)
  }

  /** The totals since startup, without zero counts. */
  all(): readonly ErrorCount[] {
    return [...this.#counts.values()]
  }

  /** The recent counts for every type, including zero counts. */
  recent(): readonly { readonly type: ErrorType; readonly perMinute: number; readonly perHour: number }[] {
    const nowMs = this.#nowMs()
    return [...this.#recent].map(([type, { minute, hour }]) => ({
      type,
      perMinute: minute.read(nowMs),
      perHour: hour.read(nowMs),
    }))
  }

  #isNew(thrown: unknown): boolean {
    let isNew = true
    let current = thrown
    for (let depth = 0; depth < CAUSE_DEPTH_MAX && current instanceof Error; depth++) {
      if (this.#seen.has(current)) isNew = false
      this.#seen.add(current)
      current = current.cause
    }
    return isNew
  }
}
