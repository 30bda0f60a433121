/**
 * Remembers the empty prefixes of ranges that are repeatedly consumed from their start, such as the expiry index or the
 * fields of a deleted hash. The engine keeps a tombstone for each deleted record until compaction, and every read from
 * the start of the range would scan all of them, as well as the unflushed deletions.
 *
 * A range is remembered only after it was observed to be empty, and is forgotten when a record is written into it, so a
 * skipped range never holds a record. Only the most recent ranges are kept.
 */
import type { ByteString } from '../../base/bytes.ts'

/** Per first key byte, so that a write checks few ranges although the removal of moved slots reads about twenty at each step. */
const RANGES_MAX = 8
/** The bucket of the ranges whose bounds differ in their first byte. */
const SPANNING = -1

/** The state has no record in [from, to). Any engine records there have been deleted. */
type EmptyRange = { readonly from: ByteString; readonly to: ByteString }

export class EmptyRanges {
  readonly #buckets = new Map<number, EmptyRange[]>()

  /** Notes that the state has no record in [from, to). */
  learn(from: ByteString, to: ByteString): void {
    if (to <= from) return
    const bucket = from[0] === to[0] ? from.charCodeAt(0) : SPANNING
    const others = this.#buckets.get(bucket)?.filter((emptyRange) => emptyRange.from !== from) ?? []
    this.#buckets.set(bucket, [{ from, to }, ...others].slice(0, RANGES_MAX))
  }

  /**
   * Returns the key at which a read that starts at `from` can start instead, skipping a known empty range. The result is at
   * most `end`.
   */
  beginOf(from: ByteString, end: ByteString): ByteString {
    const findIn = (bucket: number): EmptyRange | undefined =>
      this.#buckets.get(bucket)?.find((emptyRange) => emptyRange.from === from)
    const found = findIn(SPANNING) ?? findIn(from.charCodeAt(0))
    if (found === undefined) return from
    return found.to < end ? found.to : end
  }

  /** Call before writing a record at `key`. */
  put(key: ByteString): void {
    this.#forget(key.charCodeAt(0), key)
    this.#forget(SPANNING, key)
  }

  #forget(bucket: number, key: ByteString): void {
    const ranges = this.#buckets.get(bucket)
    if (ranges === undefined) return
    for (let at = ranges.length - 1; at >= 0; at--) {
      const { from, to } = ranges[at] as EmptyRange
      if (key >= from && key < to) ranges.splice(at, 1)
    }
  }

  clear(): void {
    this.#buckets.clear()
  }
}
