/** Runaway scripts on three real nodes: each gets an error, changes nothing, and causes no election or divergence. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Redis } from 'ioredis'
import { DEFAULT_GROUP_OPTIONS } from '../../../src/replica/common/group-options.ts'
import { DATA_GROUP, type RealCluster, startCluster } from '../nemesis/real-cluster.ts'

const WRITE = "redis.call('set', 'balance', 'spoiled') "
const RUNAWAYS: readonly (readonly [source: string, error: RegExp])[] = [
  ['while true do pcall(function() while true do end end) end', /killed after 5 seconds/],
  ["while true do redis.call('incr', 'counter') end", /ERR/],
  ["local s = 'x' while true do s = s .. s end", /not enough memory/],
  ['local reply = {} reply[1] = reply return reply', /nested deeper than 24 levels/],
]

/** Each node's view of the data group's term and leader. */
async function leadership(cluster: RealCluster): Promise<string[]> {
  const statuses = await Promise.all(cluster.nodes.map((node) => cluster.status(node)))
  return statuses.map((status) => {
    const group = status?.groups.find(({ gid }) => gid === DATA_GROUP) ?? assert.fail('a node did not answer')
    return `${group.term} ${group.leader}`
  })
}

test('runaway scripts fail without effects, elections or divergence', { timeout: 180_000 }, async (t) => {
  // Disable balancing, because a leadership transfer would also raise the term.
  const cluster = await startCluster({ nodes: 3, flags: ['--balancing=off'] })
  const clients: Redis[] = []
  t.after(async () => {
    for (const client of clients) client.disconnect()
    await cluster.destroy()
  })
  const leader = await cluster.leader()
  for (const node of cluster.nodes) if (node !== leader) clients.push(new Redis(node.redis))
  const [sender, reader] = clients as [Redis, Redis]
  await sender.eval("redis.call('set', 'balance', 100)", 0)
  const before = await leadership(cluster)

  for (const [source, expected] of RUNAWAYS) {
    const failure = sender.eval(WRITE + source, 0).then(
      () => 'it succeeded',
      (error: Error) => error.message,
    )
    let message: string | undefined
    do {
      assert.equal(await reader.get('balance'), '100')
      message = await Promise.race([failure, sleep(50, undefined)])
    } while (message === undefined)
    assert.match(message, expected)
    assert.match(message, /nothing was changed/)
  }

  const random = await sender.eval(
    "redis.call('set', 'random', tostring({}) .. math.random()) return redis.call('get', 'random')",
    0,
  )
  // Wait long enough for the replicas to compare their state hashes.
  await sleep(1.5 * DEFAULT_GROUP_OPTIONS.checkIntervalMs)
  assert.deepEqual(await leadership(cluster), before)
  assert.doesNotMatch(cluster.logs(), /diverge|states differ/)
  for (const node of cluster.nodes) {
    const local = new Redis(node.redis)
    clients.push(local)
    await local.readonly()
    assert.deepEqual(await local.mget('balance', 'counter', 'random'), ['100', null, random])
  }
})
