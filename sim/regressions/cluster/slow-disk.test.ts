/** A node whose disk is slow or hung leads nothing until the disk recovers, unless the other disks are no better. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { POLL_MS } from '../../../src/server/monitoring/node-monitor.ts'
import { CONTROLS, FAULTS } from '../../availability/partial-faults.ts'
import { ARCHIVED_GROUPS, moveLeader } from '../../availability/run-availability.ts'
import { startScenario } from '../../cluster/scenario.ts'
import { connectScenarioClient } from '../../cluster/scenario-client.ts'
import type { SimNode } from '../../cluster/sim-node.ts'
import { createSimObjectStore } from '../../object-store/object-store.ts'

const WRITE_PAUSE_MS = 30

/** The victim leads the control group and one of two data groups. It has the lowest ID, so it would campaign first. */
async function begin() {
  const lines: string[] = []
  const scenario = await startScenario({
    seed: 'slow disk',
    nodes: 3,
    bucket: createSimObjectStore(),
    node: ARCHIVED_GROUPS,
    onLine: (line) => lines.push(line),
  })
  const { cluster } = scenario
  // Nodes receive their IDs in the order in which they join, and the IDs determine a leader's successor.
  const byId = cluster.nodes.toSorted((left, right) => idOf(left) - idOf(right))
  const [victim, peer, third] = byId as [SimNode, SimNode, SimNode]
  for (const [group, node] of [victim, victim, peer].entries()) await moveLeader(scenario, group, node)
  const client = await connectScenarioClient(scenario, third)
  /** Writes to both data groups, and returns the longest wait. */
  const write = async (forMs: number, through = client): Promise<number> => {
    const { scheduler } = cluster
    let longestMs = 0
    for (const endMs = scheduler.nowMs + forMs; scheduler.nowMs < endMs; await cluster.run(WRITE_PAUSE_MS)) {
      const startedMs = scheduler.nowMs
      assert.equal(await through.call('SET a 1', 'SET b 1', 'GET a'), '1')
      longestMs = Math.max(longestMs, scheduler.nowMs - startedMs)
    }
    return longestMs
  }
  await write(300)
  return { scenario, cluster, victim, peer, third, forMs: 60_000, write, lines }
}

const idOf = ({ replicas }: SimNode): number => replicas[0]?.raft.id ?? assert.fail('no replica')
const leads = ({ replicas }: SimNode): boolean => replicas.some(({ raft }) => raft.role === 'leader')
const electionsOn = ({ replicas }: SimNode): number => replicas.reduce((sum, { raft }) => sum + raft.term, 0)
const isSlow = ({ running }: SimNode): boolean => running?.status().storage.slowDisk === true
const hasAlert = ({ running }: SimNode): boolean =>
  running?.status().alerts.some(({ name }) => name === 'HoldfastSlowDisk') === true

for (const fault of ['slowSyncs', 'hungDisk'] as const)
  test(`a node hands over all leadership within a second, and delays no more writes: ${fault}`, async () => {
    const run = await begin()
    const { scenario, cluster, victim, write, lines } = run
    FAULTS[fault](run)
    await write(1_000)
    assert(!leads(victim), 'the node with the faulty disk still leads')
    await write(1_000)
    assert((await write(POLL_MS)) < 100, 'a write through a healthy node waited')
    assert(
      (await write(300, await connectScenarioClient(scenario, victim))) < 100,
      'a call waited for the faulty disk',
    )
    assert.deepEqual(cluster.nodes.map(hasAlert), [true, false, false])
    assert.equal(lines.filter((line) => line.includes('the disk is slow or hung')).length, 1)
  })

test('neither the balancer nor a stopping leader offers leadership to a slow node that has caught up', async () => {
  const run = await begin()
  const { scenario, cluster, victim, peer, third, write } = run
  FAULTS.slowSyncs(run)
  await write(1_500)
  for (const group of [0, 1, 2]) await moveLeader(scenario, group, third)
  const campaigns = (): boolean => victim.replicas.some(({ raft }) => raft.role === 'candidate')
  await cluster.runUntil('the balancer moves a group', () => campaigns() || leads(peer), 20_000)
  assert(!campaigns(), 'the balancer chose the slow node')
  await cluster.run(1_000)
  // The victim is the next voter in ring order.
  void third.running?.stop()
  await cluster.runUntil('the leader hands over', () => campaigns() || !leads(third), 1_000)
  assert(!campaigns(), 'the stopping leader chose the slow node')
})

test('a node with a slow disk lets another win the election, and recovers while idle', async () => {
  const run = await begin()
  const { cluster, victim, peer, third, write } = run
  const repair = FAULTS.slowSyncs(run)
  await write(1_500)
  await cluster.run(1_000)
  peer.crash('reset', false)
  const isElected = (): boolean => leads(victim) || third.replicas.every(({ raft }) => raft.role === 'leader')
  await cluster.runUntil('the groups elect leaders', isElected, 5_000)
  assert(!leads(victim), 'the node with the slow disk won an election')
  repair()
  await cluster.runUntil('the disk counts as healthy', () => !isSlow(victim), 8_000)
  await cluster.runUntil('the balancer returns a group', () => leads(victim), 20_000)
})

test('leadership stays put if all disks are slow', async () => {
  const run = await begin()
  const before = electionsOn(run.peer)
  const repair = CONTROLS.allDisksSlow(run)
  await run.write(10_000)
  repair()
  await run.write(1_000)
  assert.equal(electionsOn(run.peer), before)
  assert(!run.cluster.nodes.some(isSlow))
})

test('a process that pauses during a sync does not blame its disk', async () => {
  const run = await begin()
  const repair = FAULTS.hungSyncs(run)
  await run.write(200)
  const thaw = FAULTS.frozenProcess(run)
  await run.write(2_000)
  thaw()
  await run.cluster.run(50)
  repair()
  await run.write(500)
  assert(!isSlow(run.victim))
})
