/**
 * A scalar index of a shard (docs/internals/design/tables/scalar-indexes.md). It has a part for each segment, built on first use.
 *
 * Failure model: an index whose build does not fit into memory stays incomplete, and reads scan instead.
 */
import assert from 'node:assert/strict'
import { primaryKeyOf, type Schema } from '../columns/schema.ts'
import type { Task } from '../common/task.ts'
import { compilePath } from '../filter/compile-operands.ts'
import type { ScalarIndexDefinition } from '../scalar-index/key-column.ts'
import { foldedColumn, type KeyColumn, keyColumn } from '../scalar-index/key-column.ts'
import { KEY_BYTES_MAX, NUMBER_BYTES } from '../scalar-index/key-encoding.ts'
import type { Segment, SegmentSnapshot } from './segment.ts'
import { SegmentIndex } from './segment-index.ts'

/** Whether the process can allocate this many more bytes. */
export type MemoryCheck = (
  bytes: number,
  purpose: 'scalarIndex' | 'textIndex' | 'compaction' | 'cache',
) => boolean

/** From this many new rows, a build checks the memory first and is worth running in the background. */
export const LARGE_BUILD_ROWS = 4_096
/** An entry without its keys, and the scratch arrays of the sort and merge. */
const BUILD_BYTES_PER_ENTRY = 24
/** The assumed size of a row's JSON keys or folded string, which is unknown before they are extracted. */
const COPIED_KEY_BYTES = 96

export class ScalarIndex {
  /** Equal for indexes with the same declared columns. */
  readonly id: string
  readonly name: string
  /** A compound index also has the primary key, which breaks the ties of every query. */
  readonly columns: readonly KeyColumn[]
  readonly leading: KeyColumn
  readonly hasFoldedColumn: boolean
  readonly #hasMemoryFor: MemoryCheck
  #parts = new WeakMap<Segment, SegmentIndex>()

  constructor(schema: Schema, definition: ScalarIndexDefinition, hasMemoryFor: MemoryCheck) {
    const declared = [definition, ...(definition.rest ?? [])].map(({ field, path, isFolded }) => {
      const column = keyColumn(
        schema.fields.find(({ id }) => id === field) ?? assert.fail('the indexed field is unknown'),
        compilePath(path),
      )
      return isFolded ? foldedColumn(column) : column
    })
    const isComplete =
      declared.length === 1 || declared.some(({ field, isFolded }) => field.isPrimaryKey && !isFolded)
    this.columns = isComplete ? declared : [...declared, keyColumn(primaryKeyOf(schema), [])]
    this.leading = declared[0] as KeyColumn
    this.hasFoldedColumn = declared.some(({ isFolded }) => isFolded)
    this.id = declared.map(({ id }) => id).join()
    this.name = declared.length === 1 ? this.leading.name : `(${declared.map(({ name }) => name).join(', ')})`
    this.#hasMemoryFor = hasMemoryFor
  }

  /** This index under the field names of `other`, which has the same ID. */
  renamedTo(other: ScalarIndex): ScalarIndex {
    other.#parts = this.#parts
    return other.name === this.name ? this : other
  }

  /** Undefined until a read has used the index on this segment. */
  partOf(segment: Segment): SegmentIndex | undefined {
    return this.#parts.get(segment)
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
    this.#parts.get(segment)?.bind()
  }

  /** Returns a part that covers each snapshot, or null if there is not enough memory. */
  *partsFor(snapshots: readonly SegmentSnapshot[]): Task<readonly SegmentIndex[] | null> {
    const parts: SegmentIndex[] = []
    for (const { segment, count } of snapshots) {
      const part = this.#parts.get(segment) ?? new SegmentIndex(segment, this.columns)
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
    const rowCount = this.pendingRowsOf(segment)
    const first = segment.shortValuesOf(this.leading.field.id)
    const entryCount =
      rowCount * (first.kind === 'lists' ? first.items.length / Math.max(1, first.length) : 1)
    return this.columns.reduce((sum, { keyType, field, isFolded }) => {
      const keyBytes =
        entryCount * NUMBER_BYTES + (keyType === 'json' || isFolded ? rowCount * COPIED_KEY_BYTES : 0)
      const longBytes = keyType === 'texts' ? segment.longBytesOf(field.id) : 0
      return sum + keyBytes + Math.min(longBytes, rowCount * KEY_BYTES_MAX)
    }, entryCount * BUILD_BYTES_PER_ENTRY)
  }
}
