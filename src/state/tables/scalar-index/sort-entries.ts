/** Sorts and merges index entries by key. Both are stable, so the entries of one key stay in row order. */
import assert from 'node:assert/strict'
import type { Task } from '../common/task.ts'
import type { IndexKeys } from './index-keys.ts'

/** Entries that are sorted or merged per step. */
const STEP_ENTRIES = 8_192
const INSERTION_SORT_MAX = 12
/** The radix sort has one bucket for nulls, one for keys that have ended, and one for each byte. */
const FIRST_BYTE_BUCKET = 2
const BUCKETS = FIRST_BYTE_BUCKET + 256

/** Entries whose keys agree in the columns before `column`, and in its first `depth` bytes. */
type Part = { readonly from: number; readonly to: number; readonly column: number; readonly depth: number }

/** Sorts in place by each column in turn, with a most-significant-byte radix sort. */
export function* sortEntries(columns: readonly IndexKeys[], entries: Uint32Array): Task<void> {
  if (entries.length <= INSERTION_SORT_MAX) return insertionSort(columns, 0, entries, 0, entries.length)
  yield* new RadixSort(columns, entries).run()
}

class RadixSort {
  readonly #columns: readonly IndexKeys[]
  /** The column of the current pass. */
  #keys: IndexKeys
  readonly #entries: Uint32Array
  readonly #moved: Uint32Array
  readonly #buckets: Uint16Array
  /** All zero between passes. */
  readonly #counts = new Uint32Array(BUCKETS)
  readonly #unsorted: Part[]
  /** The range of buckets that the current pass uses. */
  #lowest = BUCKETS
  #highest = 0

  constructor(columns: readonly IndexKeys[], entries: Uint32Array) {
    this.#columns = columns
    this.#keys = columns[0] as IndexKeys
    this.#entries = entries
    this.#moved = new Uint32Array(entries.length)
    this.#buckets = new Uint16Array(entries.length)
    this.#unsorted = [{ from: 0, to: entries.length, column: 0, depth: 0 }]
  }

  *run(): Task<void> {
    let work = 0
    for (let part = this.#unsorted.pop(); part !== undefined; part = this.#unsorted.pop()) {
      const { from, to } = part
      if (to - from <= INSERTION_SORT_MAX) insertionSort(this.#columns, part.column, this.#entries, from, to)
      else yield* this.#distribute(part)
      work += to - from
      if (work < STEP_ENTRIES) continue
      work = 0
      yield
    }
  }

  /** Orders a part by the first byte in which its keys differ. */
  *#distribute(part: Part): Task<void> {
    const { from, to } = part
    this.#keys = this.#columns[part.column] as IndexKeys
    const first = this.#entries[from] as number
    let depth = Math.max(part.depth, this.#keys.lengthOf(first))
    for (let at = from; at < to && depth > part.depth; at += STEP_ENTRIES) {
      if (at > from) yield
      depth = this.#commonLength(part, at, Math.min(to, at + STEP_ENTRIES), depth)
    }
    for (let at = from; at < to; at += STEP_ENTRIES) {
      if (at > from) yield
      this.#count(at, Math.min(to, at + STEP_ENTRIES), depth)
    }
    this.#move(part, depth)
  }

  /** The number of leading bytes, up to `lengthMax`, that the entries in [from, to) share with the part's first. */
  #commonLength(part: Part, from: number, to: number, lengthMax: number): number {
    const keys = this.#keys
    const { bytes, fixedLength } = keys
    const first = keys.startOf(this.#entries[part.from] as number)
    let length = lengthMax
    // Start at the far end, where keys that arrive in order differ most.
    for (let at = to - 1; at >= from && length > part.depth; at--) {
      const entry = this.#entries[at] as number
      const start = fixedLength === null ? keys.startOf(entry) : entry * fixedLength
      const shared = Math.min(length, fixedLength ?? keys.lengthOf(entry))
      length = part.depth
      while (length < shared && bytes[start + length] === bytes[first + length]) length++
    }
    return length
  }

  #count(from: number, to: number, depth: number): void {
    const keys = this.#keys
    const { bytes, fixedLength } = keys
    for (let at = from; at < to; at++) {
      const entry = this.#entries[at] as number
      const position = (fixedLength === null ? keys.startOf(entry) : entry * fixedLength) + depth
      const left = (fixedLength ?? keys.lengthOf(entry)) - depth
      const bucket = left > 0 ? FIRST_BYTE_BUCKET + (bytes[position] as number) : left + 1
      this.#buckets[at] = bucket
      this.#counts[bucket] = (this.#counts[bucket] as number) + 1
      this.#lowest = Math.min(this.#lowest, bucket)
      this.#highest = Math.max(this.#highest, bucket)
    }
  }

  /** Moves the counted entries to their buckets, and queues the buckets that are not sorted yet. */
  #move({ from, to, column }: Part, depth: number): void {
    const counts = this.#counts
    for (let bucket = this.#lowest, next = from; bucket <= this.#highest; bucket++) {
      const count = counts[bucket] as number
      if (count > 1 && bucket >= FIRST_BYTE_BUCKET)
        this.#unsorted.push({ from: next, to: next + count, column, depth: depth + 1 })
      else if (count > 1 && column + 1 < this.#columns.length)
        this.#unsorted.push({ from: next, to: next + count, column: column + 1, depth: 0 })
      counts[bucket] = next
      next += count
    }
    for (let at = from; at < to; at++) {
      const bucket = this.#buckets[at] as number
      const next = counts[bucket] as number
      this.#moved[next] = this.#entries[at] as number
      counts[bucket] = next + 1
    }
    this.#entries.set(this.#moved.subarray(from, to), from)
    counts.fill(0, this.#lowest, this.#highest + 1)
    this.#lowest = BUCKETS
    this.#highest = 0
  }
}

/** Compares the keys from the column `first` on. */
function compareEntries(columns: readonly IndexKeys[], first: number, left: number, right: number): number {
  for (let at = first; at < columns.length; at++) {
    const keys = columns[at] as IndexKeys
    const order = keys.compare(left, keys, right)
    if (order !== 0) return order
  }
  return 0
}

function insertionSort(
  columns: readonly IndexKeys[],
  first: number,
  entries: Uint32Array,
  from: number,
  to: number,
): void {
  for (let next = from + 1; next < to; next++) {
    const entry = entries[next] as number
    let at = next
    for (; at > from && compareEntries(columns, first, entry, entries[at - 1] as number) < 0; at--)
      entries[at] = entries[at - 1] as number
    entries[at] = entry
  }
}

/** Merges two sorted runs without modifying them. The comparisons grow with `newer`, and only logarithmically with `older`. */
export function* mergeEntries(
  columns: readonly IndexKeys[],
  older: Uint32Array,
  newer: Uint32Array,
): Task<Uint32Array> {
  if (older.length === 0) return newer
  const merged = new Uint32Array(older.length + newer.length)
  let from = 0
  let entry = 0
  const isBefore = (other: number): boolean => compareEntries(columns, 0, other, entry) <= 0
  for (let at = 0; at < newer.length; at++) {
    entry = newer[at] as number
    // New entries often come in runs of equal or adjacent keys, which one comparison each can place.
    const to = from < older.length && isBefore(older[from] as number) ? gallop(older, from, isBefore) : from
    if (to > from) merged.set(older.subarray(from, to), from + at)
    merged[to + at] = entry
    from = to
    if ((at + 1) % STEP_ENTRIES === 0) yield
  }
  merged.set(older.subarray(from), from + newer.length)
  return merged
}

/** The first position in [from, to) whose entry fails `isBefore`, or else `to`. */
export function bisect<Entry>(
  run: ArrayLike<Entry>,
  from: number,
  to: number,
  isBefore: (entry: Entry) => boolean,
): number {
  let low = from
  let high = to
  while (low < high) {
    const middle = (low + high) >>> 1
    if (isBefore(run[middle] as Entry)) low = middle + 1
    else high = middle
  }
  return low
}

/**
 * As `bisect`, but faster if the position is about `expected` entries from `from`. Nearly every comparison misses the CPU's cache,
 * so the search starts with that distance, which must be positive, and widens it until it has passed the position.
 */
export function gallop(
  run: Uint32Array,
  from: number,
  isBefore: (entry: number) => boolean,
  to: number = run.length,
  expected = 1,
): number {
  // Open ranges and ascending inserts reach the end of the run.
  if (from === to || isBefore(run[to - 1] as number)) return to
  assert(expected > 0, 'a search must advance')
  let low = from
  let high = from + expected - 1
  for (let stride = expected; high < to && isBefore(run[high] as number); stride *= 4) {
    low = high + 1
    high += stride
  }
  return bisect(run, low, Math.min(high, to), isBefore)
}
