/**
 * The part of a scalar index for one segment: its entries in key order, in a large run and a small run of
 * recent rows. Writes do not touch it; a read first indexes the rows that were appended since the last one.
 *
 * A run is replaced, never modified, so a suspended read can keep using it.
 */

import { consecutiveRows } from '../columns/gather-rows.ts'
import { hasBit } from '../common/bitmap.ts'
import type { Task } from '../common/task.ts'
import { IndexKeys } from '../scalar-index/index-keys.ts'
import type { KeyColumn } from '../scalar-index/key-column.ts'
import { isBelow, type KeyRange } from '../scalar-index/key-ranges.ts'
import type { Box } from '../scalar-index/restriction.ts'
import { searchRun } from '../scalar-index/search-run.ts'
import { bisect, gallop, mergeEntries, sortEntries } from '../scalar-index/sort-entries.ts'
import type { Segment } from './segment.ts'

const RECENT_ENTRIES_MAX = 2_048
/** Rows whose keys are extracted per step. */
const STEP_ROWS = 2_048
const NO_ENTRIES = new Uint32Array(0)

export class SegmentIndex {
  /** With several columns, each row has one entry, which has the row's number. */
  readonly columns: readonly IndexKeys[]
  /** The first column. */
  readonly keys: IndexKeys
  readonly #segment: Segment
  readonly #sources: readonly KeyColumn[]
  #main: Uint32Array = NO_ENTRIES
  #recent: Uint32Array = NO_ENTRIES
  #sortedEntries = 0
  #sortedRows = 0
  /** Shared by the reads that wait for it, so that cancelling one loses no work. */
  #update: Task<void> | null = null
  /** The segment's dead rows at the last purge. */
  #purgedRows = 0
  /** Entries of dead rows that reads have skipped since the last purge. */
  skippedEntries = 0

  constructor(segment: Segment, sources: readonly KeyColumn[]) {
    this.#segment = segment
    this.#sources = sources
    this.columns = sources.map(
      ({ keyType, path, isFolded }) => new IndexKeys(keyType, path, sources.length === 1, isFolded),
    )
    this.keys = this.columns[0] as IndexKeys
  }

  get memoryBytes(): number {
    return this.columns.reduce(
      (sum, keys) => sum + keys.memoryBytes,
      this.#main.byteLength + this.#recent.byteLength,
    )
  }

  /** The number of leading rows that the index covers. */
  get rowCount(): number {
    return this.#sortedRows
  }

  /** The sorted runs that have entries. */
  get runs(): Uint32Array[] {
    return [this.#main, this.#recent].filter(({ length }) => length > 0)
  }

  /** Covers at least the first `rowCount` rows. The caller must hold a snapshot of the segment. */
  *catchUp(rowCount: number): Task<void> {
    while (this.#sortedRows < rowCount) {
      this.#update ??= this.#addRows(rowCount)
      if (this.#update.next().done === true) this.#update = null
      else yield
    }
    if (!this.#isPurgeDue || this.#update !== null) return
    this.#main = this.#withoutDead(this.#main)
    this.#recent = this.#withoutDead(this.#recent)
    this.#purgedRows = this.#segment.count - this.#segment.aliveCount
    this.skippedEntries = 0
  }

  /** A purge visits every entry, so it waits until deletions or skipped entries have cost about as much. */
  get #isPurgeDue(): boolean {
    const { count, aliveCount } = this.#segment
    return count - aliveCount - this.#purgedRows > count / 8 || this.skippedEntries > this.#sortedEntries / 2
  }

  /** As `find`, in one step. Null if a column has several values, or if `catchUp` has work to do first. */
  findNow(box: readonly (readonly KeyRange[])[]): Uint32Array[] | null {
    if (this.#sortedRows < this.#segment.count || this.#isPurgeDue) return null
    const parts: Uint32Array[] = []
    for (const run of [this.#main, this.#recent]) {
      let from = 0
      let to = run.length
      for (let column = 0; column < box.length && from < to; column++) {
        const ranges = box[column] as readonly KeyRange[]
        if (ranges.length !== 1) return null
        const { low, high } = ranges[0] as KeyRange
        const keys = this.columns[column] as IndexKeys
        from = bisect(run, from, to, (entry) => isBelow(keys, entry, low))
        to = gallop(run, from, (entry) => isBelow(keys, entry, high), to)
      }
      if (to > from) parts.push(run.subarray(from, to))
    }
    return parts
  }

  /** See `IndexKeys.bind`. */
  bind(): void {
    for (let at = 0; at < this.columns.length; at++)
      this.columns[at]?.bind(this.#segment.shortValuesOf((this.#sources[at] as KeyColumn).field.id))
  }

  /** The entries in `boxes`, as sorted runs. They may include dead rows. */
  *find(boxes: readonly Box[]): Task<Uint32Array[]> {
    // Take both runs now, because another read may merge them between the steps.
    const runs = [this.#main, this.#recent]
    const parts: Uint32Array[] = []
    for (const run of runs)
      if (run.length > 0) for (const part of yield* searchRun(this.columns, run, boxes)) parts.push(part)
    return parts
  }

  *#extractKeys(keys: IndexKeys, source: KeyColumn, rowCount: number): Task<void> {
    const [segment, { field }] = [this.#segment, source]
    while (keys.rowCount < rowCount) {
      const count = Math.min(STEP_ROWS, rowCount - keys.rowCount)
      if (keys.isCopying || segment.longBytesOf(field.id) > 0) {
        const [rows = NO_ENTRIES] = segment.batchesOf([field.id], consecutiveRows(keys.rowCount, count))
        keys.bind(segment.shortValuesOf(field.id))
        keys.append(segment.gather(field, rows))
      } else keys.extend(segment.shortValuesOf(field.id), keys.rowCount + count)
      if (keys.rowCount < rowCount) yield
    }
  }

  *#addRows(rowCount: number): Task<void> {
    const { keys, columns } = this
    // The first column is ahead if an earlier update failed.
    for (const [at, source] of this.#sources.entries())
      yield* this.#extractKeys(columns[at] as IndexKeys, source, Math.max(rowCount, keys.rowCount))
    const added = consecutiveRows(this.#sortedEntries, keys.count - this.#sortedEntries)
    yield* sortEntries(columns, added)
    const recent = yield* mergeEntries(columns, this.#recent, added)
    const isFull = recent.length > RECENT_ENTRIES_MAX
    if (isFull) this.#main = yield* mergeEntries(columns, this.#main, this.#withoutDead(recent))
    this.#recent = isFull ? NO_ENTRIES : recent
    this.#sortedEntries = keys.count
    this.#sortedRows = keys.rowCount
  }

  /** Keeps the rows that any open read can still see. */
  #withoutDead(run: Uint32Array): Uint32Array {
    const oldest = this.#segment.oldestSnapshot
    if (oldest.aliveCount === oldest.count) return run
    const kept = new Uint32Array(run.length)
    let count = 0
    for (let at = 0; at < run.length; at++) {
      const row = this.keys.rowOf(run[at] as number)
      if (row >= oldest.count || hasBit(oldest.alive, row)) kept[count++] = run[at] as number
    }
    return count === run.length ? run : kept.slice(0, count)
  }
}
