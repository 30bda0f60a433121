/** Milvus rows through the Node SDK: a vector and 30 KB of text, so that the client's encoder does not dominate the run. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { DataType, MilvusClient } from '@zilliz/milvus2-sdk-node'
import { milvusAddress, succeeded } from '../../integration/milvus-client.ts'
import { acrossElections, type Deletion, sampleOf, type Workload } from './workload.ts'

const ROWS = { collection_name: 'rows' }
const SIDE = { ...ROWS, partition_name: 'side' }
const DIMENSION = 128
const ITEM_ROWS = 16
const TEXT = randomBytes(15_000).toString('hex')
const FIELDS = [
  { name: 'id', data_type: DataType.Int64, is_primary_key: true },
  { name: 'item', data_type: DataType.Int64 },
  { name: 'text', data_type: DataType.VarChar, max_length: TEXT.length },
  { name: 'vector', data_type: DataType.FloatVector, dim: DIMENSION },
]

type Call = <Answer extends object>(request: (client: MilvusClient) => Promise<Answer>) => Promise<Answer>

const idsOf = (item: number): number[] => Array.from({ length: ITEM_ROWS }, (_, at) => item * ITEM_ROWS + at)
const vectorOf = (id: number): number[] => Array.from({ length: DIMENSION }, (_, at) => id + at)
const isInSide = (item: number): boolean => item % 3 === 0

export function createVectorWorkload(): Workload {
  let client: MilvusClient | null = null
  const call: Call = (request) =>
    acrossElections(() => succeeded(request(client ?? assert.fail('not connected'))))
  return {
    itemBytes: ITEM_ROWS * (TEXT.length + 4 * DIMENSION),
    deletions: deletionsOf(call),
    connect: async (node) => {
      const isFirst = client === null
      await client?.closeConnection()
      client = new MilvusClient({
        address: await milvusAddress(node.directory),
        logLevel: 'error',
        timeout: 60_000,
      })
      if (isFirst) await create(call)
    },
    write: async (item) => {
      const data = idsOf(item).map((id) => ({ id, item, text: TEXT, vector: vectorOf(id) }))
      await call((milvus) => milvus.insert({ ...(isInSide(item) ? SIDE : ROWS), data }))
    },
    remove: async (item) => void (await call((milvus) => milvus.delete({ ...ROWS, ids: idsOf(item) }))),
    verify: async (items) => {
      await call((milvus) => milvus.loadCollection(ROWS))
      assert.equal((await call((milvus) => milvus.count(ROWS))).data, items.length * ITEM_ROWS)
      for (const id of sampleOf(items).map((item) => item * ITEM_ROWS)) {
        const search = { ...ROWS, data: vectorOf(id), limit: 1, output_fields: ['id', 'text'] }
        const [hit] = (await call((milvus) => milvus.search(search))).results
        assert(Number(hit?.id) === id && hit?.['text'] === TEXT, `row ${id}`)
      }
    },
    close: async () => void (await client?.closeConnection()),
  }
}

async function create(call: Call): Promise<void> {
  await call((milvus) => milvus.createCollection({ ...ROWS, fields: FIELDS, consistency_level: 'Strong' }))
  await call((milvus) => milvus.createPartition(SIDE))
  await call((milvus) =>
    milvus.createIndex({ ...ROWS, field_name: 'vector', index_type: 'FLAT', metric_type: 'L2' }),
  )
  await call((milvus) => milvus.loadCollection(ROWS))
}

function deletionsOf(call: Call): readonly Deletion[] {
  return [
    {
      name: 'delete 1/4 by id and filter',
      run: async (items) => {
        const ids = items.filter((item) => item % 8 === 0).flatMap(idsOf)
        await call((milvus) => milvus.delete({ ...ROWS, ids }))
        await call((milvus) => milvus.delete({ ...ROWS, filter: 'item % 8 == 4' }))
        return items.filter((item) => item % 4 !== 0)
      },
    },
    {
      name: 'release, drop partition',
      run: async (items) => {
        await call((milvus) => milvus.releaseCollection(ROWS))
        await call((milvus) => milvus.dropPartition(SIDE))
        await call((milvus) => milvus.createPartition(SIDE))
        return items.filter((item) => !isInSide(item))
      },
    },
    {
      name: 'drop collection',
      run: async () => {
        await call((milvus) => milvus.dropCollection(ROWS))
        await create(call)
        return []
      },
    },
  ]
}
