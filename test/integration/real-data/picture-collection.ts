/** Fashion-MNIST as a collection: creates, loads and indexes it through the Milvus SDK, and measures recall. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { DataType, type MilvusClient } from '@zilliz/milvus2-sdk-node'
import { succeeded } from '../milvus-client.ts'
import { DIMENSION, farthestOfNearest, picture, readPictures } from './fashion-mnist.ts'

export const ROWS = 60_000
const BATCH_ROWS = 1_000
const QUERIES = 100
const LIMIT = 10
const INDEX_TIMEOUT_MS = 600_000
const RECALL_MIN = 0.95

export type IndexType = 'HNSW' | 'AUTOINDEX'
export type Report = (line: string) => void

export class PictureCollection {
  readonly #pictures = readPictures()
  readonly #bounds = farthestOfNearest(this.#pictures, QUERIES, LIMIT)

  async create(client: MilvusClient, name: string, type: IndexType): Promise<void> {
    await succeeded(
      client.createCollection({
        collection_name: name,
        fields: [
          { name: 'id', data_type: DataType.Int64, is_primary_key: true },
          { name: 'picture', data_type: DataType.FloatVector, dim: DIMENSION },
        ],
      }),
    )
    await succeeded(
      client.createIndex({
        collection_name: name,
        field_name: 'picture',
        index_type: type,
        metric_type: 'L2',
        params: type === 'HNSW' ? { M: 32, efConstruction: 200 } : {},
      }),
    )
    await succeeded(client.loadCollectionSync({ collection_name: name }))
  }

  /** `onBatch` receives the number of rows stored so far. */
  async fill(
    client: MilvusClient,
    name: string,
    onBatch: (rows: number) => Promise<void> = async () => {},
  ): Promise<void> {
    for (let from = 0; from < ROWS; from += BATCH_ROWS) {
      const data = Array.from({ length: BATCH_ROWS }, (_, at) => ({
        id: from + at,
        picture: [...picture(this.#pictures.stored, from + at)],
      }))
      const { insert_cnt: count } = await succeeded(client.insert({ collection_name: name, data }))
      assert.equal(Number(count), BATCH_ROWS)
      await onBatch(from + BATCH_ROWS)
    }
  }

  async untilIndexed(client: MilvusClient, name: string): Promise<void> {
    const untilMs = performance.now() + INDEX_TIMEOUT_MS
    while (performance.now() < untilMs) {
      const { index_descriptions: indexes } = await client.describeIndex({ collection_name: name })
      if (Number(indexes[0]?.total_rows) === ROWS && Number(indexes[0]?.pending_index_rows) === 0) return
      await sleep(200)
    }
    assert.fail('timed out waiting for the index')
  }

  async check(client: MilvusClient, name: string, report: Report): Promise<void> {
    let found = 0
    const startedAtMs = performance.now()
    for (let at = 0; at < QUERIES; at++) {
      const { results } = await succeeded(
        client.search({
          collection_name: name,
          data: [...picture(this.#pictures.queries, at)],
          limit: LIMIT,
          output_fields: ['id'],
        }),
      )
      found += results.filter(({ score }) => score <= (this.#bounds[at] as number)).length
    }
    const recall = found / (QUERIES * LIMIT)
    const tookMs = (performance.now() - startedAtMs) / QUERIES
    report(`${name}: recall@${LIMIT} ${recall.toFixed(4)}, ${tookMs.toFixed(2)} ms per search at the client`)
    assert(recall >= RECALL_MIN, `recall ${recall}`)
  }
}
