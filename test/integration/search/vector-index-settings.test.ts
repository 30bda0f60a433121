import assert from 'node:assert/strict'
import { globSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { MilvusClient } from '@zilliz/milvus2-sdk-node'
import { createSimRandom } from '../../../sim/world/random.ts'
import { open } from '../../../src/index.ts'
import { waitFor } from '../../compatibility/fixtures/wait-for.ts'
import { temporaryDirectory } from '../holdfast-process.ts'
import { succeeded } from '../milvus-client.ts'

const [ROWS, dimension] = [1_000, 1_024]

test("the library's and Milvus' M determine the links in the index file", async (t) => {
  const dataDir = await temporaryDirectory(t)
  /** A row takes a byte per component, 8 × M bytes of links, and less than 48 more. */
  const untilBuiltWith = (degree: number): Promise<void> =>
    waitFor(`an index with M ${degree}`, () =>
      globSync(join(dataDir, 'indexes', '*.index')).some((file) => {
        const rest = (statSync(file, { throwIfNoEntry: false })?.size ?? 0) / ROWS - dimension - 8 * degree
        return rest > 0 && rest < 48
      }),
    )
  const db = await open({ dataDir, listen: { milvus: 0 } })
  const { host, port } = db.endpoints.milvus ?? assert.fail()
  const client = new MilvusClient({ address: `${host}:${port}` })
  try {
    const create = (vectorIndex: object) => db.tables.create('items', { dimension, vectorIndex })
    await assert.rejects(create({ M: 129 }), /vectorIndex.M must be an integer from 2 to 128/)
    await assert.rejects(create({ m: 8 }), /vectorIndex has no option 'm'/)
    const items = await create({ M: 6, efConstruction: 20 })
    await create({ M: 6 })
    await assert.rejects(create({ efConstruction: 30 }), /exists with vectorIndex.efConstruction 20, not 30/)
    const random = createSimRandom(1)
    const vectors = Array.from({ length: ROWS }, () =>
      Float32Array.from({ length: dimension }, () => random.next() - 0.5),
    )
    await items.insert(vectors.map((vector, id) => ({ id, vector })))
    await untilBuiltWith(6)

    const target = { collection_name: 'items', field_name: 'vector' }
    await succeeded(client.releaseCollection(target))
    await succeeded(client.dropIndex(target))
    await succeeded(
      client.createIndex({
        ...target,
        index_type: 'HNSW',
        metric_type: 'COSINE',
        params: { M: 24, efConstruction: 30 },
      }),
    )
    await succeeded(client.loadCollectionSync(target))
    await untilBuiltWith(24)
    assert.equal((await items.search(vectors[7] ?? []))[0]?.id, 7)
  } finally {
    await client.closeConnection()
    await db.close()
  }
})
