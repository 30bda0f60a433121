/** zvec: HNSW with Holdfast's graph parameters, an inverted index for the filter, and `optimize` after the inserts. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { settingsFor } from '../../../src/env/nearest-index.ts'
import { type DataSet, filterOf, LIMIT, readBatches, shareOf } from '../data-set.ts'
import { requirePeer, type StoreDriver } from '../store.ts'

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
    await timed(async () => {
      for (const { from, vectors } of readBatches(data)) {
        const rows = vectors.map((vector, at) => ({
          id: String(from + at),
          vectors: { vector },
          fields: { share: shareOf(from + at) },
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
        ...(scope !== 'all' ? { filter: filterOf(scope) } : {}),
      }
      return async (vector) => (await collection.query({ ...options, vector })).map(({ id }) => Number(id))
    }
  },
}

function schemaOf({ dimension, hasFilter }: DataSet): object {
  const { ZVecCollectionSchema, ZVecDataType, ZVecIndexType, ZVecMetricType } = library
  const { connectivity: m, expansionAdd: efConstruction } = settingsFor(dimension)
  const index = hasFilter ? { indexParams: { indexType: ZVecIndexType['INVERT'] } } : {}
  return new ZVecCollectionSchema({
    name: 'items',
    vectors: {
      name: 'vector',
      dataType: ZVecDataType['VECTOR_FP32'],
      dimension,
      indexParams: { indexType: ZVecIndexType['HNSW'], metricType: ZVecMetricType['L2'], m, efConstruction },
    },
    fields: [{ name: 'share', dataType: ZVecDataType['INT32'], ...index }],
  })
}
