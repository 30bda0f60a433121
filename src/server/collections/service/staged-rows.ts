/** The changes to one shard that a draft has planned but not yet proposed, and reads of them. */

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { rowsOfBits } from '../../../collections/bitmap.ts'
import { type Column, hasValue, type Rows } from '../../../collections/column.ts'
import { VectorArena } from '../../../collections/distance/vector-arena.ts'
import { evaluateFilter } from '../../../collections/filter/evaluate-filter.ts'
import type { Filter } from '../../../collections/filter/plan.ts'
import { gatherRows } from '../../../collections/gather-rows.ts'
import { joinRows } from '../../../collections/join-rows.ts'
import { rowsBytes } from '../../../collections/rows-codec.ts'
import {
  DataType,
  type Field,
  primaryKeyOf,
  type ScalarValue,
  type Schema,
} from '../../../collections/schema.ts'
import { WatchIndex } from '../../../collections/shard/watch-index.ts'
import { hashesOf, hashesOfColumn } from '../../../collections/shard/watches.ts'
import { finish } from '../../../collections/task.ts'
import { narrow } from '../../../collections/values/exact-json.ts'
import { joinBytes } from '../../../collections/values/joined-bytes.ts'
import { makeFiller } from '../../../collections/values/spread-column.ts'
import { ShardView } from '../../../collections/view/shard-view.ts'
import type { ShardChange } from '../collection-writer.ts'
import { unexpiredRows } from '../view/expired-rows.ts'
import { type Expiry, PARTITION_FIELD } from '../view-messages.ts'
import { JOINED_BYTES_MAX } from '../write-batcher.ts'

/** An Int64 is a bigint only beyond the safe integers, so that equal keys are equal in a Map. */
export type Key = ScalarValue
type Place = { readonly change: ShardChange; readonly row: number }

export class StagedRows {
  readonly #schema: Schema
  readonly #expiry: Expiry | null
  readonly #changes: ShardChange[] = []
  /** The last change of each key in the first `#indexed` changes. A write that reads nothing never builds it. */
  readonly #places = new Map<Key, Place>()
  #values = new WatchIndex<Key>()
  #indexed = 0

  constructor(schema: Schema, expiry: Expiry | null) {
    this.#expiry = expiry
    this.#schema = schema
  }

  add(change: ShardChange): void {
    if (change.rows.count > 0) this.#changes.push(change)
  }

  get isEmpty(): boolean {
    return this.#changes.length === 0
  }

  /** The number of changes. */
  get length(): number {
    return this.#changes.length
  }

  /** Discards the changes after the first `length`. */
  truncate(length: number): void {
    this.#changes.length = length
    if (this.#indexed <= length) return
    this.#places.clear()
    this.#values = new WatchIndex()
    this.#indexed = 0
  }

  /** The rows or tombstones of each change. */
  written(): Rows[] {
    return this.#changes.map(({ rows }) => rows)
  }

  /** The keys that are written or deleted, of those `among` if it is given. */
  keys(among: readonly Key[] | null = null): Key[] {
    const places = this.#index()
    return among === null ? [...places.keys()] : [...new Set(among)].filter((key) => places.has(key))
  }

  /** At least the keys of the written rows that equal one of `rows` in `fields`. */
  keysLike(rows: Rows, fields: readonly number[] = [...rows.columns.keys()]): Key[] {
    if (this.#index().size === 0) return []
    return this.keys(this.#values.find([{ fields, hashes: hashesOf(rows, fields) }]))
  }

  /** The primary key and `fields` of every written row, including those that a later change replaces. */
  versions(fields: readonly number[]): Rows {
    const wanted = this.#schema.fields.filter(({ id, isPrimaryKey }) => isPrimaryKey || fields.includes(id))
    const parts = this.#changes
      .filter(({ kind }) => kind === 'upsert')
      .map(({ rows }) => withFields(rows, wanted))
    return parts.length > 0 ? joinRows(parts) : withFields({ count: 0, columns: new Map() }, wanted)
  }

  /** The changes in order. If they were read, rows that a later change replaces are omitted. */
  changes(): readonly ShardChange[] {
    const changes = this.#indexed === 0 ? this.#changes : this.#lastVersions()
    return changes.length > 1 ? joinSmallChanges(changes) : changes
  }

  #lastVersions(): readonly ShardChange[] {
    return this.#group(this.keys()).map(([change, rows]) => {
      if (rows.length === change.rows.count) return change
      const kept = gatherRows(change.rows, rows)
      return change.kind === 'delete'
        ? { ...change, rows: kept }
        : { ...change, rows: kept, partition: partitionsOf(change, rows) }
    })
  }

  /** The primary key and `fields` of the rows with these staged keys. Deleted and expired rows are omitted, as in a view. */
  rows(keys: readonly Key[], fields: readonly number[]): Rows {
    return this.#gather(this.#unexpired(keys), fields)
  }

  #unexpired(keys: readonly Key[]): readonly Key[] {
    const expiry = this.#expiry
    if (expiry === null || keys.length === 0) return keys
    return keysOf(this.#schema, unexpiredRows(this.#gather(keys, [expiry.field]), expiry))
  }

  #gather(keys: readonly Key[], fields: readonly number[]): Rows {
    const wanted = this.#schema.fields.filter(({ id, isPrimaryKey }) => isPrimaryKey || fields.includes(id))
    const select = (change: ShardChange & { readonly kind: 'upsert' }, rows: Uint32Array): Rows => {
      const columns = new Map(gatherRows(withFields(change.rows, wanted), rows).columns)
      if (fields.includes(PARTITION_FIELD)) {
        const values = Float64Array.from(partitionsOf(change, rows))
        columns.set(PARTITION_FIELD, { kind: 'numbers', length: rows.length, validity: null, values })
      }
      return { count: rows.length, columns }
    }
    const parts = this.#group(keys).flatMap(([change, rows]) =>
      change.kind === 'upsert' ? select(change, rows) : [],
    )
    return parts.length > 0 ? joinRows(parts) : withFields({ count: 0, columns: new Map() }, wanted)
  }

  /** Those of the staged `keys` whose rows pass the filter, or exist if there is none. */
  matching(keys: readonly Key[], filter: Filter | null): Key[] {
    if (filter === null)
      return this.#unexpired(keys).filter((key) => this.#index().get(key)?.change.kind === 'upsert')
    const rows = this.rows(keys, filter.fields)
    if (rows.count === 0) return []
    const fields = this.#schema.fields.filter(({ id }) => rows.columns.has(id))
    if (!fields.some(({ isMatchEnabled }) => isMatchEnabled)) {
      const all = keysOf(this.#schema, rows)
      return Array.from(rowsOfBits(evaluateFilter(filter, rows), rows.count), (row) => all[row] as Key)
    }
    // Only a view has the inverted index that a text match reads.
    const view = new ShardView({ fields }, new VectorArena())
    view.apply({ sequence: 1, time: 0n, batch: { kind: 'rows', partition: 0, rows } })
    const query = { filter, partitions: null, sinceSeconds: 0, fields: [view.keyField], limit: rows.count }
    return keysOf(this.#schema, finish(view.query(query)))
  }

  #group(keys: readonly Key[]): (readonly [ShardChange, Uint32Array])[] {
    const places = keys.map((key) => this.#index().get(key) ?? assert.fail('the key is not staged'))
    return [...Map.groupBy(places, ({ change }) => change)].map(([change, own]) => [
      change,
      new Uint32Array(own.map(({ row }) => row)),
    ])
  }

  #index(): ReadonlyMap<Key, Place> {
    for (; this.#indexed < this.#changes.length; this.#indexed++) {
      const change = this.#changes[this.#indexed] as ShardChange
      const keys = keysOf(this.#schema, change.rows)
      for (const [row, key] of keys.entries()) this.#places.set(key, { change, row })
      if (change.kind === 'upsert')
        this.#values.add(keys, (field) =>
          hashesOfField(change.rows, this.#schema.fields.find(({ id }) => id === field) as Field),
        )
    }
    return this.#places
  }
}

/** Each change becomes a record, which every replica stores, applies and compacts separately. */
function joinSmallChanges(changes: readonly ShardChange[]): readonly ShardChange[] {
  const runs: [ShardChange, ...ShardChange[]][] = []
  let lastShape: string | null = null
  for (const change of changes) {
    const partition = change.kind === 'delete' ? change.kind : change.partition
    const isJoinable = typeof partition !== 'object' && rowsBytes(change.rows) <= JOINED_BYTES_MAX
    const shape = isJoinable ? `${partition} ${[...change.rows.columns.keys()].join()}` : null
    if (shape !== null && shape === lastShape) runs.at(-1)?.push(change)
    else runs.push([change])
    lastShape = shape
  }
  return runs.map((run) => ({ ...run[0], rows: joinRows(run.map(({ rows }) => rows)) }))
}

function partitionsOf({ partition }: ShardChange & { readonly kind: 'upsert' }, rows: Uint32Array): number[] {
  return Array.from(rows, (row) => (typeof partition === 'number' ? partition : (partition[row] as number)))
}

/** Exactly these columns. One that the rows lack has the field's default value, or null. */
export function withFields({ count, columns }: Rows, fields: readonly Field[]): Rows {
  return {
    count,
    columns: new Map(fields.map((field) => [field.id, columns.get(field.id) ?? makeFiller(field, count)])),
  }
}

export function hashesOfField({ count, columns }: Rows, field: Field): (number | null)[] {
  return hashesOfColumn(columns.get(field.id) ?? makeFiller(field, count))
}

export function keyColumnOf(schema: Schema, { columns }: Rows): Column {
  return columns.get(primaryKeyOf(schema).id) ?? assert.fail('the rows lack their primary keys')
}

export function keysOf(schema: Schema, rows: Rows): Key[] {
  return scalarsOf(keyColumnOf(schema, rows)) as Key[]
}

/** Rows that consist of these primary keys. */
export function rowsOfKeys(schema: Schema, keys: readonly ScalarValue[]): Rows {
  const { id, type } = primaryKeyOf(schema)
  const { length } = keys
  const column: Column =
    type === DataType.int64
      ? { kind: 'longs', length, validity: null, values: new BigInt64Array(keys.map(BigInt)) }
      : { kind: 'texts', length, validity: null, ...joinBytes(keys.map((key) => Buffer.from(String(key)))) }
  return { count: keys.length, columns: new Map([[id, column]]) }
}

/** The values in the form that a filter compares with the column. */
export function scalarsOf(column: Column): (ScalarValue | null)[] {
  assert(column.kind !== 'lists' && column.kind !== 'vectors', 'the column is not scalar')
  const text = column.kind === 'texts' ? Buffer.from(column.values) : null
  const scalars: (ScalarValue | null)[] = []
  for (let row = 0; row < column.length; row++) {
    if (!hasValue(column.validity, row)) scalars.push(null)
    else if (column.kind === 'texts')
      scalars.push((text as Buffer).toString('utf8', column.offsets[row], column.offsets[row + 1]))
    else if (column.kind === 'longs') scalars.push(narrow(column.values[row] as bigint))
    else scalars.push(column.kind === 'booleans' ? column.values[row] === 1 : (column.values[row] as number))
  }
  return scalars
}
