/** Chooses the shards for rows, keys and filters. Routing only omits shards that can have no match; the filter selects the rows. */
import { Buffer } from 'node:buffer'
import type { Collection } from '../../../collections/catalog/collections.ts'
import type { Column, Rows } from '../../../collections/column.ts'
import { FilterError } from '../../../collections/filter/filter-error.ts'
import { shardValuesNamedBy } from '../../../collections/filter/named-keys.ts'
import type { FilterTemplates } from '../../../collections/filter/parse-filter.ts'
import type { Filter } from '../../../collections/request/read-plans.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import { type Field, type Schema, SHORT_STRING_BYTES_MAX } from '../../../collections/schema.ts'
import {
  bucketOf,
  compositeKey,
  hasCompositeKey,
  idFieldOf,
  type ShardValues,
  shardKeyOf,
  valuesOfKeys,
} from '../../../collections/sharding.ts'
import { spreadRows } from '../../../collections/spread.ts'
import { invalidField } from '../../../collections/values/assemble-rows.ts'
import type { RowChoice, ViewRequest } from '../view-messages.ts'
import { type Key, keyColumnOf, keysOf, rowsOfKeys, scalarsOf } from './staged-rows.ts'

/** `shards` ascend. `shardValues` is null unless the collection is a sharded table. */
export type Route = { readonly shards: readonly number[]; readonly shardValues: ShardValues }

const NO_POSITIONS = new Uint32Array()
const FIRST_SHARD = [0]

/** `byShard` has the positions of each shard's rows. The rows need their shard key or their primary key. */
export function routeRows(
  { schema, shardCount }: Collection,
  rows: Rows,
): Route & { readonly byShard: readonly Uint32Array[] } {
  const shardKey = shardKeyOf(schema)
  if (shardKey === null) {
    const byShard = spreadRows(keyColumnOf(schema, rows), shardCount)
    return { byShard, shards: occupied(byShard), shardValues: null }
  }
  const column = rows.columns.get(shardKey.id)
  const values = column ? scalarsOf(column).map(String) : valuesOfKeys(schema, keysOf(schema, rows))
  const buckets = new Map<string, number>()
  const lists: number[][] = []
  for (const [row, value] of values.entries()) {
    const bucket = buckets.get(value) ?? bucketOf(value)
    buckets.set(value, bucket)
    const list = (lists[bucket] ??= [])
    list.push(row)
  }
  const byShard = new Array<Uint32Array>(shardCount).fill(NO_POSITIONS)
  for (const bucket of new Set(buckets.values())) byShard[bucket] = new Uint32Array(lists[bucket] as number[])
  return { byShard, shards: occupied(byShard), shardValues: [...buckets.keys()] }
}

function occupied(byShard: readonly Uint32Array[]): number[] {
  const shards: number[] = []
  for (let number = 0; number < byShard.length; number++)
    if (byShard[number]?.length !== 0) shards.push(number)
  return shards
}

export function routeValues({ shardCount }: Collection, shardValues: ShardValues): Route {
  if (shardCount === 1) return { shards: FIRST_SHARD, shardValues }
  if (shardValues === null)
    return { shards: Array.from({ length: shardCount }, (_, number) => number), shardValues }
  const buckets = shardValues.map(bucketOf)
  return {
    shards: buckets.length < 2 ? buckets : [...new Set(buckets)].sort((left, right) => left - right),
    shardValues,
  }
}

export function valuesOfFilter(schema: Schema, { expression, values }: Filter | RowChoice): ShardValues {
  return parsed(() => shardValuesNamedBy(expression, schema, values as FilterTemplates))
}

/** At least one, because even a read that can match nothing needs a reply. */
export function shardsToRead(collection: Collection, request: ViewRequest): readonly number[] {
  const { schema, shardCount } = collection
  if (shardCount === 1) return FIRST_SHARD
  let values = 'choice' in request ? valuesOfFilter(schema, request.choice) : null
  if (request.kind === 'keys' && shardKeyOf(schema) !== null)
    values = valuesOfKeys(schema, scalarsOf(request.keys))
  return values?.length === 0 ? FIRST_SHARD : routeValues(collection, values).shards
}

/** Derives the stored primary key of rows that have their IDs. No client can choose it. */
export function withCompositeKeys(schema: Schema, rows: Rows): Rows {
  const ids = hasCompositeKey(schema) ? rows.columns.get(idFieldOf(schema).id) : undefined
  if (ids === undefined) return rows
  const shardKey = shardKeyOf(schema) as Field
  if (!rows.columns.has(shardKey.id))
    throw invalidField(shardKey, 'is the shard key; give it a value in every row')
  const values = scalarsOf(rows.columns.get(shardKey.id) as Column)
  const keys = scalarsOf(ids).map((id, row) => compositeKey(id as Key, values[row] as Key))
  const long = keys.findIndex((key) => Buffer.byteLength(key) > SHORT_STRING_BYTES_MAX)
  if (long >= 0)
    throw invalidField(shardKey, `and the ID of row ${long} together exceed ${SHORT_STRING_BYTES_MAX} bytes`)
  return { count: rows.count, columns: new Map([...rows.columns, ...rowsOfKeys(schema, keys).columns]) }
}

/** Reports an invalid filter as a view does. */
export function parsed<Result>(parse: () => Result): Result {
  try {
    return parse()
  } catch (error) {
    if (!(error instanceof FilterError)) throw error
    throw new RequestError('parameterInvalid', `cannot parse expression: ${error.message}`)
  }
}
