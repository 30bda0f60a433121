/** Rolling upgrades on simulated clusters. test/compatibility/upgrade runs the real releases, and covers the start on older data. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ClientReply } from '../../../../sim/cluster/redis-client.ts'
import { PREVIOUS_RELEASE as PREVIOUS } from '../../../../sim/cluster/releases.ts'
import { type Scenario, startScenario } from '../../../../sim/cluster/scenario.ts'
import type { SimNode } from '../../../../sim/cluster/sim-node.ts'
import {
  CLUSTER_VERSION_MAX as NEWEST,
  CLUSTER_VERSION_MIN as OLDEST,
} from '../../../base/format-versions.ts'
import type { NodeId } from '../../../base/ids.ts'
import { kvCommands } from '../../../state/keys/command-table.ts'
import type { NodeOptions } from '../../node/node-options.ts'
import type { NodeParts } from '../../node/node-parts.ts'
import { agreedVersion, type MemberVersions } from './upgrade-status.ts'

const OK = { kind: 'status', text: 'OK' }
const TOO_LONG = { kind: 'error', text: 'ERR string exceeds maximum allowed size (proto-max-bulk-len)' }
const SMALL = { maxValueBytes: 1_024 }
const NO_HOLD = { holdClusterVersion: null }
const LARGE_VALUE = 'x'.repeat(2_000)

type Nodes = readonly [SimNode, SimNode, SimNode]

async function begin(nodes: number, node: Partial<NodeOptions> = {}): Promise<readonly [Scenario, ...Nodes]> {
  const scenario = await startScenario({ seed: 'upgrade', nodes, node })
  return [scenario, ...(scenario.cluster.nodes as Nodes)]
}

async function restart(
  scenario: Scenario,
  node: SimNode,
  changes: Partial<NodeOptions>,
  release: number | null = null,
): Promise<void> {
  if (node.isUp) node.crash('reset', true)
  node.changes = changes
  node.release = release
  node.start()
  await scenario.cluster.runUntil('a restart', () => (node.running ?? node.startFailure) !== null, 30_000)
}

/** The reply to the last command. */
async function call(scenario: Scenario, node: SimNode, ...commands: readonly string[]): Promise<ClientReply> {
  const client = await scenario.client(node)
  const replies = Promise.all(commands.map((command) => client.call(...command.split(' '))))
  return (await scenario.settle('replies', replies)).at(-1) as ClientReply
}

async function settledVersions({ cluster }: Scenario): Promise<readonly (number | undefined)[]> {
  await cluster.run(2_000)
  return cluster.nodes.map(({ running }) => running?.status().upgrade?.clusterVersion)
}

test('the cluster version rises only when no member is older, is unreachable or has a version hold', async () => {
  const [scenario, n1, n2, n3] = await begin(3, { holdClusterVersion: PREVIOUS })
  const blockers = (): unknown => n1.running?.status().upgrade?.blockers
  await restart(scenario, n3, NO_HOLD, PREVIOUS)
  await call(scenario, n1, 'HOLDFAST.UPGRADE RELEASE')
  assert.deepEqual(await settledVersions(scenario), [PREVIOUS, PREVIOUS, PREVIOUS])
  assert.deepEqual(blockers(), ['n3 runs an older release'])
  n3.crash('reset', true)
  assert.deepEqual(await settledVersions(scenario), [PREVIOUS, PREVIOUS, undefined])
  assert.deepEqual(blockers(), ['n3 is unreachable'])

  await call(scenario, n2, 'HOLDFAST.UPGRADE HOLD')
  for (const node of [n3, n2, n1]) await restart(scenario, node, NO_HOLD)
  assert.deepEqual(await settledVersions(scenario), [PREVIOUS, PREVIOUS, PREVIOUS])
  assert.deepEqual(blockers(), ['n1 has a hold', 'n2 has a hold'])
  await call(scenario, n3, 'HOLDFAST.UPGRADE RELEASE')
  assert.deepEqual(await settledVersions(scenario), [NEWEST, NEWEST, NEWEST])
})

test('a joining node is refused if it is too old, and otherwise serves at the cluster version at once', async () => {
  const [scenario, , , n3] = await begin(3)
  n3.crash('reset', true)
  n3.wipe([{ host: 'n1', port: 7400 }])
  await restart(scenario, n3, {}, PREVIOUS)
  assert.match(
    String(n3.startFailure),
    new RegExp(`at version ${NEWEST}, but node n3 supports only cluster versions up to ${PREVIOUS}`),
  )
  await restart(scenario, n3, {})
  assert.equal(n3.running?.status().upgrade?.clusterVersion, NEWEST)
})

test('a command above the cluster version is refused, and so is its whole transaction', async (t) => {
  // No Redis command requires the newest version.
  const incr = kvCommands.get('incr') as { minimumVersion?: number }
  incr.minimumVersion = NEWEST
  t.after(() => delete incr.minimumVersion)
  const [scenario, node] = await begin(1, { holdClusterVersion: PREVIOUS })
  for (const commands of [['INCR n'], ['MULTI', 'SET a 1', 'INCR n', 'EXEC']]) {
    const reply = JSON.stringify(await call(scenario, node, ...commands))
    assert.match(
      reply,
      new RegExp(
        `ERR 9011 clusterVersionTooLow: .* version ${NEWEST}, but the cluster is at version ${PREVIOUS}`,
      ),
    )
  }
  assert.deepEqual(await call(scenario, node, 'DBSIZE'), { kind: 'integer', value: 0 })
  await restart(scenario, node, NO_HOLD)
  assert.deepEqual(await call(scenario, node, 'INCR n'), { kind: 'integer', value: 1 })
})

test('every replica applies the value size limit of the gateway that received the write', async () => {
  const [scenario, n1, n2, n3] = await begin(3)
  await restart(scenario, n2, SMALL)
  const half = 'x'.repeat(600)
  await call(scenario, n2, `SET c ${half}`)
  for (const write of [
    `SET a ${LARGE_VALUE}`,
    'SETRANGE b 1999 x',
    `APPEND c ${half}`,
    `HSET d f ${LARGE_VALUE}`,
  ]) {
    assert.deepEqual(await call(scenario, n2, write), TOO_LONG)
    assert.deepEqual(await call(scenario, n2, 'MULTI', write, 'EXEC'), { kind: 'array', items: [TOO_LONG] })
    assert.notEqual((await call(scenario, n1, write)).kind, 'error')
  }
  for (const node of [n1, n2, n3]) {
    assert.deepEqual(await call(scenario, node, 'DBSIZE'), { kind: 'integer', value: 4 })
    assert.deepEqual(await call(scenario, node, 'STRLEN c'), { kind: 'integer', value: 1_200 })
  }
})

test('WAL replay under a changed value limit gives the original results', async () => {
  for (const [before, after, reply, length] of [
    [4_096, 1_024, OK, LARGE_VALUE.length],
    [1_024, 4_096, TOO_LONG, 0],
  ] as const) {
    const [scenario, node] = await begin(1, { maxValueBytes: before })
    assert.deepEqual(await call(scenario, node, `SET a ${LARGE_VALUE}`), reply)
    await restart(scenario, node, { maxValueBytes: after })
    assert.deepEqual(await call(scenario, node, 'STRLEN a'), { kind: 'integer', value: length })
  }
})

test('the value limit of version-1 entries survives a restart with another limit, and passes to a joining node', async () => {
  const [scenario, , n2, n3] = await begin(3, { maxValueBytes: 4_096 })
  await restart(scenario, n2, SMALL)
  n3.crash('reset', true)
  n3.wipe([{ host: 'n2', port: 7400 }])
  await restart(scenario, n3, SMALL)
  await scenario.cluster.run(2_000)
  await restart(scenario, n3, SMALL)
  for (const { running } of [n2, n3]) assert.equal((running as NodeParts).upgrade.v1MaxValueBytes, 4_096)
})

test('an old version rises only to one at which this release serves, and not while an older release is a member', () => {
  const current = { nodeId: 'n1' as NodeId, supported: { min: OLDEST, max: NEWEST }, hold: null }
  const agreedWith = (other: Partial<MemberVersions>, clusterVersion = 5): number =>
    agreedVersion({ clusterVersion, members: [current, { ...current, ...other }] })
  const older = { supported: { min: 1, max: OLDEST } }
  assert.deepEqual([agreedWith({}), agreedWith({ hold: OLDEST })], [NEWEST, OLDEST])
  assert.deepEqual(
    [agreedWith(older), agreedWith({ hold: OLDEST - 1 }), agreedWith({ supported: null })],
    [5, 5, 5],
  )
  assert.equal(agreedWith(older, OLDEST), OLDEST)
})
