/**
 * A scalar index of a shard (docs/internals/design/scalar-indexes.md). It has a part for each segment, built on first use.
 *
 * Failure model: an index whose build does not fit into memory stays incomplete, and reads scan instead.
 */
import { Buffer } from 'node:buffer'
import { compilePath } from '../filter/compile-operands.ts'
import { DataType, type Field, isVector } from '../schema.ts'
import type { Task } from '../task.ts'
import type { Segment, SegmentSnapshot } from '../view/segment.ts'
import { type KeyType, keyTypeOf } from './key-encoding.ts'
import type { IndexTarget } from './key-ranges.ts'
import { SegmentIndex } from './segment-index.ts'

/** `path` is empty unless the field holds JSON. */
type ColumnDefinition = { readonly field: number; readonly path: readonly string[] }
/** Plain data, because it is sent between threads. `rest` has the further columns of a compound index. */
export type ScalarIndexDefinition = ColumnDefinition & { readonly rest?: readonly ColumnDefinition[] }

/** Whether the process can allocate this many more bytes. */
export type MemoryCheck = (bytes: number, purpose: 'scalarIndex' | 'textIndex' | 'compaction') => boolean

/** From this many new rows, a build checks the memory first and is worth running in the background. */
export const LARGE_BUILD_ROWS = 4_096
/** An entry with a number as its key, and the scratch arrays of the sort and merge. */
const BUILD_BYTES_PER_ENTRY = 32
/** The assumed size of a row's JSON keys, which is unknown before they are extracted. */
const JSON_KEY_BYTES = 96

export class ScalarIndex {
  readonly name: string
  readonly target: IndexTarget
  readonly keyType: KeyType
  readonly #hasMemoryFor: MemoryCheck
  readonly #parts = new WeakMap<Segment, SegmentIndex>()

  constructor(field: Field, path: readonly string[], hasMemoryFor: MemoryCheck) {
    this.target = { field: field.id, path: compilePath(path) }
    this.name = nameOfTarget(field, this.target)
    this.keyType = keyTypeOf(field)
    this.#hasMemoryFor = hasMemoryFor
  }

  serves({ field, path }: IndexTarget): boolean {
    const own = this.target
    if (field !== own.field || path.length !== own.path.length) return false
    return path.every(({ key }, at) => Buffer.compare(key, own.path[at]?.key as Uint8Array) === 0)
  }

  memoryBytesOf(segment: Segment): number {
    return this.#parts.get(segment)?.memoryBytes ?? 0
  }

  /** The segment's rows that are not indexed yet. */
  pendingRowsOf(segment: Segment): number {
    return segment.count - (this.#parts.get(segment)?.rowCount ?? 0)
  }

  /** Call after rows were appended to the segment. */
  appended(segment: Segment): void {
    this.#parts.get(segment)?.keys.bind(segment.columnOf(this.target.field))
  }

  /** Returns a part that covers each snapshot, or null if there is not enough memory. */
  *partsFor(snapshots: readonly SegmentSnapshot[]): Task<readonly SegmentIndex[] | null> {
    const parts: SegmentIndex[] = []
    for (const { segment, count } of snapshots) {
      const part = this.#parts.get(segment) ?? new SegmentIndex(segment, this.target, this.keyType)
      this.#parts.set(segment, part)
      if (
        count - part.rowCount >= LARGE_BUILD_ROWS &&
        !this.#hasMemoryFor(this.buildBytesOf(segment), 'scalarIndex')
      )
        return null
      yield* part.catchUp(count)
      parts.push(part)
    }
    return parts
  }

  /** The memory that indexing the pending rows needs. */
  buildBytesOf(segment: Segment): number {
    const column = segment.columnOf(this.target.field)
    const entriesPerRow = column.kind === 'lists' ? column.items.length / Math.max(1, column.length) : 1
    const rowBytes = entriesPerRow * BUILD_BYTES_PER_ENTRY + (this.keyType === 'json' ? JSON_KEY_BYTES : 0)
    return this.pendingRowsOf(segment) * rowBytes
  }
}

export function isIndexable({ type }: Field, path: readonly unknown[]): boolean {
  return type === DataType.json ? path.length > 0 : !isVector(type) && type !== DataType.geometry
}

/** The field or path as a filter writes it. */
export function nameOfTarget(field: Field, { path }: IndexTarget): string {
  const keys = path.map(({ key }) => Buffer.from(key).toString())
  const root = field.isDynamic && /^[a-z_]\w*$/i.test(keys[0] ?? '') ? keys.shift() : field.name
  return `${root}${keys.map((key) => `[${JSON.stringify(key)}]`).join('')}`
}
