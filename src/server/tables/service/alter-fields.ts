/**
 * Changes the fields of a collection in place (docs/internals/design/collections/schema-changes.md).
 *
 * Failure model: an interrupted `requireField` leaves a field that refuses new nulls. Calling it again validates or relaxes the field.
 */

import {
  type Collection,
  collectionWithId,
  fieldWithId,
  type SchemaChange,
} from '../../../state/tables/catalog/collections.ts'
import { tableOf } from '../../../state/tables/executor/table.ts'
import { everyRow } from '../../../state/tables/executor/unique-rows.ts'
import { RequestError } from '../../../state/tables/request/request-error.ts'
import { acceptsNull, type Field } from '../../../state/tables/schema.ts'
import { shardId } from '../../../state/tables/shard/shard-records.ts'
import { randomReceipt } from '../commits/request-tags.ts'
import { requestShardErasure } from '../compaction/merge-record.ts'
import { GatewayStore, runOnGateway } from '../statements/gateway-store.ts'
import { attemptOn } from '../statements/shard-attempt.ts'
import { shardNumbers } from '../statements/shard-routing.ts'
import { type Call, newestVersion } from './call.ts'
import { fenceWriters } from './define-constraints.ts'
import { requireLoaded } from './read-rows.ts'

/** Resolves with the collection as it is afterwards. */
export async function alterSchema(
  call: Call,
  collection: Collection,
  change: SchemaChange,
): Promise<Collection> {
  const { id, database, name } = newestVersion(call, collection)
  const catalog = await call.catalog.change({
    kind: 'changeSchema',
    database,
    collection: name,
    id,
    change,
    receipt: randomReceipt(call),
  })
  return collectionWithId(catalog, id) ?? collection
}

/** Requests the erasure of dropped fields in every shard, loaded or not. */
export async function requestErasure({ router }: Call, collection: Collection): Promise<void> {
  const shards = shardNumbers(collection).map((number) => shardId({ collection: collection.id, number }))
  await Promise.all(shards.map((shard) => requestShardErasure(router, shard)))
}

/** Declares, fences, validates and publishes, as for a unique constraint. */
export async function requireField(call: Call, found: Collection, field: Field): Promise<void> {
  if (!field.isNullable) return
  requireLoaded(found)
  const refusal = (reason: string): RequestError =>
    new RequestError(
      'parameterInvalid',
      `cannot make field '${field.name}' of collection '${found.name}' required: ${reason}`,
    )
  const advice =
    field.backfill === undefined
      ? 'pass a default in the same call, or update those rows'
      : 'update those rows'
  const withNulls = (count: number): RequestError => refusal(`it is null in ${count} of the rows; ${advice}`)
  const isNull = `${field.name} is null`
  // Check first, so that a call which is bound to fail refuses no writes meanwhile.
  const knownNulls = acceptsNull(field) ? await countRows(call, found, isNull) : 0
  if (knownNulls > 0) throw withNulls(knownNulls)
  let collection = await alterSchema(call, found, { kind: 'require', field: field.id })
  const since = fieldWithId(collection, field.id)?.requiredSince
  if (since !== undefined) {
    await fenceWriters(call, collection)
    const nulls = await countRows(call, collection, isNull)
    collection = await alterSchema(call, collection, {
      kind: nulls > 0 ? 'abandon' : 'validate',
      field: field.id,
      since,
    })
    if (nulls > 0) throw withNulls(nulls)
  }
  if (fieldWithId(collection, field.id)?.isNullable !== false)
    throw refusal('a concurrent call has changed it; try again')
}

export async function countRows(call: Call, collection: Collection, condition: string): Promise<number> {
  const filter = everyRow(tableOf(collection), condition)
  const stores = shardNumbers(collection).map(
    (number) => new GatewayStore(attemptOn(call, collection, number)),
  )
  const counts = await Promise.all(stores.map((store) => runOnGateway(store.count(filter), [store])))
  return counts.reduce((sum, count) => sum + count)
}
