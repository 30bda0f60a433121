/** Unmodified Sentinel clients on three real nodes with a password, while each node is killed in turn. Run setup.sh first. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Redis } from 'ioredis'
import { createSentinel } from 'redis'
import { startCluster } from '../../faults/nemesis/real-cluster.ts'
import { PASSWORD as password, startTlsNode } from '../../integration/tls-node.ts'
import { CA } from '../../support/certificates/client-tls.ts'
import { until } from './client-process.ts'
import { makeMaster, SENTINEL_CLIENTS, startLoads } from './failover-clients.mjs'

const TIMEOUT = { timeout: 300_000 }
const OUTAGE = { ...TIMEOUT, skip: process.env.CELERY_OUTAGE !== '1' && 'set CELERY_OUTAGE=1' }
const name = 'mymaster'

test(
  'work continues and no acknowledged job is lost while each node is killed as the master',
  TIMEOUT,
  async (t) => {
    const cluster = await startCluster({ nodes: 3, flags: [`--password=${password}`] })
    try {
      await t.test('all clients', async (inner) => {
        const loads = await startLoads(inner, cluster, SENTINEL_CLIENTS)
        const untilProgress = () => Promise.all(loads.map((load) => load.untilProgress()))
        for (const node of cluster.nodes) {
          await makeMaster(cluster, node)
          await untilProgress()
          for (const { client } of loads) await client.hold?.()
          await node.kill()
          for (const { client } of loads) client.release?.()
          await untilProgress()
          await node.start()
          await cluster.untilSettled()
        }
        await Promise.all(loads.map((load) => load.verify()))
      })
    } finally {
      await cluster.destroy()
    }
  },
)

test('a Celery worker survives an outage that outlasts the request timeout', OUTAGE, async (t) => {
  const cluster = await startCluster({ nodes: 3, flags: [`--password=${password}`, '--request-timeout=2s'] })
  try {
    await t.test('one worker', async (inner) => {
      const [{ client, untilProgress }] = await startLoads(inner, cluster, {
        Celery: SENTINEL_CLIENTS.Celery,
      })
      await untilProgress()
      const leader = await cluster.leader()
      const followers = cluster.nodes.filter((node) => node !== leader)
      await client.hold()
      await Promise.all(followers.map((node) => node.kill()))
      client.release()
      await until(client.log, () => /Connection to broker lost|Unrecoverable error/.test(client.log()))
      assert.doesNotMatch(client.log(), /Unrecoverable error/)
      await Promise.all(followers.map((node) => node.start()))
      await untilProgress()
    })
  } finally {
    await cluster.destroy()
  }
})

test('ioredis and node-redis discover a node over TLS', TIMEOUT, async (t) => {
  const sentinels = [{ host: '127.0.0.1', port: (await startTlsNode(t)).redis }]
  const first = new Redis({
    name,
    sentinels,
    password,
    sentinelPassword: password,
    tls: { ca: CA },
    sentinelTLS: { ca: CA },
    enableTLSForSentinelMode: true,
    sentinelRetryStrategy: null,
  })
  await first.set('key', 'value').finally(() => first.disconnect())
  const options = { password, socket: { tls: true, ca: CA } }
  const second = createSentinel({
    name,
    sentinelRootNodes: sentinels,
    nodeClientOptions: options,
    sentinelClientOptions: options,
  })
  await second.connect()
  const value = await second.get('key')
  await second.close()
  assert.equal(value, 'value')
})
