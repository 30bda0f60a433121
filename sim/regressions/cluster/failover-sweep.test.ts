/** Repeated leader failures and network jitter on a simulated cluster with the default timeouts. `KILLS` lengthens the run. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Scenario, startScenario } from '../../../sim/cluster/scenario.ts'
import type { SimNode } from '../../../sim/cluster/sim-node.ts'

const KILLS = Number(process.env['KILLS'] ?? 24)
/**
 * The number of leader kills before a fresh cluster is used, because simulated restarts slow down as the cluster's history
 * grows.
 */
const KILLS_PER_CLUSTER = 24
const TIMING = { heartbeatMs: 30, electionTimeoutMs: 150 }
/** The maximum failover time, which allows for several split votes. */
const FAILOVER_MS_MAX = 2_000

const raftOf = (node: SimNode, id: number) => node.replicas.find(({ group }) => group === id)?.raft
const leaderOf = (nodes: readonly SimNode[], group: number): SimNode | undefined =>
  nodes.find((node) => raftOf(node, group)?.role === 'leader')

/**
 * Kills a group's leader and returns the virtual milliseconds until each failover phase ended. It then makes one write,
 * which must be write number `count` in this cluster.
 */
async function failOver(
  scenario: Scenario,
  group: number,
  isSilent: boolean,
  count: number,
): Promise<Record<string, number>> {
  const { cluster, settle } = scenario
  const victim = leaderOf(cluster.nodes, group) ?? assert.fail(`group ${group} has no leader`)
  const survivors = cluster.nodes.filter((node) => node !== victim)
  const { id } = raftOf(victim, group) ?? assert.fail()
  const client = await scenario.client(survivors[count % 2] as SimNode)
  const killedMs = cluster.scheduler.nowMs
  const elapsedMs = (): number => cluster.scheduler.nowMs - killedMs
  victim.crash(isSilent ? 'nothing' : 'close', isSilent)
  await cluster.runUntil(
    'detection',
    () => survivors.some((node) => raftOf(node, group)?.leader !== id),
    FAILOVER_MS_MAX,
  )
  const detected = elapsedMs()
  await cluster.runUntil('election', () => leaderOf(survivors, group) !== undefined, FAILOVER_MS_MAX)
  const elected = elapsedMs()
  assert.deepEqual(await settle('INCR', client.call('INCR', 'counter')), { kind: 'integer', value: count })
  const written = elapsedMs()
  assert.ok(written < FAILOVER_MS_MAX, `failover ${count} took ${written} ms`)
  client.close()
  victim.start()
  const hasRejoined = (one: number): boolean =>
    raftOf(victim, one)?.commit === raftOf(leaderOf(survivors, one) ?? victim, one)?.commit &&
    typeof raftOf(victim, one)?.leader === 'number'
  await cluster.runUntil(
    'the node rejoins',
    () => victim.running !== null && [0, 1].every(hasRejoined),
    10_000,
  )
  await cluster.run(200)
  return { detected, elected, written }
}

test('every kill of the control or data leader ends in a bounded failover that loses no write', async (t) => {
  const phases = new Map<string, number[]>()
  for (let done = 0; done < KILLS; done += KILLS_PER_CLUSTER) {
    const scenario = await startScenario({ seed: done + 1, nodes: 3, node: TIMING, remembersFrames: false })
    for (let kill = 1; kill <= Math.min(KILLS_PER_CLUSTER, KILLS - done); kill++) {
      const isSilent = kill % 4 >= 2
      for (const [phase, ms] of Object.entries(await failOver(scenario, kill % 2, isSilent, kill))) {
        const name = `${isSilent ? 'power loss' : 'kill -9'}, ${phase}`
        phases.set(name, [...(phases.get(name) ?? []), ms])
      }
    }
  }
  for (const [name, samples] of phases) {
    samples.sort((left, right) => left - right)
    const at = (share: number) => samples[Math.ceil(share * samples.length) - 1]?.toFixed(0)
    t.diagnostic(`${name}: p50 ${at(0.5)}, p90 ${at(0.9)}, p99 ${at(0.99)}, max ${at(1)} virtual ms`)
  }
})

test('network jitter of up to half the election timeout causes no election', async () => {
  const scenario = await startScenario({ seed: 2, nodes: 3, node: TIMING })
  const { nodes, network } = scenario.cluster
  const client = await scenario.client(nodes[0] as SimNode)
  const terms = () => nodes.flatMap(({ replicas }) => replicas.map(({ raft }) => raft.term))
  const before = terms()
  let value = 0
  for (const maxLatencyMs of [5, 20, 50, TIMING.electionTimeoutMs / 2]) {
    for (const from of nodes)
      for (const to of nodes)
        if (from !== to) network.setLink(from.host, to.host, { minLatencyMs: 0.1, maxLatencyMs })
    for (let write = 0; write < 10; write++) {
      value += 1
      assert.deepEqual(await scenario.settle('INCR', client.call('INCR', 'counter')), {
        kind: 'integer',
        value,
      })
      await scenario.cluster.run(500)
    }
    assert.deepEqual(terms(), before, `jitter of ${maxLatencyMs} ms`)
  }
})
