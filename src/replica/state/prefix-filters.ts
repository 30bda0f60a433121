/**
 * Bloom filters for keys that are looked up before their first write (docs/internals/design/absent-keys.md). No cache can hold
 * such a key, so each command would otherwise wait for the engine and then run again.
 *
 * Invariant: a complete filter has every key of its prefix. It starts in one of two ways, and receives every key created since:
 * - A probed filter, as for receipts, starts when a fetch finds its prefix empty.
 * - A scanned filter, as for the keys of a database, starts with the unflushed keys, and filter-scanner.ts adds the stored ones.
 *
 * Any filter may be discarded at any time. Lookups then read the engine.
 */
import type { ByteString } from '../../base/bytes.ts'
import type { FilteredKeys, KeyRange } from '../../base/machine.ts'
import { BloomFilter, FILTER_BYTES_PER_KEY } from './bloom-filter.ts'

/** The memory of one entry in the map of filters. */
const PREFIX_BYTES = 512
const PROBED_LEVEL_BYTES = { first: 256, growth: 7, max: 1024 * 1024 }
/** Shares of the budget: the limit on all scanned filters, and the first level of one, unless it has more keys. */
const SCANNED_SHARES = { total: 3 / 4, first: 1 / 32 }
/** A scanned filter starts with space for this multiple of its keys, and each new level has this multiple of its size. */
const SCANNED_GROWTH = { first: 2, next: 3 }
/** A filter that cannot grow is discarded once its last level holds this multiple of its capacity (3% false positives). */
const OVERLOAD_MAX = 2

type Filter = {
  readonly bloom: BloomFilter
  readonly isScanned: boolean
  /** False while the scan runs. Only a complete filter answers lookups. */
  isComplete: boolean
  lastLevelBytes: number
  /** An estimate of the deleted keys, which a Bloom filter cannot remove. */
  deletedKeys: number
}

export class PrefixFilters {
  readonly #keys: FilteredKeys
  /** Oldest first. Null: a probe found that the prefix is not empty. */
  readonly #filters = new Map<ByteString, Filter | null>()
  #bytesMax: number
  #bytes = 0
  #scannedBytes = 0

  constructor(keys: FilteredKeys, bytesMax: number) {
    this.#keys = keys
    this.#bytesMax = bytesMax
  }

  get bytes(): number {
    return this.#bytes
  }

  limit(bytesMax: number): void {
    this.#bytesMax = bytesMax
    this.#evict()
  }

  /** False if the key may exist. */
  isAbsent(key: ByteString, hash: number): boolean {
    const prefix = this.#keys.prefixOf(key)
    const filter = prefix === null ? null : this.#filters.get(prefix)
    if (!filter?.isComplete) return false
    return !filter.bloom.mayHave(hash)
  }

  /** The ranges to fetch together with these keys, and to report to `learn`. */
  unknownRanges(keys: readonly ByteString[]): KeyRange[] {
    const prefixes = new Set<ByteString>()
    for (const key of keys) {
      const prefix = this.#unknownPrefixOf(key)
      if (prefix !== null && this.#keys.counterOf(prefix) === null) prefixes.add(prefix)
    }
    return [...prefixes].map((from) => ({ from, to: endOfPrefix(from), limit: 1 }))
  }

  /** `isEmpty` must hold for the current state. */
  learn({ from }: KeyRange, isEmpty: boolean): void {
    if (this.#filters.has(from)) return
    this.#filters.set(from, isEmpty ? makeFilter('probed') : null)
    this.#bytes += PREFIX_BYTES
    this.#evict()
  }

  /** The key's prefix, if it has no filter and a scan could build one. */
  unscannedPrefixOf(key: ByteString): ByteString | null {
    const prefix = this.#unknownPrefixOf(key)
    return prefix !== null && this.#keys.counterOf(prefix) !== null ? prefix : null
  }

  /** Starts an incomplete filter for about `keys` keys. Returns false if they do not fit into the budget. */
  beginScan(prefix: ByteString, keys: number): boolean {
    const neededBytes = keys * FILTER_BYTES_PER_KEY
    const freeBytes = this.#freeScannedBytes - PREFIX_BYTES
    if (freeBytes < Math.max(neededBytes, PROBED_LEVEL_BYTES.first)) return false
    const filter = makeFilter('scanned')
    this.#filters.set(prefix, filter)
    this.#charge(filter, PREFIX_BYTES)
    const wantedBytes = Math.max(SCANNED_GROWTH.first * neededBytes, this.#firstScannedBytes)
    this.#addLevel(filter, Math.min(freeBytes, wantedBytes))
    return true
  }

  /** Whether the filter of a running scan still exists. */
  isScanning(prefix: ByteString): boolean {
    return this.#filters.get(prefix)?.isComplete === false
  }

  /** Call when the scan has added every stored key. */
  completeScan(prefix: ByteString): void {
    const filter = this.#filters.get(prefix)
    if (filter) filter.isComplete = true
  }

  /** Call for every key that a write creates, and every key that a scan finds. */
  add(key: ByteString, hash: number): void {
    const prefix = this.#keys.prefixOf(key)
    if (prefix === null) return
    const filter = this.#filters.get(prefix)
    if (!filter) return
    const { bloom } = filter
    if (bloom.keys >= bloom.capacity && !this.#makeSpace(filter)) return this.discard(prefix)
    // A lock is deleted and created repeatedly, and leaves only one key in the filter.
    if (!bloom.add(hash) && filter.deletedKeys > 0) filter.deletedKeys -= 1
    this.#evict()
  }

  /**
   * Call for every key that a write deletes. A probed prefix expires as a whole, so its first deletion frees the filter. A
   * scanned filter is discarded once half of its keys are deleted, so that the next scan builds one without them.
   */
  remove(key: ByteString): void {
    const prefix = this.#keys.prefixOf(key)
    if (prefix === null) return
    const filter = this.#filters.get(prefix)
    if (!filter?.isScanned) return this.discard(prefix)
    filter.deletedKeys += 1
    const keys = Math.max(filter.bloom.keys, this.#firstScannedBytes / FILTER_BYTES_PER_KEY)
    if (filter.isComplete && 2 * filter.deletedKeys >= keys) this.discard(prefix)
  }

  discard(prefix: ByteString): void {
    const filter = this.#filters.get(prefix)
    if (filter === undefined) return
    this.#filters.delete(prefix)
    if (filter === null) this.#bytes -= PREFIX_BYTES
    else this.#charge(filter, -PREFIX_BYTES - filter.bloom.bytes)
  }

  discardScanned(): void {
    for (const [prefix, filter] of this.#filters) if (filter?.isScanned) this.discard(prefix)
  }

  clear(): void {
    this.#filters.clear()
    this.#bytes = 0
    this.#scannedBytes = 0
  }

  get #firstScannedBytes(): number {
    return Math.max(PROBED_LEVEL_BYTES.first, this.#bytesMax * SCANNED_SHARES.first)
  }

  get #freeScannedBytes(): number {
    return Math.min(this.#bytesMax * SCANNED_SHARES.total - this.#scannedBytes, this.#bytesMax - this.#bytes)
  }

  #unknownPrefixOf(key: ByteString): ByteString | null {
    const prefix = this.#keys.prefixOf(key)
    return prefix === null || this.#filters.has(prefix) ? null : prefix
  }

  /** Adds a level to a full filter if the budget allows it. Returns whether the filter can take another key. */
  #makeSpace(filter: Filter): boolean {
    const { bloom } = filter
    if (!filter.isScanned) {
      const { first, growth, max } = PROBED_LEVEL_BYTES
      this.#addLevel(filter, Math.min(max, first + growth * bloom.bytes))
      return true
    }
    const bytes = Math.min(SCANNED_GROWTH.next * bloom.bytes, this.#freeScannedBytes)
    // A smaller level would be overloaded sooner than the last one.
    if (bytes >= filter.lastLevelBytes / OVERLOAD_MAX) this.#addLevel(filter, bytes)
    return (bloom.keys - bloom.capacity) * FILTER_BYTES_PER_KEY < (OVERLOAD_MAX - 1) * filter.lastLevelBytes
  }

  #addLevel(filter: Filter, bytesMax: number): void {
    filter.lastLevelBytes = filter.bloom.grow(bytesMax)
    this.#charge(filter, filter.lastLevelBytes)
  }

  #charge(filter: Filter, bytes: number): void {
    this.#bytes += bytes
    if (filter.isScanned) this.#scannedBytes += bytes
  }

  /** Scanned filters go first, because a probed one cannot be rebuilt. */
  #evict(): void {
    if (this.#bytes <= this.#bytesMax) return
    this.discardScanned()
    for (const oldest of this.#filters.keys()) if (this.#bytes > this.#bytesMax) this.discard(oldest)
  }
}

/** The exclusive upper bound of the keys with this prefix: see `FilteredKeys.prefixOf`. */
export function endOfPrefix(prefix: ByteString): ByteString {
  return `${prefix}\xff`
}

function makeFilter(origin: 'probed' | 'scanned'): Filter {
  const isScanned = origin === 'scanned'
  return { bloom: new BloomFilter(), isScanned, isComplete: !isScanned, lastLevelBytes: 0, deletedKeys: 0 }
}
