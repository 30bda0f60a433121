/**
 * A key and vector load whose writes are not idempotent: INCR, transactions and autoID inserts. Every reply is
 * checked, so a write that is lost or applied twice fails the load.
 */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { DataType, type MilvusClient } from '@zilliz/milvus2-sdk-node'
import type { Redis } from 'ioredis'
import { succeeded } from '../../integration/milvus-client.ts'

export type Vectors = Pick<MilvusClient, 'createCollection' | 'insert' | 'search' | 'query'>
export type Step = (count: number) => Promise<void>

export type Load = {
  /** Resolves when every worker has completed `steps` more steps; rejects if one has failed. */
  advance(steps: number): Promise<void>
  /** Returns the number of steps that each worker completed. */
  stop(): Promise<readonly number[]>
}

const PAUSE_MS = 10

/** Each worker repeats its step with the counts 1, 2, 3 and so on. */
export function startLoad(workers: readonly Step[]): Load {
  const counts = workers.map(() => 0)
  let isStopped = false
  const running = Promise.all(
    workers.map(async (step, index) => {
      for (let count = 1; !isStopped; count++) {
        await step(count)
        counts[index] = count
        await sleep(PAUSE_MS)
      }
    }),
  ).finally(() => {
    isStopped = true
  })
  // advance() and stop() report the failure.
  running.catch(() => undefined)
  return {
    advance: async (steps) => {
      const goals = counts.map((count) => count + steps)
      while (counts.some((count, index) => count < (goals[index] as number)))
        await Promise.race([running, sleep(PAUSE_MS)])
    },
    stop: async () => {
      isStopped = true
      await running
      return counts
    },
  }
}

export function counterSteps(redis: Redis, prefix: string): Step[] {
  const [single, left, right] = [`${prefix}:n`, `{${prefix}}:left`, `{${prefix}}:right`]
  return [
    async (count) => {
      assert.equal(await redis.incr(single), count)
      assert.equal(await redis.get(single), String(count))
    },
    async (count) => {
      const replies = await redis.multi().incr(left).decr(right).exec()
      assert.deepEqual(replies?.flat(), [null, count, null, -count])
    },
  ]
}

export async function createNumbers(milvus: Vectors, collection_name: string): Promise<void> {
  const fields = [
    { name: 'id', data_type: DataType.Int64, is_primary_key: true, autoID: true },
    { name: 'vector', data_type: DataType.FloatVector, dim: 2 },
    { name: 'number', data_type: DataType.Int64 },
  ]
  const index_params = [{ field_name: 'vector', index_type: 'FLAT', metric_type: 'L2' }]
  await succeeded(
    milvus.createCollection({ collection_name, fields, index_params, consistency_level: 'Strong' }),
  )
}

/** Inserts row `count` into an autoID collection, then searches for it. */
export function vectorStep(milvus: Vectors, collection_name: string, extra: () => object = () => ({})): Step {
  return async (count) => {
    await succeeded(
      milvus.insert({ collection_name, data: [{ vector: [count, 1], number: count }], ...extra() }),
    )
    const search = { collection_name, data: [count, 1], limit: 1, output_fields: ['number'] }
    const { results } = await succeeded(milvus.search(search))
    assert.equal(Number(results[0]?.['number']), count)
  }
}

export async function assertEachRowOnce(
  milvus: Vectors,
  collection_name: string,
  rows: number,
): Promise<void> {
  const { data } = await succeeded(
    milvus.query({ collection_name, filter: 'number > 0', output_fields: ['number'] }),
  )
  assert.deepEqual(
    data.map((row) => Number(row['number'])).toSorted((left, right) => left - right),
    Array.from({ length: rows }, (_, index) => index + 1),
  )
}
