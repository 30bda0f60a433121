/** Key, script and vector writes through one node, across its restarts, with a record of every acknowledgement. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { ConsistencyLevelEnum, DataType, MilvusClient } from '@zilliz/milvus2-sdk-node'
import { Redis } from 'ioredis'
import { succeeded } from '../../integration/milvus-client.ts'
import { type UpgradeNode, until } from './upgrade-cluster.ts'

const COLLECTION = 'rows'
const consistency_level = ConsistencyLevelEnum.Strong
/** Acknowledged writes of each kind, per node and upgrade step. */
const WRITES_PER_STEP = 20
const RETRY_MS = 50
const PAUSE_MS = 5
const QUERY_ROWS = 1_000
/** Writes one id to each aggregate type. The padding makes the trees split into pages early. */
const ADD_TO_AGGREGATES = `local member = ARGV[1] .. string.rep(' ', 200)
  redis.call('rpush', KEYS[1], member) redis.call('sadd', KEYS[2], member) redis.call('zadd', KEYS[3], ARGV[1] % 7, member)
  redis.call('xadd', KEYS[4], '*', 'id', member) redis.call('hset', KEYS[5], member, 1)`
const AGGREGATES = ['list', 'set', 'zset', 'stream', 'hash'].map((type) => `{aggregates}${type}`)

let lastId = 0

export async function createCollection(milvus: MilvusClient, collection_name = COLLECTION): Promise<void> {
  const fields = [
    { name: 'id', data_type: DataType.Int64, is_primary_key: true },
    { name: 'vector', data_type: DataType.FloatVector, dim: 2 },
  ]
  await succeeded(milvus.createCollection({ collection_name, fields, shards_num: 2 }))
  await succeeded(
    milvus.createIndex({ collection_name, field_name: 'vector', index_type: 'FLAT', metric_type: 'L2' }),
  )
  await succeeded(milvus.loadCollectionAsync({ collection_name }))
}

/** Every script was applied to all aggregates or to none, and at most once. */
async function verifyAggregates(redis: Redis, acknowledged: readonly number[]): Promise<void> {
  const [list = '', set = '', zset = '', stream = '', hash = ''] = AGGREGATES
  const applied = await redis.lrange(list, 0, -1)
  const entries = await redis.xrange(stream, '-', '+')
  assert.deepEqual(
    entries.map(([, fields]) => fields[1]),
    applied,
  )
  for (const members of [
    await redis.smembers(set),
    await redis.zrange(zset, '0', '-1'),
    await redis.hkeys(hash),
  ])
    assert.deepEqual(members.toSorted(), applied.toSorted())
  const ids = new Set(applied.map(Number))
  assert.deepEqual(
    acknowledged.filter((id) => !ids.has(id)),
    [],
  )
}

export class UpgradeLoad {
  readonly keys: number[] = []
  readonly rows: number[] = []
  readonly scripts: number[] = []
  /** Writes that were refused, or whose outcome is unknown. Expected while the node restarts. */
  failures = 0
  /** The duration of the slowest acknowledged write. */
  longestWriteMs = 0
  #lastError: unknown = null
  readonly #done: Promise<unknown>
  #isStopped = false

  constructor({ ports }: UpgradeNode) {
    const redis = new Redis({
      host: '127.0.0.1',
      port: ports.redis,
      maxRetriesPerRequest: 0,
      retryStrategy: () => RETRY_MS,
    })
    redis.on('error', (error) => {
      this.#lastError = error
    })
    const channelOptions = {
      'grpc.initial_reconnect_backoff_ms': RETRY_MS,
      'grpc.max_reconnect_backoff_ms': RETRY_MS,
    }
    const milvus = new MilvusClient({
      address: `127.0.0.1:${ports.milvus}`,
      logLevel: 'error',
      maxRetries: 0,
      channelOptions,
    })
    this.#done = Promise.all([
      Promise.all([
        // Use APPEND, so that a write that is applied twice is detected too.
        this.#write(this.keys, (id) => redis.append(`key:${id}`, `${id};`)),
        this.#write(this.scripts, (id) =>
          redis.eval(ADD_TO_AGGREGATES, AGGREGATES.length, ...AGGREGATES, id),
        ),
      ]).then(() => redis.disconnect()),
      this.#write(this.rows, (id) =>
        succeeded(milvus.insert({ collection_name: COLLECTION, data: [{ id, vector: [id, 1] }] })),
      ).then(() => milvus.closeConnection()),
    ])
  }

  async progress(): Promise<void> {
    const [keys, rows] = [this.keys.length + WRITES_PER_STEP, this.rows.length + WRITES_PER_STEP]
    await until('writes succeed', () => this.keys.length >= keys && this.rows.length >= rows).catch(
      (cause: unknown) => {
        throw new Error(`writes stalled; the last error was ${String(this.#lastError)}`, { cause })
      },
    )
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await this.#done
  }

  /** Reads back every acknowledged write. */
  async verify(redis: Redis, milvus: MilvusClient): Promise<void> {
    const collection_name = COLLECTION
    const values = await Promise.all(this.keys.map((id) => redis.get(`key:${id}`)))
    assert.deepEqual(
      values,
      this.keys.map((id) => `${id};`),
    )
    if (this.scripts.length > 0) await verifyAggregates(redis, this.scripts)
    for (let from = 0; from < this.rows.length; from += QUERY_ROWS) {
      const ids = this.rows.slice(from, from + QUERY_ROWS)
      const query = {
        collection_name,
        consistency_level,
        filter: `id in [${ids.join()}]`,
        output_fields: ['id', 'vector'],
      }
      const { data } = await succeeded(milvus.query(query))
      assert.deepEqual(
        new Map(data.map(({ id, vector }) => [Number(id), vector])),
        new Map(ids.map((id) => [id, [id, 1]])),
      )
    }
    const newest = this.rows.at(-1) as number
    const { results } = await succeeded(
      milvus.search({ collection_name, consistency_level, data: [newest, 1], limit: 1 }),
    )
    assert.deepEqual(
      results.map(({ id }) => Number(id)),
      [newest],
    )
  }

  async #write(acknowledged: number[], write: (id: number) => Promise<unknown>): Promise<void> {
    while (!this.#isStopped) {
      const id = ++lastId
      const startedMs = performance.now()
      try {
        await write(id)
        this.longestWriteMs = Math.max(this.longestWriteMs, performance.now() - startedMs)
        acknowledged.push(id)
        await sleep(PAUSE_MS)
      } catch (error) {
        this.failures += 1
        this.#lastError = error
        await sleep(RETRY_MS)
      }
    }
  }
}
