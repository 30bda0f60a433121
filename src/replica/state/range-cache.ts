/**
 * Caches small, complete ranges. Reading one from the engine takes three round trips to its threads, and the fields of
 * a hash are read repeatedly.
 *
 * Only ranges within one partition are cached, so a write has few ranges to check and invalidate. Eviction is
 * second-chance FIFO: the oldest range is evicted, unless it was used since it was added or last given a second chance.
 */
import type { ByteString } from '../../base/bytes.ts'
import type { KeyRange, KeyValue } from '../../base/machine.ts'

const RECORDS_MAX = 128
/** The limit on cached ranges per partition. It is low because each write scans the cached ranges of its partition. */
const RANGES_PER_PARTITION_MAX = 32
/** One range may take at most 1 / `RANGE_DIVISOR` of the cache. */
const RANGE_DIVISOR = 16
/** The memory overhead of a record, and of a range. */
const OVERHEAD_BYTES = 100

type Kept = {
  readonly partition: number
  readonly from: ByteString
  readonly to: ByteString
  readonly records: readonly KeyValue[]
  readonly bytes: number
  isUsed: boolean
}

export class RangeCache {
  #bytesMax: number
  #bytes = 0
  /** Keyed by `from`, oldest first. */
  readonly #kept = new Map<ByteString, Kept>()
  readonly #byPartition = new Map<number, Kept[]>()

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
  }

  get bytes(): number {
    return this.#bytes
  }

  limit(bytesMax: number): void {
    this.#bytesMax = bytesMax
    this.#evict()
  }

  get({ from, to, limit }: KeyRange): readonly KeyValue[] | undefined {
    const kept = this.#kept.get(from)
    if (kept === undefined || kept.to !== to) return undefined
    kept.isUsed = true
    return kept.records.length > limit ? kept.records.slice(0, limit) : kept.records
  }

  /** `records`: the range's current contents. */
  keep({ from, to, limit, partition }: KeyRange, records: readonly KeyValue[]): void {
    // Do not cache a result that reaches the limit, because it may be incomplete.
    if (partition === undefined || records.length >= limit || records.length > RECORDS_MAX) return
    let bytes = OVERHEAD_BYTES
    for (const { key, value } of records) bytes += key.length + value.length + OVERHEAD_BYTES
    if (bytes > this.#bytesMax / RANGE_DIVISOR) return
    const before = this.#kept.get(from)
    if (before !== undefined) this.#drop(before)
    const kept = { partition, from, to, records, bytes, isUsed: false }
    this.#kept.set(from, kept)
    const others = this.#byPartition.get(partition)
    if (others === undefined) this.#byPartition.set(partition, [kept])
    else {
      others.push(kept)
      if (others.length > RANGES_PER_PARTITION_MAX) this.#dropOneOf(others)
    }
    this.#bytes += bytes
    this.#evict()
  }

  written(partition: number, key: ByteString): void {
    const near = this.#byPartition.get(partition)
    if (near === undefined) return
    for (const kept of near.filter(({ from, to }) => key >= from && key < to)) this.#drop(kept)
  }

  clear(): void {
    this.#kept.clear()
    this.#byPartition.clear()
    this.#bytes = 0
  }

  #evict(): void {
    for (const kept of this.#kept.values()) {
      if (this.#bytes <= this.#bytesMax) return
      if (!kept.isUsed) {
        this.#drop(kept)
        continue
      }
      // Second chance: move it to the back of the queue.
      kept.isUsed = false
      this.#kept.delete(kept.from)
      this.#kept.set(kept.from, kept)
    }
  }

  /** Evicts the first unused range, like `#evict`. */
  #dropOneOf(ranges: Kept[]): void {
    let first = ranges[0] as Kept
    while (first.isUsed) {
      first.isUsed = false
      ranges.push(ranges.shift() as Kept)
      first = ranges[0] as Kept
    }
    this.#drop(first)
  }

  #drop(kept: Kept): void {
    this.#kept.delete(kept.from)
    this.#bytes -= kept.bytes
    const left = this.#byPartition.get(kept.partition)?.filter((other) => other !== kept) ?? []
    if (left.length === 0) this.#byPartition.delete(kept.partition)
    else this.#byPartition.set(kept.partition, left)
  }
}
