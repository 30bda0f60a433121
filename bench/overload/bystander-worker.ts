/** An ordinary client beside the bulk one: one INCR at a time. It has its own thread so that its latency is the cluster's. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { parentPort, workerData } from 'node:worker_threads'
import { Redis } from 'ioredis'
import type { Endpoint } from '../../test/faults/nemesis/node-process.ts'

export type BystanderResult = { readonly latenciesMs: number[]; readonly errors: string[] }

const PAUSE_MS = 5

const port = parentPort ?? assert.fail('this module runs in a worker thread')
const result: BystanderResult = { latenciesMs: [], errors: [] }
const redis = new Redis({ ...(workerData as Endpoint), maxRetriesPerRequest: 0 })
redis.on('error', (error) => result.errors.push(error.message))
const stop = new AbortController()
port.once('message', () => stop.abort())
await redis.ping()
port.postMessage('ready')
while (!stop.signal.aborted) {
  const startedMs = performance.now()
  await redis.incr('bystander').catch((error: Error) => result.errors.push(error.message))
  result.latenciesMs.push(performance.now() - startedMs)
  await sleep(PAUSE_MS)
}
redis.disconnect()
port.postMessage(result)
