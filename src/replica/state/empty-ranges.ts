/**
 * Remembers the empty prefixes of ranges that are repeatedly consumed from their start, such as the expiry index or the
 * fields of a deleted hash. The engine keeps a tombstone for each deleted record until compaction, and every read from
 * the start of the range would scan all of them, as well as the unflushed deletions.
 *
 * A range is remembered only after it was observed to be empty, and is forgotten when a record is written into it, so a
 * skipped range never holds a record. Only the few most recent ranges are kept.
 */
import type { ByteString } from '../../base/bytes.ts'

const RANGES_MAX = 4

/** The state has no record in [from, to). Any engine records there have been deleted. */
type EmptyRange = { readonly from: ByteString; readonly to: ByteString }

export class EmptyRanges {
  #emptyRanges: EmptyRange[] = []

  /** Notes that the state has no record in [from, to). */
  learn(from: ByteString, to: ByteString): void {
    if (to <= from) return
    const others = this.#emptyRanges.filter((emptyRange) => emptyRange.from !== from)
    this.#emptyRanges = [{ from, to }, ...others].slice(0, RANGES_MAX)
  }

  /**
   * Returns the key at which a read that starts at `from` can start instead, skipping a known empty range. The result is at
   * most `end`.
   */
  beginOf(from: ByteString, end: ByteString): ByteString {
    const found = this.#emptyRanges.find((emptyRange) => emptyRange.from === from)
    if (found === undefined) return from
    return found.to < end ? found.to : end
  }

  /** Call before writing a record at `key`. */
  put(key: ByteString): void {
    for (const { from, to } of this.#emptyRanges) {
      if (key >= from && key < to) {
        this.#emptyRanges = this.#emptyRanges.filter(
          (emptyRange) => key < emptyRange.from || key >= emptyRange.to,
        )
        return
      }
    }
  }

  clear(): void {
    this.#emptyRanges = []
  }
}
