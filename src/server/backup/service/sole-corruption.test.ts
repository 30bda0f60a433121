/** Tests which kinds of corruption stop a node for `restore-on-corruption`, in a simulated cluster. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startScenario } from '../../../../sim/cluster/scenario.ts'
import { createSimCluster } from '../../../../sim/cluster/sim-cluster.ts'
import type { SimNode } from '../../../../sim/cluster/sim-node.ts'
import { segmentsOf } from '../../../../sim/log/segment-files.ts'
import { isSoleMember } from './sole-corruption.ts'

const NODE = { failsOnCorruption: true, heartbeatMs: 200, electionTimeoutMs: 1_000 }

/** Flips a bit in the first WAL record that contains `text`. */
function corruptWal({ disk }: SimNode, text: string): void {
  const path = segmentsOf(disk).find((one) => disk.bytes(one).includes(text)) ?? assert.fail(text)
  disk.flipBit(path, disk.bytes(path).indexOf(text), 0)
}

test('a single node with a corrupt WAL stops', async () => {
  const { cluster, client, settle } = await startScenario({ seed: 1, nodes: 1, node: NODE })
  const [node] = cluster.nodes as [SimNode]
  const connection = await client(node)
  for (const value of ['to corrupt', 'later', 'last']) await settle('SET', connection.call('SET', 'k', value))
  node.crash('close', true)
  corruptWal(node, 'to corrupt')
  node.start()
  await cluster.run(3_000)
  assert.equal((node.failure ?? node.startFailure)?.name, 'logDamaged')
})

test('a node whose corrupt WAL ends before the others joined does not count as a single node', async () => {
  const cluster = createSimCluster({ seed: 1, nodes: 3, node: NODE })
  const [first, ...others] = cluster.nodes as [SimNode, SimNode, SimNode]
  first.start()
  await cluster.run(2_000)
  // A shutdown flushes the engine, which then holds the catalog of a single node.
  void first.running?.stop()
  await cluster.run(1_000)
  first.crash('close', false)
  for (const node of cluster.nodes) node.start()
  await cluster.runUntil(
    'all nodes have joined',
    () => others.every(({ running }) => running !== null),
    30_000,
  )
  await cluster.run(500)
  for (const node of cluster.nodes) node.crash('close', true)
  corruptWal(first, '"kind":"join"')
  first.start()
  await cluster.run(3_000)
  assert.equal(first.failure ?? first.startFailure, null)
  const isSole = isSoleMember({ disk: first.disk.disk(), logger: cluster.log.logger('test') })
  await cluster.run(100)
  assert.equal(await isSole, false)
  for (const node of others) node.start()
  await cluster.runUntil(
    'the peers repair the node',
    () => first.running?.status().storage.state === 'healthy',
    30_000,
  )
})
