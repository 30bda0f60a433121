/**
 * Tests the loss of a WAL segment that held a node's only records of a group, so that no other file shows that the group
 * existed.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimCluster, formCluster, type SimCluster } from '../../../sim/cluster/sim-cluster.ts'
import type { SimNode } from '../../../sim/cluster/sim-node.ts'
import { lastUsedSegment } from '../../../sim/log/segment-files.ts'
import { sendPlacement } from './operator.ts'

const TIMEOUT_MS = 30_000

/** Whether the new replica starts in repair, and so consults its peers before it votes. */
async function startsInRepair(cluster: SimCluster, node: SimNode, group: number): Promise<boolean> {
  const replica = () => node.replicas.find((one) => one.group === group)
  await cluster.runUntil(`a replica of group ${group}`, () => replica() !== undefined, TIMEOUT_MS)
  const isInRepair = replica()?.raft.isRepairing === true
  await cluster.run(2_000)
  assert.equal(replica()?.raft.isRepairing, false)
  return isInRepair
}

test('a group lost from the WAL starts in repair, even after restarts; newer groups do not (seed 602846)', async () => {
  const cluster = createSimCluster({ seed: 'lost group', nodes: 3 })
  await formCluster(cluster)
  const victim = cluster.nodes[2] as SimNode
  // Each start opens a new segment.
  victim.crash('reset', false)
  victim.start()
  await cluster.run(2_000)
  await sendPlacement(cluster, ['ADDGROUP'])
  assert.equal(await startsInRepair(cluster, victim, 2), false)

  victim.crash('reset', false)
  victim.disk.loseFile(lastUsedSegment(victim.disk))
  victim.loseEngines()
  victim.start()
  await cluster.runUntil('its log is open', () => victim.replicas.length > 0, TIMEOUT_MS)
  assert(victim.replicas.every(({ group }) => group !== 2))
  victim.crash('reset', false)
  victim.start()
  assert.equal(await startsInRepair(cluster, victim, 2), true)

  // Groups created after the loss must not start in repair: they would wait for every voter, so this node could never replace a
  // dead one.
  victim.crash('reset', true)
  victim.start()
  await cluster.run(2_000)
  await sendPlacement(cluster, ['ADDGROUP'])
  assert.equal(await startsInRepair(cluster, victim, 3), false)
})
