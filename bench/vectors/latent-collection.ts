/** A node with one collection of `LatentRows`. Every hit is checked against the row's true distance. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { globSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Client } from '@grpc/grpc-js'
import { DataType, MilvusClient } from '@zilliz/milvus2-sdk-node'
import { packLongs } from '../../src/milvus/packed.ts'
import { NodeProcess } from '../../test/faults/nemesis/node-process.ts'
import { milvusAddress, succeeded } from '../../test/integration/milvus-client.ts'
import { LIMIT } from './data-set.ts'
import type { LatentRows } from './latent-rows.ts'
import { connectPlainly, encode, send } from './stores/milvus-messages.ts'

export const ITEMS = { collection_name: 'items' } as const
const ANY_PORTS = ['redis', 'http', 'peer', 'milvus'].map((name) => `--${name}-port=0`)
const BATCH_ROWS = 1_000
const POLL_MS = 500
const PROGRESS_MS = 10_000
const TIMEOUT_MS = 600_000
/** Rounding to 32-bit floats changes a distance by less than this share. */
const SCORE_TOLERANCE = 1e-4

export type Hit = { readonly id: number; readonly score: number }
type Running = { readonly node: NodeProcess; readonly client: MilvusClient; readonly sender: Client }

export class LatentCollection {
  readonly #rows: LatentRows
  readonly #directory = mkdtempSync(join(tmpdir(), 'holdfast-latent-'))
  #running: Running | null = null

  constructor(rows: LatentRows) {
    this.#rows = rows
    process.once('exit', () => rmSync(this.#directory, { recursive: true, force: true, maxRetries: 3 }))
  }

  get node(): NodeProcess {
    return this.#started.node
  }

  get client(): MilvusClient {
    return this.#started.client
  }

  /** The paths of the node's index files or spill files. */
  files(extension: 'index' | 'vectors'): string[] {
    return globSync(join(this.#directory, 'indexes', `*.${extension}`))
  }

  async start(launcher: readonly string[] = []): Promise<void> {
    const node = new NodeProcess({
      id: 'n1',
      directory: this.#directory,
      flags: ANY_PORTS,
      environment: {},
      launcher,
    })
    await node.start()
    const address = await milvusAddress(this.#directory)
    this.#running = {
      node,
      client: new MilvusClient({ address, timeout: TIMEOUT_MS }),
      sender: connectPlainly(address),
    }
  }

  async stop(): Promise<void> {
    if (this.#running === null) return
    const { node, client, sender } = this.#running
    this.#running = null
    sender.close()
    await client.closeConnection()
    if (node.isRunning) await node.terminate()
  }

  /** Creates the collection, inserts the rows 0 to `count` - 1, and waits until they are indexed. */
  async fill(count: number, isOnDisk: boolean): Promise<void> {
    const fields = [
      { name: 'id', data_type: DataType.Int64, is_primary_key: true },
      { name: 'vector', data_type: DataType.FloatVector, dim: this.#rows.dimension },
    ]
    const properties = { 'mmap.enabled': isOnDisk }
    await succeeded(
      this.client.createCollection({ ...ITEMS, fields, properties, consistency_level: 'Strong' }),
    )
    await succeeded(
      this.client.createIndex({ ...ITEMS, field_name: 'vector', index_type: 'HNSW', metric_type: 'L2' }),
    )
    await succeeded(this.client.loadCollectionSync(ITEMS))
    let inserted = 0
    let unindexed = count
    const progress = setInterval(
      () => console.error(`${inserted} rows inserted, ${count - unindexed} indexed`),
      PROGRESS_MS,
    )
    try {
      for (; inserted < count; inserted += BATCH_ROWS)
        await this.write(
          Array.from({ length: Math.min(BATCH_ROWS, count - inserted) }, (_, at) => inserted + at),
        )
      while ((unindexed = await this.unindexedRows()) > 0) await sleep(POLL_MS)
    } finally {
      clearInterval(progress)
    }
  }

  /** Inserts the rows with new vectors, replacing those that exist. */
  async write(ids: readonly number[]): Promise<void> {
    const vectors = {
      dim: this.#rows.dimension,
      float_vector: { data: Buffer.from(this.#rows.draw(ids).buffer) },
    }
    const fields_data = [
      {
        type: DataType.Int64,
        field_name: 'id',
        scalars: { long_data: { data: packLongs(BigInt64Array.from(ids, BigInt)) } },
      },
      { type: DataType.FloatVector, field_name: 'vector', vectors },
    ]
    const { status } = await send<{ readonly status: { readonly code: number; readonly reason: string } }>(
      this.#started.sender,
      'Insert',
      encode('Insert', { ...ITEMS, num_rows: ids.length, fields_data }),
    )
    assert.equal(status.code, 0, status.reason)
  }

  async delete(ids: readonly number[]): Promise<void> {
    this.#rows.delete(ids)
    await succeeded(this.client.delete({ ...ITEMS, ids: [...ids] }))
  }

  async unindexedRows(): Promise<number> {
    const [index] = (await succeeded(this.client.describeIndex(ITEMS))).index_descriptions
    return Number(index?.pending_index_rows)
  }

  async untilLoaded(): Promise<void> {
    while (Number((await succeeded(this.client.getLoadingProgress(ITEMS))).progress) < 100)
      await sleep(POLL_MS / 10)
  }

  /** Null if the node answered with an error. Throws if a hit is a deleted row or has a wrong score. */
  async trySearch(point: Float32Array): Promise<Hit[] | null> {
    const data = Array.from(this.#rows.embed(point))
    const { status, results } = await this.client.search({
      ...ITEMS,
      data,
      limit: LIMIT,
      output_fields: ['id'],
    })
    if (Number(status.code) !== 0) {
      console.error(`a search failed: ${status.reason}`)
      return null
    }
    const hits = results.map(({ id, score }) => ({ id: Number(id), score }))
    for (const { id, score } of hits) {
      const distance = this.#rows.distance(point, id)
      assert(
        Math.abs(score / distance - 1) <= SCORE_TOLERANCE,
        `row ${id} scored ${score} instead of ${distance}`,
      )
    }
    return hits
  }

  async search(point: Float32Array): Promise<Hit[]> {
    return (await this.trySearch(point)) ?? assert.fail('the search failed')
  }

  /** The share of the true nearest rows that `hits` contains. */
  recallOf(point: Float32Array, hits: readonly Hit[]): number {
    const truth = this.#rows.nearest(point, LIMIT)
    return hits.filter(({ id }) => truth.includes(id)).length / LIMIT
  }

  get #started(): Running {
    return this.#running ?? assert.fail('the node is not running')
  }
}
