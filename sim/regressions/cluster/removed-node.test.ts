/**
 * A node that was removed while it was down or partitioned learns of its removal when it returns, whatever
 * data it has lost.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimCluster, formCluster, type SimCluster } from '../../../sim/cluster/sim-cluster.ts'
import type { SimNode } from '../../../sim/cluster/sim-node.ts'
import { toStorageError } from '../../../src/base/errors/errors.ts'
import { CONTROL_GROUP } from '../../../src/base/ids.ts'
import { sendPlacement } from './operator.ts'

const TIMEOUT_MS = 30_000
const CALLS = 40

/** Changes the catalog until the control group's log has been compacted. */
async function cutControlLog(cluster: SimCluster, victim: SimNode): Promise<void> {
  const isTruncated = (): boolean =>
    (victim.replicas.find(({ group }) => group === CONTROL_GROUP)?.raft.status().firstIndex ?? 0) > 1
  for (let call = 0; call < CALLS && !isTruncated(); call++) {
    await sendPlacement(cluster, ['ADDGROUP'])
    await cluster.run(1_000)
  }
  assert(isTruncated())
}

async function remove(cluster: SimCluster, victim: SimNode): Promise<void> {
  await sendPlacement(cluster, ['REMOVENODE', victim.host])
  const others = cluster.nodes.filter((node) => node !== victim)
  const knows = (): boolean => others.every(({ running }) => running?.status().nodes.length === others.length)
  await cluster.runUntil('the node is removed', knows, TIMEOUT_MS)
}

for (const losesEngines of [false, true]) {
  test(`a node removed while down ${losesEngines ? 'that also lost its engines ' : ''}reports its removal`, async () => {
    const groupOptions = { logBytesMax: 2_000, logKeepBytes: 500 }
    const cluster = createSimCluster({ seed: 'removed', nodes: 4, node: { groupOptions } })
    await formCluster(cluster)
    const victim = cluster.nodes[3] as SimNode
    await cutControlLog(cluster, victim)
    victim.crash('reset', true)
    await remove(cluster, victim)
    if (losesEngines) victim.loseEngines()
    victim.start()
    const failure = (): unknown => victim.startFailure ?? victim.failure
    await cluster.runUntil('the node learns of its removal', () => failure() !== null, TIMEOUT_MS)
    assert.equal(toStorageError(failure()).name, 'joinRefused')
  })
}

test('a node that was removed while it was partitioned learns of its removal without a restart', async () => {
  const cluster = createSimCluster({ seed: 'cut off', nodes: 4 })
  await formCluster(cluster)
  const victim = cluster.nodes[3] as SimNode
  // Wait until the node has announced itself, because the reply to that would also reveal the removal.
  await cluster.run(1_000)
  for (const { host } of cluster.nodes.slice(0, 3)) {
    cluster.network.block(host, victim.host)
    cluster.network.block(victim.host, host)
  }
  // Wait until the connections time out, or the removal would be buffered in them and delivered later.
  await cluster.run(10_000)
  await remove(cluster, victim)
  await cluster.run(1_000)
  assert.equal(victim.failure, null)
  cluster.network.heal()
  await cluster.runUntil('the node learns of its removal', () => victim.failure !== null, TIMEOUT_MS)
  assert.equal(toStorageError(victim.failure).name, 'joinRefused')
})
