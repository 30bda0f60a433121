/**
 * Insert, Upsert and Delete. A delete by filter and a partial upsert read rows first; the shard applies their write only if those
 * rows have not changed since, and otherwise they read again.
 */
import assert from 'node:assert/strict'
import { decodeFilter, type Filter, withTimeZone } from '../../../milvus/filter.ts'
import { encodeIds } from '../../../milvus/ids.ts'
import type { FieldDataMessage, TemplateValueMessage } from '../../../milvus/messages.ts'
import { isEnabled, timeZoneOf } from '../../../milvus/properties.ts'
import { decodeRows } from '../../../milvus/rows-decoder.ts'
import { MilvusError } from '../../../milvus/status.ts'
import { joinBytes } from '../../../milvus/texts.ts'
import { type Collection, DEFAULT_PARTITION } from '../../../vector/catalog/collections.ts'
import type { Column, Rows } from '../../../vector/column.ts'
import { FilterError } from '../../../vector/filter/filter-error.ts'
import { keysNamedBy } from '../../../vector/filter/named-keys.ts'
import type { FilterTemplates } from '../../../vector/filter/parse-filter.ts'
import type { HybridTime } from '../../../vector/hybrid-time.ts'
import { DataType, type Field, primaryKeyOf, type ScalarValue } from '../../../vector/schema.ts'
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
import { decodeOperations, type FieldOperationMessage, REPLACE } from './array-operations.ts'
import {
  type Call,
  describedCollection,
  type Method,
  type OfCollection,
  OK,
  partitionOf,
  requireVersion3,
  schemaTimestamp,
} from './call.ts'
import { completeRows, type PartialUpdate, storedFields } from './complete-rows.ts'
import { keysInPartition } from './partition-keys-plan.ts'
import { choiceOf, readForUpdate, requireLoaded } from './read-rows.ts'
import { explicitTag, inferredTag } from './request-tags.ts'
import { allocateRowIds } from './row-ids.ts'

export type WriteRequest = OfCollection & {
  readonly partition_name: string
  readonly fields_data: readonly FieldDataMessage[]
  readonly num_rows: number
  /** The schema timestamp from the client's DescribeCollection, or '0' if it sent none. */
  readonly schema_timestamp: string
}

export type DeleteRequest = OfCollection & {
  readonly partition_name: string
  readonly expr: string
  readonly expr_template_values: Readonly<Record<string, TemplateValueMessage>>
}

export const insert: Method<WriteRequest> = async (call, request) => {
  const collection = await writtenCollection(call, request)
  const autoId = isEnabled(collection.properties, 'allow_insert_auto_id') ? 'allowed' : 'refused'
  const rows = decodeRows(collection.schema, request, {
    autoId,
    isPartial: false,
    timeZone: timeZoneOf(collection.properties),
  })
  const partition = writtenPartition(collection, request.partition_name)
  const content = { parameters: ['Insert', partition], rows }
  const explicit = await explicitTag(call, content)
  const reply = (time: HybridTime | null, keys: Column): object => ({
    ...mutation(time, keys),
    insert_cnt: String(rows.count),
  })
  const key = primaryKeyOf(collection.schema)
  if (rows.columns.has(key.id))
    return reply(await call.writer.insert(collection, rows, partition, explicit), keysOf(collection, rows))
  const tag = explicit ?? (await inferredTag(call, content))
  const firstKey = await allocateRowIds(call, collection, rows.count)
  const keyed = withGeneratedKeys(key, rows, firstKey)
  // Do not write if the client has disconnected, because it is about to retry through another node.
  call.signal?.throwIfAborted()
  if (tag === null)
    return reply(await call.writer.insert(collection, keyed, partition), keysOf(collection, keyed))
  const withKeys = (first: number): Rows => (first === firstKey ? keyed : withGeneratedKeys(key, rows, first))
  const written = await call.writer.insertOnce(collection, { firstKey, withKeys }, partition, tag)
  return reply(written.time, keysOf(collection, withKeys(written.firstKey)))
}

export const upsert: Method<
  WriteRequest & {
    readonly partial_update: boolean
    readonly field_ops: readonly FieldOperationMessage[]
  }
> = async (call, request) => {
  const collection = await writtenCollection(call, request)
  const { schema, properties, partitions, hasPartitionKey } = collection
  const isPartial = request.partial_update || request.field_ops.some(({ op }) => op !== REPLACE)
  const rows = decodeRows(schema, request, {
    autoId: 'required',
    isPartial,
    timeZone: timeZoneOf(properties),
  })
  const operations = decodeOperations(schema, request.field_ops, rows)
  if (operations.size > 0) requireVersion3(call, 'an upsert with field_ops')
  const partition = writtenPartition(collection, request.partition_name)
  const keepsPartitions = request.partition_name === '' && !hasPartitionKey && partitions.length > 1
  const content = { parameters: ['Upsert', partition, isPartial, ...operations], rows }
  // Array operations are not idempotent, unlike other upserts, so infer a tag to deduplicate their retries.
  const tag =
    (await explicitTag(call, content)) ?? (operations.size > 0 ? await inferredTag(call, content) : null)
  const time =
    isPartial && (keepsPartitions || operations.size > 0 || storedFields(collection, rows).length > 0)
      ? await upsertPartial(call, collection, { rows, operations, partition, keepsPartitions }, tag)
      : await call.writer.insert(collection, rows, partition, tag)
  const count = String(rows.count)
  return {
    ...mutation(time, keysOf(collection, rows)),
    upsert_cnt: count,
    insert_cnt: count,
    delete_cnt: count,
  }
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

export const deleteRows: Method<DeleteRequest> = async (call, request) => {
  const collection = await describedCollection(call, request)
  const { filter, named } = decodeDeletion(collection, request)
  const parameters = ['Delete', request.partition_name, filter.expression, [...filter.values]]
  const tag = await explicitTag(call, { parameters, rows: null })
  // Every listed key counts as deleted, even if it has no row.
  if (named !== null) return deletion(await call.writer.delete(collection, named, tag), named.length)
  const plan = matchingRows(call, collection, filter, request.partition_name)
  const { time, count } = await call.writer.modify(collection, shardNumbers(collection), plan, tag)
  return deletion(time, count)
}

/** The writes of a whole-row upsert, for an atomic commit. */
export async function planUpsert(call: Call, request: WriteRequest): Promise<readonly ShardWrite[]> {
  const collection = await writtenCollection(call, request)
  if (request.num_rows === 0) return []
  const timeZone = timeZoneOf(collection.properties)
  const rows = decodeRows(collection.schema, request, { autoId: 'required', isPartial: false, timeZone })
  const partition = writtenPartition(collection, request.partition_name)
  return splitByShard(collection, { kind: 'upsert', rows, partition }, null).filter(hasBatches)
}

/**
 * The writes of a delete, for an atomic commit. A delete by filter yields a write for every shard, so every attempt involves
 * the same shards.
 */
export async function planDelete(call: Call, request: DeleteRequest): Promise<readonly ShardWrite[]> {
  const collection = await describedCollection(call, request)
  const { filter, named } = decodeDeletion(collection, request)
  if (named !== null) return splitByShard(collection, deletionOf(collection, named), null).filter(hasBatches)
  const plan = matchingRows(call, collection, filter, request.partition_name)
  return Promise.all(
    shardNumbers(collection).map(async (number) =>
      plannedWrite(collection, number, await plan(number), null),
    ),
  )
}

/** `named`: the keys, if the filter is a plain list of them. */
function decodeDeletion(
  collection: Collection,
  { expr, expr_template_values, partition_name }: DeleteRequest,
): { readonly filter: Filter; readonly named: Column | null } {
  if (expr.trim() === '') throw new MilvusError('parameterMissing', 'a delete requires a filter expression')
  const filter = withTimeZone(decodeFilter(expr, expr_template_values), timeZoneOf(collection.properties))
  const { expression, values } = filter
  return { filter, named: partition_name === '' ? namedKeys(collection, expression, values as never) : null }
}

function matchingRows(call: Call, collection: Collection, filter: Filter, partition: string): ShardPlan {
  if (partition !== '' && namedKeys(collection, filter.expression, filter.values as never) !== null)
    return keysInPartition(call, collection, filter, partition)
  requireLoaded(collection)
  const choice = choiceOf(call, collection, filter, partition === '' ? [] : [partition])
  const matching = { kind: 'query', choice, fields: [], limit: Number.MAX_SAFE_INTEGER } as const
  return async (number) => ({ kind: 'delete', ...(await readForUpdate(call, collection, number, matching)) })
}

function shardNumbers({ shardCount }: Collection): readonly number[] {
  return Array.from({ length: shardCount }, (_, number) => number)
}

/** Builds the reply to a delete. It lists no keys, because clients treat a reply with keys as coming from an old server. */
function deletion(time: HybridTime | null, count: number): object {
  return { ...mutation(time, null), delete_cnt: String(count) }
}

/** Null if the filter is not a plain list of keys, so the rows must be read. */
function namedKeys({ schema }: Collection, expression: string, values: FilterTemplates): Column | null {
  try {
    const keys = keysNamedBy(expression, schema, values)
    return keys === null ? null : keyColumn(primaryKeyOf(schema), keys)
  } catch (error) {
    if (!(error instanceof FilterError)) throw error
    throw new MilvusError('parameterInvalid', `cannot parse expression: ${error.message}`)
  }
}

export const truncateCollection: Method<OfCollection> = async (call, request) => {
  const collection = await describedCollection(call, request)
  const partitions = collection.partitions.map(({ id }) => id)
  await call.writer.emptyPartitions(collection, partitions)
  return { status: OK }
}

/**
 * Rejects rows that were encoded for an older schema; the client then fetches the schema and retries. Such
 * rows could pass validation by accident, for example if the client sends a newly added field as a dynamic
 * value.
 */
async function writtenCollection(call: Call, request: WriteRequest): Promise<Collection> {
  const { schema_timestamp: seen } = request
  const collection = await describedCollection(call, request)
  if (seen === '0' || seen === schemaTimestamp(collection)) return collection
  throw new MilvusError(
    'schemaMismatch',
    `collection schema mismatch[collection=${collection.name}]: it was changed since it was described; describe it again`,
  )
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

/** `keys` are those of the written rows, in request order. */
function mutation(time: HybridTime | null, keys: Column | null): object {
  if (time === null)
    throw new MilvusError('collectionNotFound', 'the collection was dropped while it was written to')
  return {
    status: OK,
    IDs: keys === null ? {} : encodeIds(keys),
    succ_index: Array.from({ length: keys?.length ?? 0 }, (_, row) => row),
    err_index: [],
    acknowledged: true,
    insert_cnt: '0',
    delete_cnt: '0',
    upsert_cnt: '0',
    timestamp: String(time),
  }
}
