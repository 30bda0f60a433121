/** Each fault is injected into a simulated cluster; the doctor's checks and the alerts must find it, and then clear. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Scenario, startScenario } from '../../../../sim/cluster/scenario.ts'
import type { SimNode } from '../../../../sim/cluster/sim-node.ts'
import { STATUS } from '../../../../test/support/node-status.ts'
import { createMeasurements } from '../../common/measurements.ts'
import type { NodeStatus } from '../node-status.ts'
import { examinePerformance, PERFORMANCE_LIMITS } from './examine-performance.ts'

const statusesOf = ({ cluster }: Scenario): readonly NodeStatus[] =>
  cluster.nodes.flatMap((node) => node.running?.status() ?? [])

const findings = (statuses: readonly NodeStatus[]): string =>
  examinePerformance(statuses, PERFORMANCE_LIMITS)
    .map(({ severity, about, what }) => `${severity} ${about}: ${what}`)
    .join('\n')

const fires = (scenario: Scenario, alert: string): boolean =>
  statusesOf(scenario).some(({ alerts }) => alerts.some(({ name }) => name === alert))

/** Fewer heartbeats make a simulated minute cheap. */
const TIMING = { heartbeatMs: 200, electionTimeoutMs: 1_000 }

test('a slow link is reported from both ends, and other links are not reported', async () => {
  const scenario = await startScenario({ seed: 1, nodes: 3, node: TIMING })
  await scenario.cluster.run(9_000)
  assert.equal(findings(statusesOf(scenario)), '')
  scenario.cluster.network.setLink('n1', 'n3', { minLatencyMs: 80, maxLatencyMs: 81 })
  await scenario.cluster.run(9_000)
  const [n1, , n3] = statusesOf(scenario).map(({ nodeId }) => nodeId)
  const slow = (from?: string, to?: string): string =>
    `warning node ${from}: slow peer: the median round trip to ${to} is 8\\d.\\d ms \\(limit 50 ms\\)`
  assert.match(findings(statusesOf(scenario)), new RegExp(`^${slow(n1, n3)}\n${slow(n3, n1)}$`))
  scenario.cluster.network.heal()
  await scenario.cluster.run(9_000)
  assert.equal(findings(statusesOf(scenario)), '')
})

test('round trips that wait for a CPU are reported as such, unless the delays are too short to explain them', async () => {
  let delayMs = 60
  const scenario = await startScenario({
    seed: 1,
    nodes: 3,
    node: { ...TIMING, eventLoopDelayMs: () => delayMs },
  })
  scenario.cluster.network.setLink('n1', 'n3', { minLatencyMs: 160, maxLatencyMs: 161 })
  await scenario.cluster.run(12_000)
  const busy = (node: string): string =>
    `warning node ${node}: short of CPU time: event loop delays of 60 ms (99th percentile) slow its round trips to peers`
  assert.equal(findings(statusesOf(scenario)), `${busy('n1')}\n${busy('n3')}`)
  delayMs = 30
  assert.match(findings(statusesOf(scenario)), /^warning node n1: slow peer.*\nwarning node n3: slow peer.*$/)
})

test('commits that wait for stalled disks are reported and raise an alert; an idle group does not', async () => {
  const scenario = await startScenario({ seed: 1, nodes: 3, node: TIMING })
  const { nodes } = scenario.cluster
  await scenario.cluster.run(25_000)
  assert.deepEqual([findings(statusesOf(scenario)), fires(scenario, 'HoldfastCommitStalled')], ['', false])
  const client = await scenario.client(nodes[0] as SimNode)
  for (const { disk } of nodes) disk.setFaults(() => ({ kind: 'stall' }))
  void client.call('SET', 'k', 'v')
  await scenario.cluster.run(30_000)
  assert.ok(fires(scenario, 'HoldfastCommitStalled'))
  assert.match(findings(statusesOf(scenario)), /^critical group 1: commits are stalled: .* waited 2\d s$/m)
  for (const { disk } of nodes) {
    disk.setFaults(null)
    disk.releaseStalls()
  }
  await scenario.cluster.run(15_000)
  assert.deepEqual([findings(statusesOf(scenario)), fires(scenario, 'HoldfastCommitStalled')], ['', false])
})

test('a move whose target cannot apply it is reported and raises an alert at the configured threshold', async () => {
  const alertThresholds = new Map([['HoldfastSlotMoveStuck', 20_000]])
  const scenario = await startScenario({
    seed: 1,
    nodes: 1,
    node: { ...TIMING, dataGroups: 2, alertThresholds },
  })
  const [node] = scenario.cluster.nodes as [SimNode]
  const client = await scenario.client(node)
  await scenario.settle('MOVE', client.call('HOLDFAST.PLACEMENT', 'MOVE', '0', '99', '2'))
  node.disk.setFaults(() => ({ kind: 'stall' }))
  await scenario.cluster.run(15_000)
  assert.equal(fires(scenario, 'HoldfastSlotMoveStuck'), false)
  await scenario.cluster.run(20_000)
  const alert = node.running?.status().alerts.find(({ name }) => name === 'HoldfastSlotMoveStuck')
  assert.equal(alert?.summary, 'A slot migration has made no progress for 20 seconds')
  assert.match(
    findings(statusesOf(scenario)),
    /^warning move 1: slots 0-99 have made no progress from group 1 to group 2 for 3\d s$/m,
  )
  node.disk.setFaults(null)
  node.disk.releaseStalls()
  await scenario.cluster.run(15_000)
  assert.deepEqual([node.running?.status().migrations, fires(scenario, 'HoldfastSlotMoveStuck')], [[], false])
})

test('a slow disk is reported by its median sync, not by one outlier', async () => {
  let nowMs = 0
  const { openCalls } = createMeasurements({ monotonicMs: () => nowMs })
  const after = async (count: number, tookMs: number): Promise<string> => {
    for (let sync = 0; sync < count; sync++) {
      const call = openCalls.time('log-append', Promise.resolve())
      nowMs += tookMs
      await call
    }
    return findings([
      { ...STATUS, storage: { ...STATUS.storage, syncLatency: openCalls.recent('log-append') } },
    ])
  }
  assert.deepEqual([await after(0, 0), await after(1, 900), await after(100, 2)], ['', '', ''])
  assert.equal(
    await after(40, 120),
    'warning node n1: slow disk: the median of the last 64 WAL syncs is 120.0 ms (limit 50 ms)',
  )
  assert.equal(await after(40, 2), '')
  assert.match(await after(64, 120), /slow disk/)
  nowMs += 300_000
  assert.equal(await after(0, 0), '', 'the samples of an idle node expire')
})

test('low inodes are reported, except on file systems without a fixed inode count', () => {
  const withInodes = (freeInodes: number, totalInodes: number): string =>
    findings([{ ...STATUS, storage: { ...STATUS.storage, freeInodes, totalInodes } }])
  assert.deepEqual([withInodes(300, 1_000), withInodes(0, 0)], ['', ''])
  assert.match(withInodes(299, 1_000), /^warning node n1: only 299 of 1000 inodes are free/)
  assert.match(withInodes(99, 1_000), /^critical /)
  assert.equal(withInodes(300_000, 16_000_000), '')
  assert.match(withInodes(299_999, 16_000_000), /^warning /)
})
