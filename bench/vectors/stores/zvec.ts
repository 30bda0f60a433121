/** zvec: HNSW with Holdfast's graph parameters, an inverted index for the filter, and `optimize` after the inserts. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { settingsFor } from '../../../src/env/nearest-index.ts'
import { type DataSet, filterOf, LIMIT, readBatches } from '../data-set.ts'
import { requirePeer, type StoreDriver } from '../store.ts'
import { columnsOf, conditionOf, sqlOf, valuesOf } from '../tenant-filters.ts'

type Collection = {
  insertSync(rows: readonly object[]): readonly { readonly ok: boolean; readonly message: string }[]
  optimize(): Promise<void>
  query(query: object): Promise<readonly { readonly id: string }[]>
  closeSync(): void
}
type Library = {
  readonly ZVecDataType: Readonly<Record<string, number>>
  readonly ZVecIndexType: Readonly<Record<string, number>>
  readonly ZVecMetricType: Readonly<Record<string, number>>
  readonly ZVecCollectionSchema: new (schema: object) => object
  readonly ZVecLogLevel: Readonly<Record<string, number>>
  ZVecInitialize(options: object): void
  ZVecCreateAndOpen(path: string, schema: object): Collection
  ZVecOpen(path: string): Collection
}

const library = requirePeer('@zvec/zvec') as Library
library.ZVecInitialize({ logLevel: library.ZVecLogLevel['ERROR'] })

export const zvec: StoreDriver = {
  build: async ({ data, directory }, timed) => {
    const collection = library.ZVecCreateAndOpen(join(directory, 'items'), schemaOf(data))
    const columns = columnsOf(data)
    await timed(async () => {
      for (const { from, vectors } of readBatches(data)) {
        const rows = vectors.map((vector, at) => ({
          id: String(from + at),
          vectors: { vector },
          fields: valuesOf(columns, from + at),
        }))
        const failed = collection.insertSync(rows).find(({ ok }) => !ok)
        assert(failed === undefined, `zvec rejected a row: ${failed?.message}`)
      }
      await collection.optimize()
    })
    collection.closeSync()
  },
  open: ({ directory }) => {
    const collection = library.ZVecOpen(join(directory, 'items'))
    return (ef, scope) => {
      const options = {
        fieldName: 'vector',
        topk: LIMIT,
        outputFields: [],
        ...(ef === null ? {} : { params: { indexType: library.ZVecIndexType['HNSW'], ef } }),
        ...(typeof scope === 'string' && scope !== 'all' && { filter: filterOf(scope) }),
      }
      return async (vector, _client, number) => {
        const tenant = typeof scope !== 'string' && { filter: sqlOf(conditionOf(scope, number)) }
        return (await collection.query({ ...options, ...tenant, vector })).map(({ id }) => Number(id))
      }
    }
  },
}

function schemaOf(data: DataSet): object {
  const { dimension } = data
  const { ZVecCollectionSchema, ZVecDataType, ZVecIndexType, ZVecMetricType } = library
  const { connectivity: m, expansionAdd: efConstruction } = settingsFor(dimension)
  const index = { indexParams: { indexType: ZVecIndexType['INVERT'] } }
  return new ZVecCollectionSchema({
    name: 'items',
    vectors: {
      name: 'vector',
      dataType: ZVecDataType['VECTOR_FP32'],
      dimension,
      indexParams: { indexType: ZVecIndexType['HNSW'], metricType: ZVecMetricType['L2'], m, efConstruction },
    },
    fields: columnsOf(data).map(({ name, isIndexed }) => ({
      name,
      dataType: ZVecDataType['INT32'],
      ...(isIndexed && index),
    })),
  })
}
