import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { RedisClient } from '../cluster/redis-client.ts'
import { startScenario } from '../cluster/scenario.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import { KEYS_PER_GROUP, taggedName } from '../workloads/keys/key-client.ts'
import { KeyHistory } from '../workloads/keys/key-history.ts'
import { expectAllKeysServed, expectAnyKeyServed } from './service.ts'

const SYNC_MS = 200
/** A batch of scripts ends at 1 MiB of writes and replies, so each call of this one takes a round of its own. */
const SCRIPT = "return string.rep('x', 2^20 + 1)"
const SCRIPT_CLIENTS = 4
const DEADLINE_MS = 10_000

async function runScripts(client: RedisClient): Promise<void> {
  while (client.isConnected) assert.equal((await client.call('EVAL', SCRIPT, '0')).kind, 'bulk')
}

/** Starts a node with slow syncs, on which every write waits behind several batches of scripts. */
async function begin() {
  let isSlow = false
  const scenario = await startScenario({
    seed: 1,
    nodes: 1,
    diskLatencyMs: (_random, operation) => (isSlow && operation === 'datasync' ? SYNC_MS : 0.1),
  })
  const { cluster } = scenario
  const node = cluster.nodes[0] as SimNode
  const clients: RedisClient[] = []
  while (clients.length < SCRIPT_CLIENTS) clients.push(await scenario.client(node))
  isSlow = true
  for (const client of clients) void runScripts(client)
  await cluster.run(1_000)
  const histories = [new KeyHistory(KEYS_PER_GROUP, () => cluster.scheduler.nowMs)]
  const keys = { histories, keyName: taggedName, syncLatencyMs: [SYNC_MS] }
  return { scenario, cluster, node, keys }
}

test('a node with slow syncs counts as serving while its writes wait behind batches of scripts', async () => {
  const { scenario, cluster, node, keys } = await begin()
  await scenario.settle('the node serves', expectAllKeysServed(cluster, [node], keys, 'test'), DEADLINE_MS)
})

test('the same wait fails the check if no slow sync explains it', async () => {
  const { scenario, cluster, node, keys } = await begin()
  const served = expectAnyKeyServed(cluster, [node], { ...keys, syncLatencyMs: [] }, 'test')
  await assert.rejects(scenario.settle('the node serves', served, DEADLINE_MS), /timed out/)
})
