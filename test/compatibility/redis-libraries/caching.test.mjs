/** rueidis and node-redis with client-side caching, on real nodes. Run setup.sh first. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Cluster } from 'ioredis'
import { createClient } from 'redis'
import { slotOf } from '../../../src/state/keys/slot.ts'
import { startCluster } from '../../faults/nemesis/real-cluster.ts'
import { startNodes } from '../differential/node-endpoint.ts'
import { repeat, startClient, until } from './client-process.ts'

const TIMEOUT = { timeout: 300_000 }
const KEYS = Array.from({ length: 16 }, (_, at) => `key${at}`)
const addressOf = ({ host, port }) => `${host}:${port}`

/** A reader resolves with the value, followed by " cached" if it came from the cache, or with "error …". */
async function nodeRedisReader(t, endpoint) {
  const socket = { ...endpoint, reconnectStrategy: () => 50 }
  const client = createClient({
    socket,
    RESP: 3,
    clientSideCache: { ttl: 0, maxEntries: 0 },
    disableOfflineQueue: true,
  })
  await client.on('error', () => {}).connect()
  t.after(() => client.destroy())
  const hits = () => client.clientSideCache.stats().hitCount
  return (key) => {
    const before = hits()
    return client.get(key).then(
      (value) => (hits() > before ? `${value} cached` : value),
      (error) => `error ${error}`,
    )
  }
}

function rueidisReader(t, endpoints) {
  const { ask } = startClient(t, 'go-clients', ['rueidis', '', ...endpoints.map(addressOf)])
  return (key) => ask(`get ${key}`)
}

async function moveSlots(admin, round) {
  const placement = async (...words) => JSON.parse(await admin.call('HOLDFAST.PLACEMENT', ...words))
  for (const key of KEYS.slice(2 * round, 2 * round + 2)) {
    const slot = slotOf(key)
    await placement('MOVE', slot, slot, slot < 8_192 ? 2 : 1)
    await until(
      () => 'a slot move',
      async () => (await placement('SHOW')).moves.length === 0,
    )
  }
}

/** Runs the fault while the keys are written and read. Afterwards every cache must serve the current values. */
async function checkRound(t, admin, readers, label, fault) {
  let [writes, reads] = [0, 0]
  const stops = [
    repeat(t, 5, async () => {
      if (await admin.incr(KEYS[writes % KEYS.length]).catch(() => null)) writes += 1
    }),
    ...Object.values(readers).map((read) => repeat(t, 2, () => read(KEYS[reads++ % KEYS.length]))),
  ]
  const moreWrites = (goal = writes + 2 * KEYS.length) =>
    until(
      () => 'writes',
      () => writes >= goal,
    )
  await moreWrites()
  await fault(moreWrites)
  for (const stop of stops) await stop()
  for (const key of KEYS) {
    const current = await admin.get(key)
    for (const [name, read] of Object.entries(readers)) {
      let seen = ''
      await until(
        () => `${name} to cache ${key} = ${current} after ${label}; it has ${seen}`,
        async () => {
          seen = await read(key)
          if (seen === current) seen = await read(key)
          return seen === `${current} cached`
        },
      )
    }
  }
  t.diagnostic(`${label}: ${writes} writes, ${reads} reads, no stale value`)
}

test(
  'after node kills and slot moves, no client cache serves a stale value once writes stop',
  TIMEOUT,
  async (t) => {
    const cluster = await startCluster({ nodes: 3, flags: ['--groups=2'] })
    const admin = new Cluster([...cluster.endpoints], { maxRedirections: 100 }).on('error', () => {})
    t.after(() => {
      admin.disconnect()
      return cluster.destroy()
    })
    for (const key of KEYS) await admin.set(key, 0)
    const readers = { rueidis: rueidisReader(t, cluster.endpoints) }
    for (const node of cluster.nodes)
      readers[`node-redis on ${node.id}`] = await nodeRedisReader(t, node.redis)
    for (const [round, node] of cluster.nodes.entries()) {
      await checkRound(t, admin, readers, `slot moves ${round + 1}`, async (moreWrites) => {
        await moveSlots(admin, round)
        await moreWrites()
      })
      await checkRound(t, admin, readers, `killing ${node.id}`, async (moreWrites) => {
        await node.kill()
        await moreWrites()
        await node.start()
        await cluster.untilSettled()
      })
    }
  },
)

test('rueidis treats a standalone node as one server', TIMEOUT, async (t) => {
  const nodes = await startNodes(1, ['--redis-mode', 'standalone'])
  t.after(() => nodes.stop())
  const { ask } = startClient(t, 'go-clients', ['rueidis', '', addressOf(nodes.endpoints[0])])
  for (const line of ['set a 1', 'set b 2']) assert.equal(await ask(line), 'OK')
  assert.equal(await ask('mget a b'), '1 2')
})
