/**
 * Read-ahead for transactions that consume a tree page by page, such as MULTI with a thousand LPOPs.
 *
 * After a cache miss, the following commands run on the unchanged tree and miss the same page. The transaction would run
 * again for every page, in quadratic time. The pages of a queue have consecutive numbers, so each repeated miss requests
 * the next page in both directions. This only warms the cache and never affects a result.
 */
import type { ByteString } from '../../../base/bytes.ts'
import type { MachineView } from '../../../base/machine.ts'
import { pageKeysAround } from '../record-keys.ts'

const DISTANCE_MAX = 1_024
const KEYS_MAX = 8_192

export class ReadAhead {
  readonly #misses = new Map<ByteString, number>()

  noteRepeatedMiss(recordKey: ByteString): void {
    this.#misses.set(recordKey, Math.min(DISTANCE_MAX, (this.#misses.get(recordKey) ?? 0) + 1))
  }

  /** Yields the keys of the pages next to each repeatedly missed page, nearest first. Skips pages that are in memory. */
  *keys(view: MachineView): Generator<ByteString, void> {
    const seen = new Set<ByteString>()
    for (const [recordKey, distance] of this.#misses) {
      for (const key of pageKeysAround(recordKey, distance)) {
        if (seen.size === KEYS_MAX) return
        if (seen.has(key)) continue
        seen.add(key)
        if (view.get(key) === undefined) yield key
      }
    }
  }
}
