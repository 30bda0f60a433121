/** Tests that the fault atlas (atlas.ts) never permits more data loss than the store promises to survive. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startScenario } from '../cluster/scenario.ts'
import { createSimCluster, type SimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import { Atlas } from './atlas.ts'

test('one host of three may lose data, and another only once the first has recovered', () => {
  const { nodes, atlas } = opened(3)
  const [one, other] = nodes as [SimNode, SimNode]
  assert(atlas.permits(one))
  atlas.recordLoss(one, true)
  assert(atlas.permits(one))
  assert(!atlas.permits(other))
})

test('no host of an unrecoverable cluster, or of a cluster of one or two, may lose data', () => {
  for (const count of [1, 2]) {
    const { nodes, atlas } = opened(count)
    for (const node of nodes) assert(!atlas.permits(node))
  }
  // This includes a host that had permission before: once wiped, it could bootstrap another cluster or join
  // the unrecoverable one.
  const { nodes, atlas } = opened(3)
  const [victim] = nodes as [SimNode]
  assert(atlas.permits(victim))
  atlas.recordLoss(victim, true)
  atlas.declareUnrecoverable()
  for (const node of nodes) assert(!atlas.permits(node))
})

test('a short fault does not end a longer one that is still active', async () => {
  const { cluster, atlas } = await formed('overlapping faults')
  const [victim, other] = cluster.nodes as readonly [SimNode, SimNode, SimNode]
  const restart = async (forMs: number): Promise<void> => {
    victim.crash('close', false)
    victim.start()
    await cluster.run(forMs)
  }
  assert(atlas.permits(victim))
  atlas.recordLoss(victim, true, 20_000)
  await cluster.run(1_000)
  atlas.recordLoss(victim, false)
  await restart(10_000)
  assert(!atlas.permits(other), 'its disk still loses writes')
  await restart(10_000)
  await restart(10_000)
  assert(atlas.permits(other), 'it has recovered')
})

test('a removed host blocks data loss on other hosts while a group still lists it as a voter', async () => {
  const { cluster, atlas } = await formed('ghost')
  const [victim, other] = cluster.nodes as readonly [SimNode, SimNode, SimNode]
  assert(atlas.permits(victim))
  victim.crash('close', false)
  atlas.replaced(victim)
  atlas.removed(victim)
  assert(!atlas.permits(other))
})

async function formed(seed: string): Promise<{ readonly cluster: SimCluster; readonly atlas: Atlas }> {
  const { cluster } = await startScenario({ seed, nodes: 3 })
  const atlas = new Atlas(cluster)
  atlas.open()
  return { cluster, atlas }
}

function opened(nodes: number): { readonly nodes: SimCluster['nodes']; readonly atlas: Atlas } {
  const cluster = createSimCluster({ seed: 'atlas', nodes })
  const atlas = new Atlas(cluster)
  atlas.open()
  return { nodes: cluster.nodes, atlas }
}
