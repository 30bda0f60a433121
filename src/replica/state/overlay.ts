/**
 * Writes that are applied but not yet in the engine.
 *
 * There are two layers. `active` receives writes. When a flush begins it becomes `flushing`, which still serves reads
 * until the engine has the batch. The newer layer takes precedence. A clear hides the data of both layers and of the
 * engine (which moves to a new epoch), but keeps the metadata.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import { type KeyRange, type KeyValue, META_PREFIX } from '../../base/machine.ts'
import { hashOf } from './location-index.ts'
import { RecordTable, type RewrittenVisitor, type SetResult } from './record-table.ts'

/** The memory overhead of one overlay entry. */
const ENTRY_OVERHEAD_BYTES = 96
const META_CODE = META_PREFIX.charCodeAt(0)

export type Layer = { data: RecordTable; readonly meta: RecordTable; bytes: number }

/** The records of a table with ranks in [rank, end). */
type Cursor = { readonly table: RecordTable; rank: number; readonly end: number }

export class Overlay {
  #active: Layer = makeLayer()
  #flushing: Layer | null = null

  get activeBytes(): number {
    return this.#active.bytes
  }

  get activeRecords(): number {
    return this.#active.data.size + this.#active.meta.size
  }

  get isFlushing(): boolean {
    return this.#flushing !== null
  }

  /** Returns undefined if the key is not in the overlay. */
  get(key: ByteString, hash = hashOf(key)): ByteString | null | undefined {
    const isMeta = isMetaKey(key)
    const active = (isMeta ? this.#active.meta : this.#active.data).get(key, hash)
    if (active !== undefined || this.#flushing === null) return active
    return (isMeta ? this.#flushing.meta : this.#flushing.data).get(key, hash)
  }

  set(key: ByteString, value: ByteString | null, hash = hashOf(key), partition = 0): SetResult {
    const records = isMetaKey(key) ? this.#active.meta : this.#active.data
    // The size of a replaced value stays counted until the flush, because the memory limit needs only an upper bound.
    this.#active.bytes += key.length + (value === null ? 0 : value.length) + ENTRY_OVERHEAD_BYTES
    return records.set(key, hash, value, partition)
  }

  /** See `RecordTable.takeRewritten`. Call it before `beginFlush`: it covers only the active layer. */
  takeRewritten(visit: RewrittenVisitor): void {
    this.#active.meta.takeRewritten(visit)
    this.#active.data.takeRewritten(visit)
  }

  clearData(): void {
    this.#active.data = new RecordTable()
    // Drop the data of the flushing layer too. The running flush writes it to the old epoch, which is already garbage.
    if (this.#flushing !== null) this.#flushing.data = new RecordTable()
  }

  /** Returns the layer to write. It keeps serving reads until `endFlush`. */
  beginFlush(): Layer {
    assert(this.#flushing === null, 'one flush at a time')
    const layer = this.#active
    this.#active = makeLayer()
    // Copy the references. `clearData` replaces tables and never empties them, so the batch being written is unaffected.
    this.#flushing = { data: layer.data, meta: layer.meta, bytes: layer.bytes }
    return layer
  }

  endFlush(): void {
    assert(this.#flushing !== null)
    this.#flushing = null
  }

  /** Discards all writes, after the engine's state was replaced. */
  reset(): void {
    assert(this.#flushing === null)
    this.#active = makeLayer()
  }

  /** Visits the writes, oldest layer first, so the last call for a key has its current value. */
  forEach(visit: (key: ByteString, value: ByteString | null) => void): void {
    for (const layer of [this.#flushing, this.#active]) {
      layer?.meta.forEach(visit)
      layer?.data.forEach(visit)
    }
  }

  /** An upper bound on the deletions in [from, last], which an engine read must compensate for. */
  deletionsIn(from: ByteString, last: ByteString): number {
    let count = 0
    for (const records of this.#layersFor(from)) {
      const end = records.rankOf(`${last}\x00`)
      for (let rank = records.rankOf(from); rank < end; rank++) if (records.valueAt(rank) === null) count += 1
    }
    return count
  }

  /** The smallest key in [from, to) with an unflushed put, or `to` if there is none. */
  firstPutIn(from: ByteString, to: ByteString): ByteString {
    let first = to
    for (const records of this.#layersFor(from)) {
      const end = records.rankOf(first)
      let rank = records.rankOf(from)
      while (rank < end && records.valueAt(rank) === null) rank += 1
      if (rank < end) first = records.keyAt(rank)
    }
    return first
  }

  /**
   * Merges the overlay with the engine's records of the same range, visiting only the result and the tombstones within it.
   * `exhausted` means that the engine has no more records in the range. Returns undefined if tombstones leave fewer than
   * `range.limit` records and the engine may have more.
   */
  merge(
    range: KeyRange,
    fromEngine: readonly KeyValue[],
    exhausted: boolean,
  ): readonly KeyValue[] | undefined {
    const to = exhausted ? range.to : `${fromEngine.at(-1)?.key ?? range.from}\x00`
    const changes = this.#layersFor(range.from)
      .map((table) => ({ table, rank: table.rankOf(range.from), end: table.rankOf(to) }))
      .filter(({ rank, end }) => rank < end)
    if (changes.length === 0) return cut(fromEngine, range.limit, exhausted)
    return cut(mergeSorted(fromEngine, changes, range.limit), range.limit, exhausted)
  }

  /** Returns the tables that can hold the key, oldest first, so that newer layers take precedence. */
  #layersFor(key: ByteString): RecordTable[] {
    const isMeta = isMetaKey(key)
    const layers = this.#flushing === null ? [this.#active] : [this.#flushing, this.#active]
    return layers.map((layer) => (isMeta ? layer.meta : layer.data))
  }
}

export function isMetaKey(key: ByteString): boolean {
  return key.charCodeAt(0) === META_CODE
}

function makeLayer(): Layer {
  return { data: new RecordTable(), meta: new RecordTable(), bytes: 0 }
}

/** The first `limit` live records. `changes` is ordered oldest first, and the newest version of a key wins. */
function mergeSorted(fromEngine: readonly KeyValue[], changes: readonly Cursor[], limit: number): KeyValue[] {
  const merged: KeyValue[] = []
  let engineAt = 0
  while (merged.length < limit) {
    const stored = fromEngine[engineAt]
    let key = stored?.key
    let value = stored?.value ?? null
    for (const { table, rank, end } of changes) {
      if (rank === end || (key !== undefined && table.keyAt(rank) > key)) continue
      key = table.keyAt(rank)
      value = table.valueAt(rank)
    }
    if (key === undefined) break
    if (value !== null) merged.push({ key, value })
    if (stored?.key === key) engineAt += 1
    for (const cursor of changes) {
      if (cursor.rank < cursor.end && cursor.table.keyAt(cursor.rank) === key) cursor.rank += 1
    }
  }
  return merged
}

function cut(
  records: readonly KeyValue[],
  limit: number,
  exhausted: boolean,
): readonly KeyValue[] | undefined {
  if (records.length >= limit) return records.length === limit ? records : records.slice(0, limit)
  return exhausted ? records : undefined
}
