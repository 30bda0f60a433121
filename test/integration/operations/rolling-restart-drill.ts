/**
 * Three real nodes under load are restarted in turn and then wiped in turn, each as soon as the previous one answers
 * `/readyz` with 200. No call of `holdfast/client` may fail, and no acknowledged write may be missing.
 *
 *   node test/integration/operations/rolling-restart-drill.ts [--megabytes 500]
 */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { rm } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import type { Redis } from 'ioredis'
import { connectMilvus, connectRedis } from '../../../src/client/index.ts'
import { numberOption } from '../../../tools/number-option.ts'
import {
  assertEachRowOnce,
  counterSteps,
  createNumbers,
  type Load,
  type Step,
  startLoad,
  vectorStep,
} from '../../faults/failover/counting-load.ts'
import type { NodeProcess } from '../../faults/nemesis/node-process.ts'
import { type RealCluster, startCluster } from '../../faults/nemesis/real-cluster.ts'
import { milvusAddress } from '../milvus-client.ts'

const VALUE_BYTES = 10_000
const BATCH_KEYS = 100
const WRITERS = 4
const POLL_MS = 20
/** A generous timeout that only a hung run reaches. */
const READY_TIMEOUT_MS = 900_000

/** Incompressible, and different for each key. */
function valueOf(key: string): Buffer {
  return createHash('shake128', { outputLength: VALUE_BYTES }).update(key).digest()
}

async function forEachKey(
  prefix: string,
  count: number,
  run: (key: string) => Promise<unknown>,
): Promise<void> {
  for (let first = 1; first <= count; first += BATCH_KEYS) {
    const length = Math.min(BATCH_KEYS, count - first + 1)
    await Promise.all(Array.from({ length }, (_, offset) => run(`${prefix}:${first + offset}`)))
  }
}

async function assertStored(redis: Redis, key: string): Promise<void> {
  assert((await redis.getBuffer(key))?.equals(valueOf(key)), `${key} is missing or wrong`)
}

async function untilReady(node: NodeProcess): Promise<void> {
  const endMs = performance.now() + READY_TIMEOUT_MS
  for (;;) {
    const response = await fetch(`http://${node.http.host}:${node.http.port}/readyz`, {
      headers: { connection: 'close' },
    })
    const reasons = await response.text()
    if (response.ok) return
    assert(performance.now() < endMs, `${node.id} is not ready: ${reasons}`)
    await sleep(POLL_MS)
  }
}

async function restartInTurn({ nodes }: RealCluster, load: Load, wipes: boolean): Promise<void> {
  for (const node of nodes) {
    if (wipes) {
      await node.kill()
      await rm(node.directory, { recursive: true })
    } else assert.equal((await node.terminate()).code, 0)
    // The two other nodes must serve alone.
    await load.advance(20)
    const startMs = performance.now()
    const peers = nodes.filter((other) => other !== node).map(({ peer }) => `${peer.host}:${peer.port}`)
    await node.start(wipes ? [`--join=${peers.join(',')}`] : [])
    await untilReady(node)
    const seconds = ((performance.now() - startMs) / 1_000).toFixed(1)
    console.log(`${node.id} was ${wipes ? 'wiped' : 'restarted'}, and ready ${seconds} s after its start`)
  }
}

async function drill(cluster: RealCluster, megabytes: number): Promise<void> {
  const { nodes } = cluster
  const redis = await connectRedis({ hosts: nodes.map((node) => `${node.redis.host}:${node.redis.port}`) })
  const milvus = await connectMilvus({
    hosts: await Promise.all(nodes.map((node) => milvusAddress(node.directory))),
  })
  const keys = Math.ceil((megabytes * 1_000_000) / VALUE_BYTES)
  await forEachKey('stored', keys, (key) => redis.set(key, valueOf(key)))
  await createNumbers(milvus, 'numbers')
  for (const node of nodes) await untilReady(node)
  console.log(`stored ${megabytes} MB in ${keys} keys`)

  const writers = Array.from(
    { length: WRITERS },
    (_, writer): Step =>
      async (count) => {
        await redis.set(`writer${writer}:${count}`, valueOf(`writer${writer}:${count}`))
        await assertStored(redis, `stored:${1 + ((count * 7_919 + writer) % keys)}`)
      },
  )
  const load = startLoad([vectorStep(milvus, 'numbers'), ...writers, ...counterSteps(redis, 'counter')])
  await restartInTurn(cluster, load, false)
  await restartInTurn(cluster, load, true)
  await load.advance(20)
  const counts = await load.stop()

  await assertEachRowOnce(milvus, 'numbers', counts[0] as number)
  await forEachKey('stored', keys, (key) => assertStored(redis, key))
  for (const writer of writers.keys())
    await forEachKey(`writer${writer}`, counts[1 + writer] as number, (key) => assertStored(redis, key))
  const steps = counts.reduce((sum, count) => sum + count, 0)
  console.log(`${steps} steps under load: no call failed, and no acknowledged write is missing`)
  redis.disconnect()
  await milvus.closeConnection()
}

const { values } = parseArgs({ options: { megabytes: { type: 'string', default: '500' } } })
const megabytes = numberOption('--megabytes', values.megabytes)
const cluster = await startCluster({ nodes: 3, fixedMilvusPorts: true })
try {
  await drill(cluster, megabytes)
} catch (error) {
  console.error(cluster.logs())
  throw error
} finally {
  await cluster.destroy()
}
