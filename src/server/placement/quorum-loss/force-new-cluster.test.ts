import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ClientReply } from '../../../../sim/cluster/redis-client.ts'
import { startScenario } from '../../../../sim/cluster/scenario.ts'
import { PEER_PORT, type SimNode, type SimProgram } from '../../../../sim/cluster/sim-node.ts'
import { lastUsedSegment } from '../../../../sim/log/segment-files.ts'
import { attachApplication } from '../../../../sim/regressions/library/connect-scenario.ts'
import type { StorageError } from '../../../base/errors/errors.ts'
import { EngineFault, type EngineStore } from '../../../env/engine.ts'
import { drawClusterId, readIdentity, writeIdentity } from '../../../storage/identity.ts'
import { openSharedLog } from '../../../storage/log/open-shared-log.ts'
import type { NodeStatus } from '../../monitoring/node-status.ts'
import { startNode } from '../../node/node.ts'
import { forceNewCluster, type Survivor } from './force-new-cluster.ts'

const SEGMENT_BYTES = 256 * 1024

/** Starts without the Raft checker, which would report the deliberately rewritten logs as a violation. */
const startUnwatched: SimProgram = ({ makeRaft: _, ...world }, options) => startNode(world, options)

function statusOf({ running }: SimNode): NodeStatus | undefined {
  return running?.status()
}

test('the survivor of three nodes forms a new cluster with its data, which empty nodes join', async () => {
  const scenario = await startScenario({
    seed: 41,
    nodes: 3,
    node: { dataGroups: 2, logSegmentBytes: SEGMENT_BYTES },
  })
  const { cluster, settle } = scenario
  const [first, second, third] = cluster.nodes as [SimNode, SimNode, SimNode]
  const client = await scenario.client(first)
  for (let at = 0; at < 200; at++) await settle('SET', client.call('SET', `k${at}`, `v${at}`))
  await settle('MOVE', client.call('HOLDFAST.PLACEMENT', 'MOVE', '0', '99', '2'))
  await cluster.run(2_000)
  for (const node of cluster.nodes) node.crash('nothing', true)

  const survivors: Survivor[] = []
  const recovering =
    (matchesName: boolean): SimProgram =>
    async (world, options) => {
      const confirm = (survivor: Survivor): boolean => {
        survivors.push(survivor)
        return matchesName
      }
      const clusterId = await forceNewCluster(world, confirm, SEGMENT_BYTES)
      assert.equal(clusterId !== null, matchesName)
      return startUnwatched(world, options)
    }
  // Without confirmation nothing changes, and the node keeps waiting for its peers.
  first.start(recovering(false))
  await cluster.run(5_000)
  assert.ok(statusOf(first)?.groups.every(({ leader }) => leader === null))
  first.crash('nothing', true)
  first.start(recovering(true))
  await cluster.runUntil('the node serves alone', () => first.running !== null, 10_000)
  const again = await scenario.client(first)
  const ask = (...words: readonly string[]): Promise<ClientReply> =>
    settle(words.join(' '), again.call(...words))
  for (let at = 0; at < 200; at++)
    assert.deepEqual(await ask('GET', `k${at}`), { kind: 'bulk', text: `v${at}` })
  assert.deepEqual(await ask('SET', 'new', '1'), { kind: 'status', text: 'OK' })
  const status = statusOf(first)
  const [asked, recovered] = survivors as [Survivor, Survivor]
  assert.equal(asked.clusterId, recovered.clusterId)
  assert.notEqual(status?.clusterId, asked.clusterId)
  assert.ok(asked.groups.every(({ last }) => last.index > 0))

  // The old nodes can join with an empty disk.
  for (const node of [second, third]) {
    node.wipe([{ host: 'n1', port: PEER_PORT }])
    node.start(startUnwatched)
  }
  const isWhole = (): boolean =>
    first.running
      ?.status()
      .groups.every(({ replicas }) => replicas.filter(({ role }) => role === 'voter').length === 3) === true
  await cluster.runUntil('three nodes vote again', isWhole, 20_000)
  // Let the membership changes complete, because until then the first node's vote may still be needed.
  await cluster.run(1_000)
  first.crash('nothing', true)
  const last = await scenario.client(second)
  assert.deepEqual(await settle('GET', last.call('GET', 'new')), { kind: 'bulk', text: '1' })
})

test('a directory without a member, or with a lost WAL, is refused and left unchanged', async () => {
  const scenario = await startScenario({ seed: 42, nodes: 1 })
  const [node] = scenario.cluster.nodes as [SimNode]
  node.crash('nothing', true)
  for (const path of node.disk.paths()) if (path.endsWith('.segment')) node.disk.loseFile(path)
  const before = node.disk.paths().filter((path) => path === 'identity')
  node.start(async (world, options) => {
    await forceNewCluster(world, () => true)
    return startNode(world, options)
  })
  await scenario.cluster.runUntil('the start fails', () => node.startFailure !== null, 10_000)
  assert.match(String(node.startFailure), /its WAL is missing/)
  assert.deepEqual(
    node.disk.paths().filter((path) => path === 'identity'),
    before,
  )
  node.crash('nothing', true)
  node.wipe([])
  node.start(async (world, options) => {
    await forceNewCluster(world, () => true)
    return startNode(world, options)
  })
  await scenario.cluster.runUntil('the start fails', () => node.startFailure !== null, 10_000)
  assert.match(String(node.startFailure), /does not belong to a cluster member/)
})

test('an engine that cannot be opened is refused, and the other holders of its group are named', async () => {
  const { cluster } = await startScenario({ seed: 45, nodes: 3 })
  const [node] = cluster.nodes as [SimNode]
  for (const one of cluster.nodes) one.crash('nothing', false)
  node.start((world, options) => {
    const open: EngineStore['open'] = (name) =>
      name === 'group-1'
        ? Promise.reject(new EngineFault('corruption', name, 'bad block'))
        : world.engines.open(name)
    const engines = Object.assign(Object.create(world.engines) as EngineStore, {
      open,
      list: () => world.engines.list(),
    })
    return forceNewCluster({ ...world, engines }, () => assert.fail()).then(() =>
      startUnwatched(world, options),
    )
  })
  await cluster.runUntil('the start fails', () => node.startFailure !== null, 10_000)
  const { message, hint } = node.startFailure as StorageError
  assert.match(
    `${message} ${hint}`,
    /the engine of group 1 cannot be opened: .*bad block.*another surviving node \(n2 or n3\)/,
  )
})

test('a new cluster does not reuse the revisions of writes that its survivor lacks', async () => {
  const scenario = await startScenario({ seed: 46, nodes: 3, node: { logSegmentBytes: SEGMENT_BYTES } })
  const { cluster, settle } = scenario
  const [first, , third] = cluster.nodes as [SimNode, SimNode, SimNode]
  const connect = attachApplication(cluster, () => false)
  const write = async (host: string, times: number): Promise<number> => {
    await using db = await connect(host)
    for (let count = 0; count < times; count++) await db.keys.set('key', 'value')
    return Number(await db.keys.revision('key'))
  }
  await cluster.run(2_000)
  third.crash('reset', false)
  const lost = await settle('writes that n3 misses', write(first.host, 5))
  for (const node of cluster.nodes.slice(0, 2)) node.crash('reset', true)
  third.start(async (world, options) => {
    await forceNewCluster(world, () => true, SEGMENT_BYTES)
    return startUnwatched(world, options)
  })
  await cluster.runUntil('the node serves alone', () => third.running !== null, 10_000)
  assert((await settle('a new write', write(third.host, 1))) > lost)
})

test('an uncleared WAL loss marker blocks recovery only if a whole group may have been lost', async () => {
  const { cluster } = await startScenario({ seed: 44, nodes: 3, node: { logSegmentBytes: SEGMENT_BYTES } })
  const [node] = cluster.nodes as [SimNode]
  for (const one of cluster.nodes) one.crash('nothing', false)
  node.start(async (world, options) => {
    const open = () => openSharedLog({ ...world, segmentBytes: SEGMENT_BYTES })
    await (await open()).close()
    const last = lastUsedSegment(node.disk)
    await (await open()).close()
    node.disk.loseFile(last)
    const log = await open()
    const repaired = log.takeRecovered().map(({ group }) => ({ kind: 'repaired', group }) as const)
    log.append(repaired, assert.ifError)
    assert.equal(log.losses.length, 1)
    await log.close()
    await (await world.engines.open('group-7')).close()
    await assert.rejects(
      forceNewCluster(world, () => true, SEGMENT_BYTES),
      /has none of group 7/,
    )
    await world.engines.destroy('group-7')
    await forceNewCluster(world, () => true, SEGMENT_BYTES)
    return startUnwatched(world, options)
  })
  await cluster.runUntil(
    'the start succeeds or fails',
    () => node.running !== null || node.startFailure !== null,
    10_000,
  )
  assert.equal(node.startFailure, null)
})

test('a node without a data replica is refused, and an interrupted recovery blocks startup', async () => {
  const scenario = await startScenario({ seed: 43, nodes: 4, node: { logSegmentBytes: SEGMENT_BYTES } })
  const { cluster } = scenario
  for (const node of cluster.nodes) node.crash('nothing', true)
  const recover =
    (isStarted: boolean): SimProgram =>
    async (world, options) => {
      await forceNewCluster(world, () => true, SEGMENT_BYTES)
      if (!isStarted) throw new Error('recovered')
      return startUnwatched(world, options)
    }
  const outcomes = new Map<string, SimNode>()
  for (const node of cluster.nodes.slice(1)) {
    node.start(recover(false))
    await cluster.runUntil('the start succeeds or fails', () => node.startFailure !== null, 10_000)
    outcomes.set(String(node.startFailure), node)
    node.crash('nothing', true)
  }
  const spare = [...outcomes.keys()].find((fate) => /it has no replica of group 1/.test(fate))
  assert.ok(spare !== undefined && outcomes.has('Error: recovered'), [...outcomes.keys()].join())

  // Simulate a crash between the two steps: the identity is new, and the WAL is not.
  const [node] = cluster.nodes as [SimNode]
  node.start(async (world, options) => {
    const identity = await readIdentity(world.disk)
    assert.ok(identity !== null)
    await writeIdentity(world.disk, { ...identity, clusterId: drawClusterId(world.random) })
    return startUnwatched(world, options)
  })
  await cluster.runUntil('the start fails', () => node.startFailure !== null, 10_000)
  assert.match(String(node.startFailure), /was interrupted/)
  node.crash('nothing', true)
  node.start(recover(true))
  await cluster.runUntil('the node serves', () => node.running !== null, 10_000)
})
