/** The dashboard's state on a simulated cluster. test/integration/dashboard covers the page. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Scenario, startScenario } from '../../../../sim/cluster/scenario.ts'
import type { SimNode } from '../../../../sim/cluster/sim-node.ts'
import { STATUS } from '../../../../test/support/node-status.ts'
import { makeNodeId } from '../../../base/ids.ts'
import { pointBetween } from '../../../dashboard/chart-points.ts'
import type { DashboardState } from '../../../dashboard/state.ts'
import { createMeasurements } from '../../common/measurements.ts'
import type { NodeSummary } from '../node-status.ts'
import { backupViews } from './backup-views.ts'
import { clusterViews } from './cluster-views.ts'
import { type ReportOutcome, trafficOf } from './node-reports.ts'

async function begin(): Promise<Scenario & { state(): Promise<DashboardState> }> {
  const scenario = await startScenario({ seed: 3, nodes: 3, node: { dataGroups: 2 } })
  const dashboard = scenario.cluster.nodes[0]?.running?.dashboard ?? assert.fail()
  return { ...scenario, state: () => scenario.settle('the state', dashboard.state()) }
}

test('the plots add up the requests of all nodes, and skip a node that restarted', async () => {
  const scenario = await begin()
  const [, second, third] = scenario.cluster.nodes as [SimNode, SimNode, SimNode]
  const clients = [await scenario.client(second), await scenario.client(third)]
  const before = await scenario.state()
  assert.equal(await scenario.state(), before, 'pages share one collection round')
  for (let write = 0; write < 15; write++)
    for (const client of clients) await scenario.settle('SET', client.call('SET', 'k', 'v'))
  await scenario.cluster.run(3_000)
  const after = await scenario.state()
  const { perSecond, p99Ms } = pointBetween(before, after, 0)
  assert.equal(Math.round((Number(perSecond.keyWrites) * (after.timeMs - before.timeMs)) / 1_000), 30)
  assert.deepEqual([perSecond.keyReads, p99Ms.keyReads], [0, null])
  assert.ok(Number(p99Ms.keyWrites) > 0.1 && Number(p99Ms.keyWrites) < 100, String(p99Ms.keyWrites))
  third.crash('nothing', true)
  third.start()
  await scenario.cluster.run(6_000)
  assert.equal(pointBetween(after, await scenario.state(), 0).perSecond.keyWrites, 0)
})

test('a move shows its progress, and a partitioned node still serves its view', async () => {
  const scenario = await begin()
  const client = await scenario.client(scenario.cluster.nodes[0] as SimNode)
  await scenario.settle('MOVE', client.call('HOLDFAST.PLACEMENT', 'MOVE', '0', '99', '2'))
  for (const { disk } of scenario.cluster.nodes) disk.setFaults(() => ({ kind: 'stall' }))
  await scenario.cluster.run(1_000)
  const [{ progress, ...move } = assert.fail()] = (await scenario.state()).moves
  assert.deepEqual(move, { id: 1, first: 0, last: 99, from: 1, to: 2, isCancelled: false })
  assert.ok(Number(progress?.stalledMs) > 500)
  scenario.cluster.network.partition([['n1'], ['n2', 'n3']])
  await scenario.cluster.run(1_000)
  const { health, nodes, problems } = await scenario.state()
  assert.deepEqual(
    [health, ...nodes.map(({ state }) => state)],
    ['unavailable', 'serving', 'unreachable', 'unreachable'],
  )
  // A minority cannot tell a partition from the loss of its peers, so it must not advise a forced recovery first.
  assert.match(problems[0]?.action ?? '', /^If these nodes run with their data, .*repair the network/)
  assert.match(problems[1]?.what ?? '', /^unreachable: \S+ got no reply in time$/)
})

test('without a quorum, queues keep their last counts and the list is incomplete', async () => {
  const scenario = await begin()
  const first = scenario.cluster.nodes[0] as SimNode
  const client = await scenario.client(first)
  await scenario.settle('QADD', client.call('HOLDFAST.QADD', 'mail', 'job'))
  const read = async (): Promise<unknown> => {
    await scenario.cluster.run(25_000)
    const { queues, hasAllQueues } = await scenario.settle(
      'the state',
      first.running?.dashboard.state() ?? assert.fail(),
    )
    return [hasAllQueues, ...queues.map(({ waiting, staleMs }) => [waiting, staleMs !== undefined])]
  }
  assert.deepEqual(await read(), [true, [1, false]])
  scenario.cluster.network.partition([['n1'], ['n2', 'n3']])
  assert.deepEqual(await read(), [false, [1, true]])
  first.crash('nothing', true)
  first.start()
  assert.deepEqual(await read(), [false])
})

test('the rows of a scheduled location follow its proof', () => {
  const { proof = assert.fail(), ...unproven } = STATUS.backup ?? assert.fail()
  const location = 'file:///backups'
  const statesWith = (name: string, change: Partial<typeof proof> | null): readonly string[] => {
    const run = {
      attempt: 1,
      madeMs: 1,
      tookMs: 1,
      isFull: true,
      records: 1,
      storedBytes: 1,
      removed: [],
      problem: null,
    }
    const backup = {
      ...unproven,
      running: null,
      failure: null,
      last: { ...run, location, name },
      schedule: { location, intervalMs: 1 },
      ...(change && { proof: { ...proof, ...change } }),
    }
    return backupViews([{ ...STATUS, backup }], STATUS.nodeId).map(({ state }) => state)
  }
  assert.deepEqual(statesWith(proof.backup, {}), ['sound', 'archiving', 'written', 'scheduled'])
  assert.deepEqual(statesWith('deleted', {}), ['sound', 'archiving', 'scheduled'])
  assert.deepEqual(statesWith('deleted', { problem: 'timeout' }), ['unknown', 'unknown', 'scheduled'])
  assert.deepEqual(statesWith('deleted', { provenMs: null }), ['unverified', 'unverified', 'scheduled'])
  assert.deepEqual(statesWith('deleted', { isOverdue: true }), ['overdue', 'unknown', 'scheduled'])
  assert.deepEqual(statesWith('deleted', null), ['unknown', 'unknown', 'written', 'scheduled'])
})

test('a node of an earlier release is listed without details, and is not a problem', () => {
  const old = { ...(STATUS.nodes[0] as NodeSummary), id: makeNodeId('old') }
  const status = { ...STATUS, nodes: [...STATUS.nodes, old] }
  const traffic = trafficOf(createMeasurements({ monotonicMs: () => 0 }).latencies)
  const reports = new Map<typeof old.id, ReportOutcome>([
    [status.nodeId, { status, traffic, memoryBytes: null }],
    [old.id, 'unsupported'],
  ])
  const { nodes, problems } = clusterViews(status, null, reports)
  assert.deepEqual([nodes[1]?.state, nodes[1]?.details], ['serving', null])
  assert.deepEqual(
    problems.filter(({ about }) => about.includes('old')),
    [],
  )
})

test('nodes are sorted by name, with numbers in numeric order', () => {
  const joined = ['n10', 'n2', 'n1'].map((id) => ({
    ...(STATUS.nodes[0] as NodeSummary),
    id: makeNodeId(id),
  }))
  const { nodes } = clusterViews({ ...STATUS, nodes: joined }, null, new Map())
  assert.deepEqual(
    nodes.map(({ id }) => id),
    ['n1', 'n2', 'n10'],
  )
})
