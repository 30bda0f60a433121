/** A real cluster moves to new peer addresses, and one node then returns from old copies of its directory. */
import assert from 'node:assert/strict'
import { cp, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { takeFreePorts } from '../../../src/drills/demo/free-ports.ts'
import { NodeProcess } from '../../faults/nemesis/node-process.ts'
import { RealCluster } from '../../faults/nemesis/real-cluster.ts'
import { connectResp } from '../../faults/nemesis/resp-connection.ts'
import { runHoldfast, temporaryDirectory } from '../holdfast-process.ts'

const POLL_MS = 50
const WRITES = 10
/** These flags prevent leader changes, because a new leader would not know which entries a follower had acknowledged. */
const FLAGS = ['--balancing=off', '--election-timeout=1s', '--milvus-port=0']

async function increment(node: NodeProcess): Promise<unknown> {
  const client = await connectResp(node.redis)
  return client.call('INCR', 'counter').finally(() => client.close())
}

async function untilVoter(cluster: RealCluster, node: NodeProcess): Promise<void> {
  for (;;) {
    await cluster.untilSettled()
    const replicas = (await cluster.status(node))?.groups.flatMap((group) => group.replicas) ?? []
    if (replicas.filter(({ nodeId, role }) => nodeId === node.id && role === 'voter').length === 2) return
    await sleep(POLL_MS)
  }
}

type Hosts = {
  readonly cluster: RealCluster
  /** Selects the peer ports of later starts. */
  peerPorts: readonly number[]
}

function start({ cluster, peerPorts }: Hosts, node: NodeProcess): Promise<void> {
  return node.start([
    `--peer-port=${peerPorts[cluster.nodes.indexOf(node)]}`,
    `--members=${peerPorts.map((port) => `127.0.0.1:${port}`).join(',')}`,
  ])
}

async function startAll(hosts: Hosts): Promise<void> {
  await Promise.all(hosts.cluster.nodes.map((node) => start(hosts, node)))
  await hosts.cluster.untilSettled()
}

async function rollBack(node: NodeProcess, copy: string): Promise<void> {
  await node.kill()
  await rm(node.directory, { recursive: true })
  await rename(copy, node.directory)
}

/**
 * Rolls the node back to a copy taken while it was stopped. The node has restarted since the copy, so its peers detect the
 * rollback by the old incarnation number.
 */
async function restoreStoppedCopy(hosts: Hosts, node: NodeProcess): Promise<void> {
  const copy = join(hosts.cluster.directory, 'copy')
  await node.kill()
  await cp(node.directory, copy, { recursive: true })
  await start(hosts, node)
  await hosts.cluster.untilSettled()
  await rollBack(node, copy)
  await start(hosts, node)
}

/**
 * Rolls the node back to a disk snapshot taken while it was running. The incarnation number is still valid, so only the
 * missing log entries reveal the rollback.
 */
async function restoreSnapshot(hosts: Hosts, node: NodeProcess): Promise<void> {
  const copy = join(hosts.cluster.directory, 'copy')
  node.signal('SIGSTOP')
  await cp(node.directory, copy, { recursive: true })
  node.signal('SIGCONT')
  await hosts.cluster.untilSettled()
  for (let count = 0; count < WRITES; count++) await increment(node)
  await rollBack(node, copy)
  // The node may stop for its rebuild, and remove its endpoints file, right after it has begun to serve.
  await start(hosts, node).catch((error: NodeJS.ErrnoException) => assert.equal(error.code, 'ENOENT'))
}

async function untilRebuilt(t: TestContext, { cluster }: Hosts, node: NodeProcess): Promise<void> {
  while (!node.log.includes('rejoining as a new replica')) await sleep(POLL_MS, null, { signal: t.signal })
  await untilVoter(cluster, node)
  assert.doesNotMatch(cluster.logs(), /internalError|AssertionError/)
  const listed = await runHoldfast(t, ['quarantine', 'list', node.directory])
  assert.match(listed.out, /evidence\/data-\w+ .*the data directory is an old copy/)
}

test('nodes find each other on new addresses, and a node started from an old copy of its directory is rebuilt', {
  timeout: 240_000,
}, async (t) => {
  const directory = await temporaryDirectory(t)
  const ports = await takeFreePorts(12)
  const nodes = ['n1', 'n2', 'n3'].map((id, at) => {
    const flags = [...FLAGS, `--redis-port=${ports[6 + at]}`, `--http-port=${ports[9 + at]}`]
    return new NodeProcess({ id, directory: join(directory, id), flags, environment: {} })
  })
  const cluster = new RealCluster(directory, nodes)
  const hosts: Hosts = { cluster, peerPorts: ports.slice(0, 3) }
  try {
    await startAll(hosts)
    const third = cluster.node('n3')
    assert.equal(await increment(third), 1)

    await cluster.stopAll()
    hosts.peerPorts = ports.slice(3, 6)
    await startAll(hosts)
    assert.equal(await increment(third), 2)

    await restoreStoppedCopy(hosts, third)
    await untilRebuilt(t, hosts, third)
    assert.match(third.log, /a peer has seen start \d+ of this node/)
    assert.equal(await increment(third), 3)

    const leader = await cluster.leader()
    const follower = nodes.find((node) => node !== leader && node !== third) ?? assert.fail()
    await restoreSnapshot(hosts, follower)
    await untilRebuilt(t, hosts, follower)
    assert.match(follower.log, /this node acknowledged entry \d+ of group/)
    assert.equal(await increment(follower), 4 + WRITES)
  } finally {
    await cluster.stopAll()
  }
})
