/** A graph search can end in the wrong set of near-duplicates, and then returns none of the nearest rows. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { createSimRandom } from '../../../sim/world/random.ts'
import { waitFor } from '../../compatibility/fixtures/wait-for.ts'
import { startCliNode } from '../cli-node.ts'
import { connectMilvus, milvusAddress, succeeded } from '../milvus-client.ts'

const [COPIES, QUERIES, LIMIT] = [20, 100, 10]
const BATCH_ROWS = 2_000

function distance(left: Float32Array, right: Float32Array): number {
  let sum = 0
  for (let at = 0; at < left.length; at++) {
    const difference = (left[at] as number) - (right[at] as number)
    sum += difference * difference
  }
  return sum
}

type Table = {
  readonly sets: number
  readonly components: number
  /** A vector repeats its components this often, which keeps its neighbours and makes a scan costly. */
  readonly repeats: number
  readonly indexType: 'AUTOINDEX' | 'HNSW'
}

/** Creates an indexed table. Its queries belong to no set. */
async function loadSets(t: TestContext, { sets, components, repeats, indexType }: Table) {
  const random = createSimRandom(1)
  const displace = (vector: Float32Array, spread: number) =>
    vector.map((value) => value + spread * (random.next() - 0.5))
  const unrelated = (length: number) =>
    Array.from({ length }, () => displace(new Float32Array(components), 1))
  const [centres, queries] = [unrelated(sets), unrelated(QUERIES)]
  const rows = Array.from({ length: sets * COPIES }, (_, id) => ({
    id,
    vector: displace(centres[id % sets] as Float32Array, 0.14),
  }))
  const { db, dataDir } = await startCliNode(t)
  const dimension = components * repeats
  const repeat = (vector: Float32Array) => {
    const repeated = new Float32Array(dimension)
    for (let at = 0; at < dimension; at += components) repeated.set(vector, at)
    return repeated
  }
  const items = await db.tables.create('items', { dimension, metric: 'L2', schema: {} })
  const milvus = await connectMilvus(t, { address: await milvusAddress(dataDir) })
  const target = { collection_name: 'items', field_name: 'vector' }
  const params = { M: 16, efConstruction: 64 }
  await succeeded(milvus.releaseCollection(target))
  await succeeded(milvus.dropIndex(target))
  await succeeded(milvus.createIndex({ ...target, index_type: indexType, metric_type: 'L2', params }))
  await succeeded(milvus.loadCollectionSync(target))
  for (let from = 0; from < rows.length; from += BATCH_ROWS)
    await items.insert(
      rows.slice(from, from + BATCH_ROWS).map(({ id, vector }) => ({ id, vector: repeat(vector) })),
    )
  await waitFor('the graph', async () => {
    const [index] = (await succeeded(milvus.describeIndex({ collection_name: 'items' }))).index_descriptions
    return Number(index?.total_rows) === rows.length && Number(index?.pending_index_rows) === 0
  })
  const explain = () => items.explain({ search: repeat(random.pick(queries)), limit: LIMIT })
  const truths = queries.map((query) => {
    const distances = rows.map(({ vector }) => distance(query, vector))
    return { query, distances, farthest: new Float64Array(distances).sort()[LIMIT - 1] as number }
  })
  const assertRecall = async (options: { readonly ef?: number } = {}): Promise<void> => {
    let found = 0
    for (const { query, distances, farthest } of truths) {
      const hits = await items.search(repeat(query), { limit: LIMIT, fields: [], ...options })
      found += hits.filter(({ id }) => (distances[Number(id)] as number) <= farthest).length
    }
    assert(
      found >= 0.99 * QUERIES * LIMIT,
      `the recall is ${found / QUERIES / LIMIT} with ${JSON.stringify(options)}`,
    )
  }
  return { explain, assertRecall }
}

test('a default search of the graph finds the nearest of many sets of near-duplicates', async (t) => {
  // An index of the type HNSW has no one-bit codes.
  const { explain, assertRecall } = await loadSets(t, {
    sets: 1_100,
    components: 32,
    repeats: 32,
    indexType: 'HNSW',
  })
  await waitFor('a search of the graph', async () => (await explain()).access === 'index')
  await assertRecall()
})

test('a search among near-duplicates scans the one-bit codes, also with a low ef', async (t) => {
  const { explain, assertRecall } = await loadSets(t, {
    sets: 300,
    components: 384,
    repeats: 1,
    indexType: 'AUTOINDEX',
  })
  await waitFor('a one-bit scan', async () => 'rowsRescored' in (await explain()))
  await assertRecall()
  await assertRecall({ ef: 10 })
})
