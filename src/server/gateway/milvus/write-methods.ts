/** The RPCs Insert, Upsert, Delete and TruncateCollection. */

import { storageError } from '../../../base/errors/errors.ts'
import { decodeFilter } from '../../../milvus/filter.ts'
import { encodeIds } from '../../../milvus/ids.ts'
import type { FieldDataMessage, TemplateValueMessage } from '../../../milvus/messages.ts'
import { decodeRows } from '../../../milvus/rows-decoder.ts'
import { constraintsOf } from '../../../state/tables/catalog/constraints.ts'
import { refuseEmptying } from '../../../state/tables/catalog/kept-references.ts'
import { tableWithId } from '../../../state/tables/catalog/tables.ts'
import type { Column } from '../../../state/tables/columns/column.ts'
import { primaryKeyOf } from '../../../state/tables/columns/schema.ts'
import { COMPOSITE_KEY_NAME, hasCompositeKey } from '../../../state/tables/columns/sharding.ts'
import type { HybridTime } from '../../../state/tables/common/hybrid-time.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import { shardId } from '../../../state/tables/shard/shard-records.ts'
import { toColumn } from '../../../state/tables/values/cells.ts'
import { type RowBlock, valuesIn } from '../../../state/tables/values/row-block.ts'
import { type Call, describedTable, newestVersion } from '../../tables/call/call.ts'
import { planAgain } from '../../tables/commits/plan-again.ts'
import { ofAllShards } from '../../tables/commits/split-write.ts'
import { writeOnce } from '../../tables/commits/write-once.ts'
import { NO_KEYS, sendAtomic } from '../../tables/frames/send-atomic.ts'
import { type ShardWrite, stepOf, writeDirectly } from '../../tables/frames/shard-steps.ts'
import { shardNumbers } from '../../tables/shards/shard-routing.ts'
import { planDelete } from '../../tables/statements/delete-rows.ts'
import type { Planner } from '../../tables/statements/row-plan.ts'
import { planInsert, planUpsert, type RowSource } from '../../tables/statements/write-rows.ts'
import { decodeOperations, type FieldOperationMessage, REPLACE } from './field-operations.ts'
import { type Method, OK, schemaTimestamp } from './method.ts'
import type { OfCollection } from './requests.ts'
import { targetOf } from './requests.ts'

type WriteRequest = OfCollection & {
  readonly partition_name: string
  readonly fields_data: readonly FieldDataMessage[]
  readonly num_rows: number
  /** The schema timestamp from the client's DescribeCollection, or '0' if it sent none. */
  readonly schema_timestamp: string
}

type DeleteRequest = OfCollection & {
  readonly partition_name: string
  readonly expr: string
  readonly expr_template_values: Readonly<Record<string, TemplateValueMessage>>
}

export const insert: Method<WriteRequest> = async (call, request) => {
  const { time, keys } = await writeRows(call, request, (_, table) =>
    planInsert(table, rowsOf(request), { partitionName: request.partition_name }),
  )
  return { ...mutation(time, keys), insert_cnt: String(keys.length) }
}

export const upsert: Method<
  WriteRequest & {
    readonly partial_update: boolean
    readonly field_ops: readonly FieldOperationMessage[]
  }
> = async (call, request) => {
  const { time, keys } = await writeRows(call, request, (_, table) =>
    planUpsert(table, rowsOf(request), {
      partitionName: request.partition_name,
      isPartial: request.partial_update || request.field_ops.some(({ op }) => op !== REPLACE),
      operationsOn: (schema, rows) => decodeOperations(schema, request.field_ops, rows),
    }),
  )
  const count = String(keys.length)
  return { ...mutation(time, keys), upsert_cnt: count, insert_cnt: count, delete_cnt: count }
}

function rowsOf(request: WriteRequest): RowSource {
  return (schema, rules) => decodeRows(schema, request, rules)
}

/** The reply lists no keys, because clients treat a reply with keys as coming from an old server. */
export const deleteEntities: Method<DeleteRequest> = async (call, request) => {
  const { time, count } = await writeOnce(call, targetOf(request), (_, table) =>
    planDelete(table, decodeFilter(request.expr, request.expr_template_values), {
      partitionName: request.partition_name,
    }),
  )
  return { ...mutation(time, null), delete_cnt: String(count) }
}

export const truncateCollection: Method<OfCollection> = async (call, request) => {
  const collection = await describedTable(call, targetOf(request))
  if (collection.stagingId !== undefined) throw storageError('collectionRebuilding')
  // The revision makes a shard refuse the truncation once the table has become a parent.
  const writeTo = (number: number): ShardWrite => {
    const table = newestVersion(call, collection)
    const refusal = refuseEmptying(call.catalog.known, table)
    if (refusal !== null) throw new RequestError('parameterInvalid', refusal)
    return {
      shard: shardId({ collection: table.id, number }),
      batches: table.partitions.map(({ id }) => ({ kind: 'droppedPartition', partition: id })),
      guards: {
        keyField: primaryKeyOf(table.schema).id,
        constraintRevision: constraintsOf(table).revision,
        ignoresReservation: true,
      },
    }
  }
  const truncate = (number: number): Promise<true> =>
    planAgain(call, async (_, isRetry) => {
      if (isRetry) await call.catalog.read()
      return (await writeDirectly(call.router, writeTo(number))).kind !== 'outdated' || null
    })
  // The shards of one Raft group are emptied in one log entry.
  const shards = shardNumbers(collection).map((number) => stepOf(writeTo(number)))
  const together = shards.length > 1 ? await sendAtomic(call.router, { ...NO_KEYS, shards }) : null
  if (together?.kind !== 'committed') await ofAllShards(shardNumbers(collection).map(truncate))
  // A rebuild that began meanwhile may have copied the rows first.
  const catalog = await call.catalog.read().catch((cause: unknown) => {
    throw storageError('outcomeUnknown', { cause })
  })
  const current = tableWithId(catalog, collection.id)
  if ((current?.stagingId ?? current?.temporary) !== undefined)
    throw storageError('outcomeUnknown', { message: 'the collection was rebuilt during the truncation' })
  return { status: OK }
}

/**
 * Rejects rows that were encoded for an older schema; the client then fetches the schema and retries. Such
 * rows could pass validation by accident, for example if the client sends a newly added field as a dynamic
 * value.
 */
async function writeRows(
  call: Call,
  request: WriteRequest,
  write: Planner,
): Promise<{ readonly time: HybridTime; readonly keys: Column }> {
  const { schema_timestamp: seen } = request
  const written = await writeOnce(call, targetOf(request), write, (collection) => {
    if (
      hasCompositeKey(collection.schema) &&
      request.fields_data.some(({ field_name }) => field_name === COMPOSITE_KEY_NAME)
    )
      throw new RequestError(
        'parameterInvalid',
        `collection ${collection.name} is a sharded table, whose ${COMPOSITE_KEY_NAME} cannot be chosen; write its rows with the Holdfast library`,
      )
    if (seen === '0' || seen === schemaTimestamp(collection)) return
    throw new RequestError(
      'schemaMismatch',
      `collection schema mismatch[collection=${collection.name}]: it was changed since it was described; describe it again`,
    )
  })
  const key = primaryKeyOf(written.table.schema)
  return { time: written.time, keys: toColumn(key, valuesIn(written.rows as RowBlock, key)) }
}

/** `keys` are those of the written rows, in request order. */
function mutation(time: HybridTime, keys: Column | null): object {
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
