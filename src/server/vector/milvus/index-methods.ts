/** Index RPCs. Nodes build and maintain the indexes automatically. */

import { checkIndexParameters } from '../../../milvus/index-parameters.ts'
import type { KeyValue } from '../../../milvus/messages.ts'
import { MilvusError } from '../../../milvus/status.ts'
import { indexNamed } from '../../../vector/catalog/change-indexes.ts'
import { type Collection, fieldWithId, type Index } from '../../../vector/catalog/collections.ts'
import { fieldNamed } from '../../../vector/schema.ts'
import { parseShardId } from '../../../vector/shard/shard-records.ts'
import { type Call, change, describedCollection, type Method, nameOf, type OfCollection, OK } from './call.ts'
import { pairsOf, propertiesOf } from './collection-methods.ts'
import { countRows } from './row-counts.ts'

const IndexState = { inProgress: 2, finished: 3 } as const

type OfIndex = OfCollection & { readonly field_name: string; readonly index_name: string }

export const createIndex: Method<OfIndex & { readonly extra_params: readonly KeyValue[] }> = async (
  call,
  request,
) => {
  const { schema, indexes, name } = await describedCollection(call, request)
  const field = fieldNamed(schema, request.field_name)
  if (field === null)
    throw new MilvusError(
      'requestInvalid',
      `cannot create index on non-exist field: ${request.field_name}; collection ${name} has ${schema.fields.map((one) => one.name).join(', ')}`,
    )
  checkIndexParameters(request.extra_params)
  return change(call, {
    kind: 'createIndex',
    ...nameOf(call, request),
    field: request.field_name,
    // An unnamed index repeats the field's existing one, whatever that is called.
    index: request.index_name || (indexes.find((index) => index.field === field.id)?.name ?? ''),
    parameters: propertiesOf(request.extra_params),
  })
}

export const alterIndex: Method<
  OfIndex & { readonly extra_params: readonly KeyValue[]; readonly delete_keys: readonly string[] }
> = async (call, request) => {
  const type = indexNamed(await describedCollection(call, request), request.index_name)?.parameters[
    'index_type'
  ]
  checkIndexParameters([{ key: 'index_type', value: type ?? '' }, ...request.extra_params])
  return change(call, {
    kind: 'alterIndex',
    ...nameOf(call, request),
    index: request.index_name,
    set: propertiesOf(request.extra_params),
    remove: request.delete_keys,
  })
}

export const dropIndex: Method<OfIndex> = async (call, request) => {
  const index =
    request.index_name || request.field_name || onlyIndexName(await describedCollection(call, request))
  return change(call, { kind: 'dropIndex', ...nameOf(call, request), index })
}

/** Empty if there is no index. */
function onlyIndexName({ name, indexes }: Collection): string {
  if (indexes.length > 1)
    throw new MilvusError(
      'parameterMissing',
      `collection ${name} has several indexes; give index_name or field_name`,
    )
  return indexes[0]?.name ?? ''
}

export const getIndexStatistics: Method<Omit<OfIndex, 'field_name'>> = (call, request) =>
  describeIndex(call, { ...request, field_name: '' })

export const describeIndex: Method<OfIndex> = async (call, request) => {
  const collection = await describedCollection(call, request)
  const found = indexesOf(collection, request)
  const total = await totalRows(call, collection)
  const described = found.map(async (index) =>
    describe(collection, index, total, await pendingRows(call, collection, index)),
  )
  return { status: OK, index_descriptions: await Promise.all(described) }
}

export const getIndexState: Method<OfIndex> = async (call, request) => {
  const collection = await describedCollection(call, request)
  const pending = await Promise.all(
    indexesOf(collection, request).map((index) => pendingRows(call, collection, index)),
  )
  return {
    status: OK,
    state: pending.some((rows) => rows > 0) ? IndexState.inProgress : IndexState.finished,
    fail_reason: '',
  }
}

export const getIndexBuildProgress: Method<OfIndex> = async (call, request) => {
  const collection = await describedCollection(call, request)
  const [index] = indexesOf(collection, request)
  const total = await totalRows(call, collection)
  const pending = index === undefined ? 0 : await pendingRows(call, collection, index)
  return { status: OK, indexed_rows: String(Math.max(0, total - pending)), total_rows: String(total) }
}

/** Clients poll index states, so the rows of a released collection are estimated and not read. */
function totalRows(call: Call, collection: Collection): Promise<number> {
  return countRows(call, collection, undefined, collection.loaded !== null)
}

/** Counts only the shards loaded on this node. Rows too few to need an index do not count as pending. */
async function pendingRows({ views }: Call, { id }: Collection, { field }: Index): Promise<number> {
  const shards = (await views.status()).filter(({ shard }) => parseShardId(shard).collection === id)
  const fields = shards.flatMap(({ pending }) => pending.filter((one) => one.field === field))
  return fields.reduce((sum, { rows }) => sum + rows, 0)
}

function indexesOf(
  collection: Collection,
  { field_name: field, index_name: name }: OfIndex,
): readonly Index[] {
  const found = collection.indexes.filter(
    (index) =>
      (name === '' || index.name === name) &&
      (field === '' || fieldWithId(collection, index.field)?.name === field),
  )
  if (found.length === 0)
    throw new MilvusError(
      'indexNotFound',
      `index not found[collection=${collection.name}][index=${name || field}]`,
    )
  return found
}

function describe(collection: Collection, index: Index, total: number, pending: number): object {
  return {
    index_name: index.name,
    indexID: String(index.id),
    params: pairsOf(index.parameters),
    field_name: fieldWithId(collection, index.field)?.name ?? '',
    indexed_rows: String(Math.max(0, total - pending)),
    total_rows: String(total),
    pending_index_rows: String(pending),
    state: pending > 0 ? IndexState.inProgress : IndexState.finished,
    index_state_fail_reason: '',
  }
}
