/**
 * Whole copies of the columns whose long values filters scan, so that a scan reads no file while memory is free. The files stay
 * complete, so a copy can be evicted at any time. A full cache admits no further column, because scans that alternate between
 * columns would evict each other's copies.
 */

import type { Column } from '../column.ts'
import { ColumnBuffer, type ColumnType } from '../column-buffer.ts'
import type { TextColumn } from '../text/inverted-index.ts'

type Entry = { readonly copy: ColumnBuffer; bytes: number; wasUsed: boolean }

export class ColumnCache {
  readonly #bytesMax: (cachedBytes: number) => number
  /** By the column that was copied, oldest first. */
  readonly #entries = new Map<object, Entry>()
  #bytes = 0

  /** `bytesMax` returns the current limit of the cache. */
  constructor(bytesMax: (cachedBytes: number) => number) {
    this.#bytesMax = bytesMax
  }

  get bytes(): number {
    return this.#bytes
  }

  /** The first rows of the column, as far as they have been copied. */
  get(column: object): Column | undefined {
    const entry = this.#entries.get(column)
    if (entry !== undefined) entry.wasUsed = true
    return entry?.copy.column
  }

  /** Returns the column's copy, which the caller may extend to `bytes`. If that does not fit, evicts it and returns null. */
  reserve(column: object, type: ColumnType, bytes: number): ColumnBuffer | null {
    const entry = this.#entries.get(column) ?? { copy: new ColumnBuffer(type), bytes: 0, wasUsed: true }
    const growth = bytes - entry.bytes
    // A copy that outgrows its array needs a second one for a moment.
    const neededBytes = bytes > (entry.copy.column as TextColumn).values.length ? bytes : growth
    if (neededBytes > 0 && this.#bytes + neededBytes > this.#bytesMax(this.#bytes)) {
      this.evict(column)
      return null
    }
    entry.copy.reserveTextBytes(bytes)
    entry.bytes = bytes
    this.#bytes += growth
    this.#entries.set(column, entry)
    return entry.copy
  }

  evict(column: object): void {
    this.#bytes -= this.#entries.get(column)?.bytes ?? 0
    this.#entries.delete(column)
  }

  /** Evicts copies until the cache is within its current limit. */
  shrink(): void {
    if (this.#bytes === 0) return
    const bytesMax = this.#bytesMax(this.#bytes)
    for (const column of this.#entries.keys()) if (this.#bytes > bytesMax) this.evict(column)
  }

  /** Evicts the copies that were not read since the previous call. */
  evictUnused(): void {
    for (const [column, entry] of this.#entries) {
      if (!entry.wasUsed) this.evict(column)
      entry.wasUsed = false
    }
  }
}
