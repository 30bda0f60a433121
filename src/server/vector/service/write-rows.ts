/**
 * Inserts, upserts and deletes. A delete by filter and a partial upsert read rows first; the shard applies their write only if those
 * rows have not changed since, and otherwise they read again.
 */

import assert from 'node:assert/strict'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import { isEnabled, timeZoneOf } from '../../../milvus/properties.ts'
import { type Filter, withTimeZone } from '../../../milvus/read-plans.ts'
import type { WriteRules } from '../../../milvus/rows-decoder.ts'
import { MilvusError } from '../../../milvus/status.ts'
import { joinBytes } from '../../../milvus/texts.ts'
import { type Collection, DEFAULT_PARTITION } from '../../../vector/catalog/collections.ts'
import type { Column, Rows } from '../../../vector/column.ts'
import { FilterError } from '../../../vector/filter/filter-error.ts'
import { keysNamedBy } from '../../../vector/filter/named-keys.ts'
import type { FilterTemplates } from '../../../vector/filter/parse-filter.ts'
import type { HybridTime } from '../../../vector/hybrid-time.ts'
import { DataType, type Field, primaryKeyOf, type ScalarValue, type Schema } from '../../../vector/schema.ts'
import type { RequestTag } from '../../../vector/shard/request-receipts.ts'
import { spreadRows } from '../../../vector/spread.ts'
import {
  deletionOf,
  hasBatches,
  plannedWrite,
  type ShardPlan,
  splitByShard,
} from '../collections/collection-writer.ts'
import type { ShardWrite } from '../collections/shard-writer.ts'
import type { ArrayOperations } from './array-operations.ts'
import { allocateRowIds } from './auto-ids.ts'
import { type Call, partitionOf, requireVersion3 } from './call.ts'
import { completeRows, type PartialUpdate, storedFields } from './complete-rows.ts'
import { keysInPartition } from './partition-keys-plan.ts'
import { choiceOf, readForUpdate, requireLoaded } from './read-rows.ts'
import { explicitTag, inferredTag } from './request-tags.ts'

/** Converts the caller's rows to columns, and validates them against the schema and the rules. */
export type RowSource = (schema: Schema, rules: WriteRules) => Rows

/** `keys` are in the order of the request. */
export type Written = { readonly time: HybridTime; readonly keys: Column }

export type UpsertOptions = {
  readonly partitionName?: string
  /** Omitted fields keep their stored values. */
  readonly isPartial?: boolean
  readonly operationsOn?: (rows: Rows) => ArrayOperations
}

const NO_OPERATIONS: ArrayOperations = new Map()

export async function insertRows(
  call: Call,
  collection: Collection,
  source: RowSource,
  partitionName = '',
): Promise<Written> {
  const { schema, properties } = collection
  const autoId = isEnabled(properties, 'allow_insert_auto_id') ? 'allowed' : 'refused'
  const rows = source(schema, { autoId, isPartial: false, timeZone: timeZoneOf(properties) })
  const partition = writtenPartition(collection, partitionName)
  const content = { parameters: ['Insert', partition], rows }
  const explicit = await explicitTag(call, content)
  const key = primaryKeyOf(schema)
  if (rows.columns.has(key.id))
    return written(collection, rows, await call.writer.insert(collection, rows, partition, explicit))
  const tag = explicit ?? (await inferredTag(call, content))
  const firstKey = await allocateRowIds(call, collection, rows.count)
  const keyed = withGeneratedKeys(key, rows, firstKey)
  // Do not write if the client has disconnected, because it is about to retry through another node.
  call.signal?.throwIfAborted()
  if (tag === null) return written(collection, keyed, await call.writer.insert(collection, keyed, partition))
  const withKeys = (first: number): Rows => (first === firstKey ? keyed : withGeneratedKeys(key, rows, first))
  const decided = await call.writer.insertOnce(collection, { firstKey, withKeys }, partition, tag)
  return written(collection, withKeys(decided.firstKey), decided.time)
}

export async function upsertRows(
  call: Call,
  collection: Collection,
  source: RowSource,
  { partitionName = '', isPartial = false, operationsOn }: UpsertOptions = {},
): Promise<Written> {
  const { schema, properties, partitions, hasPartitionKey } = collection
  const rows = source(schema, { autoId: 'required', isPartial, timeZone: timeZoneOf(properties) })
  const operations = operationsOn?.(rows) ?? NO_OPERATIONS
  if (operations.size > 0) requireVersion3(call, 'an upsert with field_ops')
  const partition = writtenPartition(collection, partitionName)
  const keepsPartitions = partitionName === '' && !hasPartitionKey && partitions.length > 1
  const content = { parameters: ['Upsert', partition, isPartial, ...operations], rows }
  // Array operations are not idempotent, unlike other upserts, so infer a tag to deduplicate their retries.
  const tag =
    (await explicitTag(call, content)) ?? (operations.size > 0 ? await inferredTag(call, content) : null)
  const time =
    isPartial && (keepsPartitions || operations.size > 0 || storedFields(collection, rows).length > 0)
      ? await upsertPartial(call, collection, { rows, operations, partition, keepsPartitions }, tag)
      : await call.writer.insert(collection, rows, partition, tag)
  return written(collection, rows, time)
}

async function upsertPartial(
  call: Call,
  collection: Collection,
  update: PartialUpdate,
  tag: RequestTag | null,
): Promise<HybridTime | null> {
  requireLoaded(collection)
  const byShard = spreadRows(keysOf(collection, update.rows), collection.shardCount)
  const numbers = byShard.flatMap(({ length }, number) => (length === 0 ? [] : [number]))
  const plan: ShardPlan = async (number) => {
    const positions = byShard[number] as Uint32Array
    return { kind: 'upsert', ...(await completeRows(call, collection, update, { number, positions })) }
  }
  return (await call.writer.modify(collection, numbers, plan, tag)).time
}

/** If the filter is a plain list of keys, each of them counts as deleted, even if it has no row. */
export async function deleteRows(
  call: Call,
  collection: Collection,
  given: Filter,
  partitionName = '',
): Promise<{ readonly time: HybridTime; readonly count: number }> {
  const filter = writeFilter('a delete', collection, given)
  const named = partitionName === '' ? namedKeys(collection, filter) : null
  const tag = await deleteTag(call, filter, partitionName)
  if (named !== null)
    return { time: requireApplied(await call.writer.delete(collection, named, tag)), count: named.length }
  const plan = matchingRows(call, collection, filter, partitionName)
  const { time, count } = await call.writer.modify(collection, shardNumbers(collection), plan, tag)
  return { time: requireApplied(time), count }
}

/** As `deleteRows`, but keys without a row do not count. Returns null if the keys were deleted without a view to count them. */
export async function deleteAndCount(
  call: Call,
  collection: Collection,
  given: Filter,
): Promise<number | null> {
  const filter = writeFilter('a delete', collection, given)
  const named = namedKeys(collection, filter)
  if (
    named === null ||
    collection.loaded === null ||
    call.clusterVersion() < FEATURE_VERSIONS.sequenceResult
  ) {
    const { count } = await deleteRows(call, collection, given)
    return named === null ? count : null
  }
  const tag = await deleteTag(call, filter, '')
  const { time, count } = await call.writer.deleteCounted(collection, named, tag, (...range) =>
    call.reader.countDeleted(...range),
  )
  requireApplied(time)
  return count
}

function deleteTag(
  call: Call,
  { expression, values }: Filter,
  partitionName: string,
): Promise<RequestTag | null> {
  return explicitTag(call, { parameters: ['Delete', partitionName, expression, [...values]], rows: null })
}

/** The writes of a whole-row upsert, for an atomic commit. */
export function planUpsert(collection: Collection, source: RowSource): readonly ShardWrite[] {
  const timeZone = timeZoneOf(collection.properties)
  const rows = source(collection.schema, { autoId: 'required', isPartial: false, timeZone })
  const partition = writtenPartition(collection, '')
  return splitByShard(collection, { kind: 'upsert', rows, partition }, null).filter(hasBatches)
}

/**
 * The writes of a delete, for an atomic commit. A delete by filter yields a write for every shard, so every attempt involves
 * the same shards.
 */
export async function planDelete(
  call: Call,
  collection: Collection,
  given: Filter,
): Promise<readonly ShardWrite[]> {
  const filter = writeFilter('a delete', collection, given)
  const named = namedKeys(collection, filter)
  if (named !== null) return splitByShard(collection, deletionOf(collection, named), null).filter(hasBatches)
  const plan = matchingRows(call, collection, filter, '')
  return Promise.all(
    shardNumbers(collection).map(async (number) =>
      plannedWrite(collection, number, await plan(number), null),
    ),
  )
}

/** Rejects an empty filter, which would match every row, and applies the collection's time zone. */
export function writeFilter(write: string, { properties }: Collection, filter: Filter): Filter {
  if (filter.expression === '')
    throw new MilvusError('parameterMissing', `${write} requires a filter expression`)
  return withTimeZone(filter, timeZoneOf(properties))
}

export function shardNumbers({ shardCount }: Collection): readonly number[] {
  return Array.from({ length: shardCount }, (_, number) => number)
}

function matchingRows(call: Call, collection: Collection, filter: Filter, partition: string): ShardPlan {
  if (partition !== '' && namedKeys(collection, filter) !== null)
    return keysInPartition(call, collection, filter, partition)
  requireLoaded(collection)
  const choice = choiceOf(call, collection, filter, partition === '' ? [] : [partition])
  const matching = { kind: 'query', choice, fields: [], limit: Number.MAX_SAFE_INTEGER } as const
  return async (number) => ({ kind: 'delete', ...(await readForUpdate(call, collection, number, matching)) })
}

/** Null if the filter is not a plain list of keys, so the rows must be read. */
function namedKeys({ schema }: Collection, { expression, values }: Filter): Column | null {
  try {
    const keys = keysNamedBy(expression, schema, values as FilterTemplates)
    return keys === null ? null : keyColumn(primaryKeyOf(schema), keys)
  } catch (error) {
    if (!(error instanceof FilterError)) throw error
    throw new MilvusError('parameterInvalid', `cannot parse expression: ${error.message}`)
  }
}

function writtenPartition(collection: Collection, partitionName: string): number {
  if (collection.hasPartitionKey && partitionName !== '')
    throw new MilvusError(
      'parameterInvalid',
      'the collection has a partition key, so a partition name is not allowed',
    )
  return collection.hasPartitionKey
    ? 0
    : partitionOf(collection, partitionName === '' ? DEFAULT_PARTITION : partitionName).id
}

/** Generated keys ascend and are never reused. */
function withGeneratedKeys(key: Field, rows: Rows, first: number): Rows {
  const numbers = Array.from({ length: rows.count }, (_, row) => first + row)
  const columns = new Map(rows.columns)
  columns.set(key.id, keyColumn(key, numbers))
  return { count: rows.count, columns }
}

function keyColumn({ type }: Field, keys: readonly ScalarValue[]): Column {
  const base = { length: keys.length, validity: null }
  if (type === DataType.int64) return { ...base, kind: 'longs', values: BigInt64Array.from(keys, BigInt) }
  return { ...base, kind: 'texts', ...joinBytes(keys.map((key) => Buffer.from(String(key)))) }
}

function keysOf({ schema }: Collection, rows: Rows): Column {
  return rows.columns.get(primaryKeyOf(schema).id) ?? assert.fail('the rows lack their primary keys')
}

function written(collection: Collection, rows: Rows, time: HybridTime | null): Written {
  return { time: requireApplied(time), keys: keysOf(collection, rows) }
}

export function requireApplied(time: HybridTime | null): HybridTime {
  if (time === null)
    throw new MilvusError('collectionNotFound', 'the collection was dropped while it was written to')
  return time
}
