/** Each node of a real cluster in turn loses its data directory and is restarted with its own command. */
import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { takeFreePorts } from '../../../src/drills/demo/free-ports.ts'
import { NodeProcess } from '../../faults/nemesis/node-process.ts'
import { RealCluster } from '../../faults/nemesis/real-cluster.ts'
import { connectResp } from '../../faults/nemesis/resp-connection.ts'
import { temporaryDirectory } from '../holdfast-process.ts'

const ANY_PORTS = ['redis', 'http', 'milvus'].map((name) => `--${name}-port=0`)

const CONFIGS: Record<string, (peers: readonly string[], at: number) => readonly string[]> = {
  members: (peers) => [`--members=${peers.join(',')}`],
  join: (peers, at) => (at === 0 ? [] : [`--join=${peers[0]}`]),
}

async function increment(node: NodeProcess): Promise<unknown> {
  const client = await connectResp(node.redis)
  return client.call('INCR', 'counter').finally(() => client.close())
}

async function untilVoter(cluster: RealCluster, node: NodeProcess): Promise<void> {
  for (;;) {
    await cluster.untilSettled()
    const replicas = (await cluster.status(node))?.groups.flatMap((group) => group.replicas) ?? []
    if (replicas.filter(({ nodeId, role }) => nodeId === node.id && role === 'voter').length === 2) return
    await sleep(50)
  }
}

for (const [name, flagsOf] of Object.entries(CONFIGS)) {
  test(`${name}: a wiped node rejoins, and its first answer is correct`, { timeout: 240_000 }, async (t) => {
    const directory = await temporaryDirectory(t)
    const ports = await takeFreePorts(3)
    const peers = ports.map((port) => `127.0.0.1:${port}`)
    const nodes = ports.map((port, at) => {
      const flags = [...ANY_PORTS, `--peer-port=${port}`, ...flagsOf(peers, at)]
      return new NodeProcess({
        id: `n${at + 1}`,
        directory: join(directory, `n${at + 1}`),
        flags,
        environment: {},
      })
    })
    const cluster = new RealCluster(directory, nodes)
    try {
      await Promise.all(nodes.map((node) => node.start()))
      await cluster.untilSettled()
      let counter = 0
      for (const node of nodes) {
        assert.equal(await increment(node), ++counter)
        await node.kill()
        await rm(node.directory, { recursive: true })
        await node.start()
        assert.equal(await increment(node), ++counter, cluster.logs())
        await untilVoter(cluster, node)
      }
    } finally {
      await cluster.stopAll()
    }
  })
}
