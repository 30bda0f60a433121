/** A graph search can end in the wrong set of near-duplicates, and then returns none of the nearest rows. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimRandom } from '../../../sim/world/random.ts'
import { waitFor } from '../../compatibility/fixtures/wait-for.ts'
import { startCliNode } from '../cli-node.ts'
import { connectMilvus, milvusAddress, succeeded } from '../milvus-client.ts'

const [ROWS, DIMENSION, SETS, QUERIES, LIMIT] = [40_000, 64, 1_000, 200, 10]

function distance(left: Float32Array, right: Float32Array): number {
  let sum = 0
  for (let at = 0; at < DIMENSION; at++) sum += ((left[at] as number) - (right[at] as number)) ** 2
  return sum
}

test('a default search finds the nearest of many sets of near-duplicates', async (t) => {
  const random = createSimRandom(1)
  const displace = (vector: Float32Array, spread: number) =>
    vector.map((value) => value + spread * (random.next() - 0.5))
  const centres = Array.from({ length: SETS }, () => displace(new Float32Array(DIMENSION), 1))
  const rows = Array.from({ length: ROWS }, (_, id) => ({ id, vector: displace(random.pick(centres), 0.1) }))
  const queries = Array.from({ length: QUERIES }, () => displace(random.pick(centres), 1))
  const { db, dataDir } = await startCliNode(t)
  const items = await db.collections.create('items', { dimension: DIMENSION, metric: 'L2', schema: {} })
  await items.insert(rows)
  const milvus = await connectMilvus(t, { address: await milvusAddress(dataDir) })
  await waitFor('the graph', async () => {
    const [index] = (await succeeded(milvus.describeIndex({ collection_name: 'items' }))).index_descriptions
    return Number(index?.total_rows) === ROWS && Number(index?.pending_index_rows) === 0
  })
  await waitFor(
    'a one-bit scan',
    async () => 'rowsRescored' in (await items.explain({ search: random.pick(queries), limit: LIMIT })),
  )

  let found = 0
  for (const query of queries) {
    const distances = Float64Array.from(rows, ({ vector }) => distance(query, vector))
    const farthest = distances.toSorted()[LIMIT - 1] as number
    const hits = await items.search(query, { limit: LIMIT })
    const { length } = hits.filter(({ row }) => (distances[row.id] as number) <= farthest)
    assert(length > 0, 'a query has no true hit')
    found += length
  }
  assert(found >= 0.99 * QUERIES * LIMIT, `the recall is ${found / QUERIES / LIMIT}`)
})
