/** Nodes that run on an old or duplicated copy of a data directory (docs/internals/design/stale-directories.md). */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import type { DiskCopy, SimNode } from '../../../sim/cluster/sim-node.ts'
import { toStorageError } from '../../../src/base/errors/errors.ts'
import { makeNodeId } from '../../../src/base/ids.ts'
import { REBUILD_FILE, successorOf } from '../../../src/server/placement/discovery/rebuild-record.ts'
import { decodeIdentity, encodeIdentity, IDENTITY_FILE } from '../../../src/storage/identity.ts'
import {
  begin,
  diagnose,
  type HostScenario,
  increment,
  statusOf,
  UNCHECKED,
  untilRecovered,
} from './hosts.ts'

async function beginUnchecked(nodes = 3): Promise<HostScenario> {
  const scenario = await begin({ nodes })
  for (const node of scenario.nodes) node.crash('close', false)
  for (const node of scenario.nodes) node.start(UNCHECKED)
  await untilRecovered(scenario)
  await increment(scenario, scenario.nodes[0])
  return scenario
}

/** Returns the nodes with the data group's leader first. */
function byRole({ nodes }: HostScenario): readonly [SimNode, SimNode, SimNode] {
  const leader = statusOf(nodes[0]).groups[1]?.leader
  const sorted = nodes.toSorted((left, right) => Number(right.host === leader) - Number(left.host === leader))
  return sorted as [SimNode, SimNode, SimNode]
}

async function restart(scenario: HostScenario, node: SimNode, whileDown?: () => void): Promise<void> {
  node.crash('close', false)
  whileDown?.()
  node.start(UNCHECKED)
  await scenario.cluster.run(2_000)
}

async function copyWhileDown(scenario: HostScenario, node: SimNode): Promise<DiskCopy> {
  node.crash('close', false)
  const copy = node.copyDisk()
  node.start(UNCHECKED)
  await scenario.cluster.run(2_000)
  return copy
}

async function failureOf({ cluster }: HostScenario, node: SimNode): Promise<string> {
  await cluster.runUntil(`${node.host} fails`, () => (node.startFailure ?? node.failure) !== null, 20_000)
  const { name, message } = toStorageError(node.startFailure ?? node.failure)
  return `${name}: ${message}`
}

/** Leaves the directory as `holdfast start` does after it has quarantined the data. */
async function rebuild(scenario: HostScenario, node: SimNode): Promise<void> {
  node.crash('close', false)
  const record = node.disk.bytes(REBUILD_FILE)
  const identity = successorOf(decodeIdentity(node.disk.bytes(IDENTITY_FILE)), 'e'.repeat(32))
  node.wipe([])
  node.disk.putFile(IDENTITY_FILE, encodeIdentity(identity))
  node.disk.putFile(REBUILD_FILE, record)
  node.start(async (world, options) => {
    await world.disk.makeDirectory('evidence')
    await world.disk.syncDirectory('')
    node.disk.putFile('evidence/data', Buffer.from('old'))
    return UNCHECKED(world, options)
  })
  await untilRecovered(scenario)
  await scenario.cluster.run(6_000)
}

function alertsOf(node: SimNode): readonly string[] {
  return statusOf(node).alerts.map(({ name }) => name)
}

for (const restarts of [1, 2]) {
  test(`a copy from ${restarts} starts ago is detected at startup, and the node rejoins`, async () => {
    const scenario = await beginUnchecked()
    const [leader, , follower] = byRole(scenario)
    const copy = await copyWhileDown(scenario, follower)
    if (restarts === 2) await restart(scenario, follower)
    await increment(scenario, leader, 20)
    await restart(scenario, follower, () => follower.restoreDisk(copy))
    assert.match(String(follower.startFailure), /the data directory is an old copy: a peer has seen start/)
    for (let again = 0; again < 3; again++) await restart(scenario, follower)
    assert.match(String(follower.startFailure), /old copy/, 'further restarts do not clear the verdict')
    await rebuild(scenario, follower)
    assert.equal(await increment(scenario, follower), 22)
    assert.deepEqual(alertsOf(follower), ['HoldfastNodeRolledBack'])
    follower.disk.loseFile('evidence/data')
    await scenario.cluster.run(11_000)
    assert.deepEqual(diagnose(scenario.nodes), [])
  })
}

test('a disk snapshot of a running follower is detected as stale by the log entries that it lacks', async () => {
  const scenario = await beginUnchecked()
  const [leader, , follower] = byRole(scenario)
  const copy = follower.copyDisk()
  await increment(scenario, leader, 20)
  await restart(scenario, follower, () => follower.restoreDisk(copy))
  assert.match(await failureOf(scenario, follower), /^staleDataDirectory: .*acknowledged entry \d+ of group/)
  await rebuild(scenario, follower)
  assert.equal(await increment(scenario, follower), 22)
})

test('an old copy that reached no peer at startup stops only once there is a quorum; doctor reports it', async () => {
  const scenario = await beginUnchecked()
  const { network } = scenario.cluster
  const [leader, other, follower] = byRole(scenario)
  const copy = await copyWhileDown(scenario, follower)
  await restart(scenario, follower)
  other.crash('close', false)
  network.partition([[follower.host], [leader.host]])
  await restart(scenario, follower, () => follower.restoreDisk(copy))
  network.heal()
  await scenario.cluster.run(8_000)
  assert.equal(follower.failure, null)
  const findings = diagnose(scenario.nodes).join('\n')
  assert.match(findings, /whose handshake it rejects .*restored from an older copy/)
  assert.doesNotMatch(findings, /partition/)
  network.partition([[follower.host], [other.host]])
  other.start(UNCHECKED)
  assert.match(await failureOf(scenario, follower), /^staleDataDirectory: .*a peer has seen start/)
  network.heal()
  await rebuild(scenario, follower)
  assert.equal(await increment(scenario, follower), 2)
})

for (const [name, laterWrites] of [
  ['shorter', 1],
  ['longer', 300],
] as const) {
  test(`a node whose committed entries conflict with a ${name} log quarantines its data and alerts`, async () => {
    const scenario = await beginUnchecked()
    const [leader, other, follower] = byRole(scenario)
    const copy = await copyWhileDown(scenario, follower)
    other.crash('close', false)
    await scenario.cluster.run(2_000)
    assert.equal(await increment(scenario, leader, 201), 202)
    for (const node of [leader, follower]) node.crash('close', false)
    follower.restoreDisk(copy)
    for (const node of [other, follower]) node.start(UNCHECKED)
    await scenario.cluster.run(3_000)
    assert.equal(
      await increment(scenario, other, laterWrites),
      1 + laterWrites,
      'Raft cannot prevent the loss',
    )
    leader.start(UNCHECKED)
    assert.match(await failureOf(scenario, leader), /^staleDataDirectory: the cluster lost committed writes/)
    await rebuild(scenario, leader)
    assert.deepEqual(alertsOf(leader), ['HoldfastCommittedWritesLost'])
    assert.equal(await increment(scenario, leader), 2 + laterWrites)
  })
}

test('if two nodes led the same term, the one that returns with conflicting entries quarantines its data', async () => {
  const scenario = await beginUnchecked()
  const [first, second, third] = byRole(scenario)
  const copies = [await copyWhileDown(scenario, second), await copyWhileDown(scenario, third)] as const
  const termOf = (node: SimNode): number | undefined => statusOf(node).groups[1]?.term
  first.crash('close', false)
  await scenario.cluster.run(3_000)
  const term = termOf(second)
  await increment(scenario, second, 50)
  for (const node of [second, third]) node.crash('close', false)
  third.restoreDisk(copies[1])
  for (const node of [first, third]) node.start(UNCHECKED)
  await scenario.cluster.run(3_000)
  assert.equal(termOf(first), term, 'the rolled-back node voted twice in one term')
  second.start(UNCHECKED)
  assert.match(await failureOf(scenario, second), /^staleDataDirectory: the cluster lost committed writes/)
  await rebuild(scenario, second)
  assert.equal(await increment(scenario, second), 2)
})

test('a copy of a running node refuses to start, and the original is not disturbed', async () => {
  const scenario = await beginUnchecked(4)
  const [first, , third, spare = assert.fail()] = scenario.nodes
  spare.crash('close', false)
  spare.restoreDisk(third.copyDisk())
  spare.changes = { nodeId: makeNodeId(third.host) }
  for (let attempt = 0; attempt < 3; attempt++) {
    spare.start(UNCHECKED)
    assert.match(
      await failureOf(scenario, spare),
      /^invalidConfiguration: node n3 is already running at n3:7400/,
    )
    spare.crash('close', false)
  }
  await scenario.cluster.run(3_000)
  assert.equal(third.failure, null)
  assert.equal(await increment(scenario, third), 2)
  assert.equal(statusOf(first).nodes.find(({ id }) => id === third.host)?.state, 'serving')
})

test('a copy that started during a partition replaces the original, which exits and reports why', async () => {
  const scenario = await beginUnchecked(4)
  const { network } = scenario.cluster
  const [first, second, third, spare = assert.fail()] = scenario.nodes
  spare.crash('close', false)
  await scenario.cluster.run(2_000)
  spare.restoreDisk(third.copyDisk())
  spare.changes = { nodeId: makeNodeId(third.host) }
  network.partition([[spare.host], [first.host, second.host, third.host]])
  spare.start(UNCHECKED)
  await scenario.cluster.run(2_000)
  network.heal()
  assert.match(
    await failureOf(scenario, third),
    /^invalidConfiguration: node n3 is already running at n4:7400/,
  )
  assert.equal(await increment(scenario, spare), 2)
})

test('all nodes restored from copies taken at the same time serve the data as of that time', async () => {
  const scenario = await beginUnchecked()
  const copies = scenario.nodes.map((node) => node.copyDisk())
  await increment(scenario, scenario.nodes[0], 20)
  for (const node of scenario.nodes) await restart(scenario, node)
  for (const node of scenario.nodes) node.crash('close', false)
  for (const [at, node] of scenario.nodes.entries()) {
    node.restoreDisk(copies[at] ?? assert.fail())
    node.start(UNCHECKED)
  }
  await untilRecovered(scenario)
  assert.equal(await increment(scenario, scenario.nodes[0]), 2)
})
