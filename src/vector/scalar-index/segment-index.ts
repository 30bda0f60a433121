/**
 * The scalar index of one field or JSON path in one segment: its entries in key order, in a large run and a small run of
 * recent rows. Writes do not touch it; a read first indexes the rows that were appended since the last one.
 *
 * A run is replaced, never modified, so a suspended read can keep using it.
 */
import { hasBit } from '../bitmap.ts'
import { consecutiveRows } from '../gather-rows.ts'
import type { Task } from '../task.ts'
import type { Segment } from '../view/segment.ts'
import { IndexKeys } from './index-keys.ts'
import type { KeyType } from './key-encoding.ts'
import { type IndexTarget, isBelow, type KeyRange } from './key-ranges.ts'
import { bisect, gallop, mergeEntries, sortEntries } from './sort-entries.ts'

const RECENT_ENTRIES_MAX = 2_048
/** Rows whose keys are extracted per step. */
const STEP_ROWS = 2_048
const NO_ENTRIES = new Uint32Array(0)

export class SegmentIndex {
  readonly keys: IndexKeys
  readonly #segment: Segment
  readonly #field: number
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

  constructor(segment: Segment, { field, path }: IndexTarget, type: KeyType) {
    this.#segment = segment
    this.#field = field
    this.keys = new IndexKeys(type, path)
  }

  get memoryBytes(): number {
    return this.keys.memoryBytes + this.#main.byteLength + this.#recent.byteLength
  }

  /** The number of leading rows that the index covers. */
  get rowCount(): number {
    return this.#sortedRows
  }

  /** Covers at least the first `rowCount` rows. The caller must hold a snapshot of the segment. */
  *catchUp(rowCount: number): Task<void> {
    while (this.#sortedRows < rowCount) {
      this.#update ??= this.#addRows(rowCount)
      if (this.#update.next().done === true) this.#update = null
      else yield
    }
    const { count, aliveCount } = this.#segment
    const deadRows = count - aliveCount
    // A purge visits every entry, so it waits until deletions or skipped entries have cost about as much.
    const isDue = deadRows - this.#purgedRows > count / 8 || this.skippedEntries > this.#sortedEntries / 2
    if (!isDue || this.#update !== null) return
    this.#main = this.#withoutDead(this.#main)
    this.#recent = this.#withoutDead(this.#recent)
    this.#purgedRows = deadRows
    this.skippedEntries = 0
  }

  /** The entries in `range`, as up to two non-empty sorted runs. They may include dead rows. */
  find({ low, high }: KeyRange): Uint32Array[] {
    const found: Uint32Array[] = []
    for (const run of [this.#main, this.#recent]) {
      const from = bisect(run, 0, run.length, (entry) => isBelow(this.keys, entry, low))
      const to = gallop(run, from, (entry) => isBelow(this.keys, entry, high))
      if (to > from) found.push(run.subarray(from, to))
    }
    return found
  }

  *#addRows(rowCount: number): Task<void> {
    const { keys } = this
    while (keys.rowCount < rowCount) {
      keys.extend(this.#segment.columnOf(this.#field), Math.min(rowCount, keys.rowCount + STEP_ROWS))
      if (keys.rowCount < rowCount) yield
    }
    const added = consecutiveRows(this.#sortedEntries, keys.count - this.#sortedEntries)
    yield* sortEntries(keys, added)
    const recent = yield* mergeEntries(keys, this.#recent, added)
    const isFull = recent.length > RECENT_ENTRIES_MAX
    if (isFull) this.#main = yield* mergeEntries(keys, this.#main, this.#withoutDead(recent))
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
