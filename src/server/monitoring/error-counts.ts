/**
 * Every error that was handled, counted once, where it is handled: where a client is told, or where it is logged.
 *
 * A command that fails is one error, whatever made it fail: a full disk that refuses a thousand writes is a thousand
 * of them. A failure that is logged is one error too, however many hear of it and log it (the log, each of its
 * groups): it counts the first time that it, or anything beneath it, is seen.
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
  /** By name and type: no more than the catalogue has, times the types. */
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

  /** A client was told. */
  answered(error: StorageError): void {
    this.#count(error)
  }

  /** In a warning or an error of the log. */
  logged(thrown: unknown): void {
    if (this.#isNew(thrown)) this.#count(toStorageError(thrown))
  }

  #count({ name, code, type }: StorageError): void {
    const key = `${name} ${type}`
    this.#counts.set(key, { name, code, type, count: (this.#counts.get(key)?.count ?? 0) + 1 })
    const recent = this.#recent.get(type)
    const nowMs = this.#nowMs()
    recent?.minute.add(nowMs)
    recent?.hour.add(nowMs)
  }

  /** Since the start, only what happened. */
  all(): readonly ErrorCount[] {
    return [...this.#counts.values()]
  }

  /** For every type, also those of which there was none. */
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
