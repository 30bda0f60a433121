/** LanceDB: HNSW with Holdfast's graph parameters and scalar quantisation in one partition, exact rescoring, and a B-tree for the filter. Rows arrive as Arrow tables. */
import assert from 'node:assert/strict'
import { settingsFor } from '../../../src/env/nearest-index.ts'
import { type Batch, filterOf, LIMIT, readBatches, shareOf } from '../data-set.ts'
import { requirePeer, type StoreDriver } from '../store.ts'

type Query = {
  distanceType(type: 'l2'): Query
  column(name: string): Query
  ef(ef: number): Query
  refineFactor(factor: number): Query
  where(condition: string): Query
  select(columns: readonly string[]): Query
  limit(count: number): Query
  toArrow(): Promise<{ getChild(name: string): { toArray(): Int32Array } | null }>
}
type Table = {
  add(rows: object): Promise<unknown>
  optimize(): Promise<unknown>
  createIndex(column: string, options: { readonly config: object }): Promise<void>
  vectorSearch(vector: Float32Array): Query
  close(): void
}
type Connection = {
  createTable(name: string, rows: object): Promise<Table>
  openTable(name: string): Promise<Table>
  close(): void
}
type Library = {
  readonly connect: (directory: string) => Promise<Connection>
  readonly Index: {
    hnswSq(options: object): object
    btree(): object
  }
}
type Arrow = {
  readonly Field: new (name: string, type: object, isNullable: boolean) => object
  readonly FixedSizeList: new (width: number, item: object) => object
  readonly Float32: new () => object
  readonly Table: new (columns: Readonly<Record<string, object>>) => object
  readonly makeData: (parts: object) => object
  readonly makeVector: (values: object) => object
}

const { connect, Index } = requirePeer('@lancedb/lancedb') as Library
const arrow = requirePeer('apache-arrow') as Arrow

export const lancedb: StoreDriver = {
  build: async ({ data, directory }, timed) => {
    const connection = await connect(directory)
    const { connectivity: m, expansionAdd: efConstruction } = settingsFor(data.dimension)
    await timed(async () => {
      const batches = readBatches(data)
      const table = await connection.createTable('items', tableOf(batches.next().value as Batch))
      for (const batch of batches) await table.add(tableOf(batch))
      await table.optimize()
      await table.createIndex('vector', {
        config: Index.hnswSq({ distanceType: 'l2', numPartitions: 1, m, efConstruction }),
      })
      if (data.hasFilter) await table.createIndex('share', { config: Index.btree() })
    })
    connection.close()
  },
  open: async ({ directory }) => {
    const table = await (await connect(directory)).openTable('items')
    return (ef, scope) => async (vector) => {
      assert(typeof scope === 'string', 'this driver has no filter by tenant')
      const query = table.vectorSearch(vector).column('vector').distanceType('l2')
      // Rescoring more than `LIMIT` candidates recovers the recall that quantisation loses; `ef` must cover them.
      if (ef !== null) query.ef(ef).refineFactor(ef < 2 * LIMIT ? 1 : 2)
      if (scope !== 'all') query.where(filterOf(scope))
      const found = await query.select(['id', '_distance']).limit(LIMIT).toArrow()
      return found.getChild('id')?.toArray() ?? assert.fail('LanceDB returned no id column')
    }
  },
}

function tableOf({ from, vectors, matrix }: Batch): object {
  const { Field, FixedSizeList, Float32, Table, makeData, makeVector } = arrow
  const column = (value: (row: number) => number): object =>
    makeVector(Int32Array.from(vectors, (_, at) => value(from + at)))
  const item = new Float32()
  const type = new FixedSizeList(matrix.length / vectors.length, new Field('item', item, true))
  const child = makeData({ type: item, data: matrix })
  return new Table({
    id: column((row) => row),
    vector: makeVector(makeData({ type, length: vectors.length, nullCount: 0, child })),
    share: column(shareOf),
  })
}
