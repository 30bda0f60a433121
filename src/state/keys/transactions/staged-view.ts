/**
 * The state that a command inside a transaction sees: the underlying view, overlaid with the writes of the
 * earlier commands. The writes exist only here until the whole transaction completes.
 */
import type { ByteString } from '../../../base/bytes.ts'
import { KeyOrder } from '../../../base/containers/key-order.ts'
import {
  type KeyRange,
  type KeyValue,
  type MachineView,
  META_PREFIX,
  type RangePart,
  type Write,
} from '../../../base/machine.ts'
import { versionOfMemberKey } from '../record-keys.ts'

const NOTHING: RangePart = { records: [], bytes: 0, isTruncated: false }

export class StagedView implements MachineView {
  readonly #below: MachineView
  readonly #writes = new Map<ByteString, Write>()
  #keys: ByteString[] = []
  #order = new KeyOrder(this.#keys)
  #bytes = 0
  #clearsData = false
  /** Aggregate versions from this one on were created in this transaction, so the underlying view has no records of them. */
  #firstNewVersion = Number.POSITIVE_INFINITY

  constructor(below: MachineView) {
    this.#below = below
  }

  /** The staged writes, one per key. */
  get writes(): readonly Write[] {
    return [...this.#writes.values()]
  }

  /** The total size of the written keys and values. */
  get bytes(): number {
    return this.#bytes
  }

  get records(): number {
    return this.#writes.size
  }

  get clearsData(): boolean {
    return this.#clearsData
  }

  /** Call once, as soon as the last version assigned before the transaction is known. */
  beginVersionsAfter(lastVersion: number): void {
    this.#firstNewVersion = lastVersion + 1
  }

  stage(writes: readonly Write[], clearsData: boolean): void {
    if (clearsData) this.#clear()
    for (const write of writes) {
      const earlier = this.#writes.get(write.key)
      if (earlier === undefined) this.#keys.push(write.key)
      this.#bytes += bytesOf(write) - (earlier === undefined ? 0 : bytesOf(earlier))
      // The merged write keeps the old value of the first write to this key.
      this.#writes.set(write.key, earlier === undefined ? write : replacing(write, earlier))
    }
  }

  get(key: ByteString): ByteString | null | undefined {
    const write = this.#writes.get(key)
    if (write !== undefined) return write.value
    if (this.#hidesBelow(key)) return null
    return this.#below.get(key)
  }

  /**
   * Reads one extra underlying record per staged deletion, so that the result still fills `limit`. A staged overwrite does
   * not change the number of records, so it needs no extra read.
   */
  range(range: KeyRange): RangePart | undefined {
    const below = this.#hidesBelow(range.from) ? NOTHING : this.#below.range(this.belowRange(range))
    if (below === undefined) return undefined
    // The underlying records after the end of a truncated read are unknown.
    const end = below.isTruncated ? `${below.records.at(-1)?.key ?? ''}\x00` : range.to
    const staged = this.#stagedIn({ from: range.from, to: end })
    const merged: KeyValue[] = []
    let next = 0
    const takeStagedUpTo = (last: ByteString | null): void => {
      for (; next < staged.length; next++) {
        const { key, value } = staged[next] as Write
        if (last !== null && key > last) return
        if (value !== null) merged.push({ key, value })
      }
    }
    for (const record of below.records) {
      takeStagedUpTo(record.key)
      if (!this.#writes.has(record.key)) merged.push(record)
    }
    takeStagedUpTo(null)
    const isWhole = merged.length >= range.limit
    return {
      records: merged.slice(0, range.limit),
      bytes: below.bytes,
      isTruncated: below.isTruncated && !isWhole,
    }
  }

  /** The range to read from the underlying view. */
  belowRange(range: KeyRange): KeyRange {
    const missing = this.#stagedIn(range).reduce((count, { value }) => count + (value === null ? 1 : 0), 0)
    return missing === 0 ? range : { ...range, limit: range.limit + missing }
  }

  #stagedIn({ from, to }: Pick<KeyRange, 'from' | 'to'>): readonly Write[] {
    const found: Write[] = []
    const end = this.#order.rankOf(to)
    for (let rank = this.#order.rankOf(from); rank < end; rank++)
      found.push(this.#writes.get(this.#keys[this.#order.placeOf(rank)] as ByteString) as Write)
    return found
  }

  #hidesBelow(key: ByteString): boolean {
    if (this.#clearsData && !key.startsWith(META_PREFIX)) return true
    const version = versionOfMemberKey(key)
    return version !== null && version >= this.#firstNewVersion
  }

  #clear(): void {
    this.#clearsData = true
    for (const [key, write] of this.#writes) {
      if (key.startsWith(META_PREFIX)) continue
      this.#writes.delete(key)
      this.#bytes -= bytesOf(write)
    }
    this.#keys = [...this.#writes.keys()]
    this.#order = new KeyOrder(this.#keys)
  }
}

function replacing({ partition, key, value }: Write, earlier: Write): Write {
  return { partition, key, value, before: earlier.before }
}

function bytesOf({ key, value }: Write): number {
  return key.length + (value === null ? 0 : value.length)
}
