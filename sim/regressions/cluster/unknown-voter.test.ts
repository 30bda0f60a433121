/**
 * A node was down while another joined and became a voter. The two form a majority, but the node that was down does not know
 * the new voter.
 */
import { test } from 'node:test'
import { createSimCluster, formCluster } from '../../../sim/cluster/sim-cluster.ts'
import type { SimNode } from '../../../sim/cluster/sim-node.ts'
import { sendPlacement } from './operator.ts'

const TIMEOUT_MS = 30_000

test('a voter votes for a node that joined while the voter was down (seed 617499)', async () => {
  const cluster = createSimCluster({ seed: 'unknown voter', nodes: 4 })
  const [first, leaver, absent, newcomer] = cluster.nodes as [SimNode, SimNode, SimNode, SimNode]
  await formCluster({ ...cluster, nodes: [first, leaver, absent] })
  absent.crash('reset', true)
  newcomer.start()
  await cluster.runUntil('the new node has joined', () => newcomer.running !== null, TIMEOUT_MS)
  await sendPlacement(cluster, ['REMOVENODE', leaver.host])
  const hasTakenOver = (): boolean =>
    newcomer.running?.status().nodes.every(({ id }) => id !== leaver.host) === true
  await cluster.runUntil('it has replaced another voter', hasTakenOver, TIMEOUT_MS)
  leaver.crash('reset', true)
  first.crash('reset', true)

  absent.start()
  const leadsAll = (): boolean =>
    absent.replicas.length === 2 && absent.replicas.every(({ raft }) => raft.leader !== null)
  await cluster.runUntil('both groups have a leader', leadsAll, 5_000)
})
