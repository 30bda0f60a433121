/** Cuts the power after each log entry of a slot migration in turn, on real nodes in the simulator. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { slotOf } from '../../src/state/keys/slot.ts'
import { type Scenario, startScenario } from '../cluster/scenario.ts'
import type { SimNode } from '../cluster/sim-node.ts'

const TAG = 'bar'
const SLOT = String(slotOf(TAG))
const KEYS = Array.from({ length: 5 }, (_, at) => `{${TAG}}${at}`)
/** The minimum number of steps in a slot move: receive, send, compare, import, freeze, take over, release and end. */
const STEPS_MIN = 8

const groupsOf = (node: SimNode) => node.running?.status().groups ?? []
const leaderOf = ({ cluster }: Scenario, gid: number): SimNode[] =>
  cluster.nodes.filter((node) =>
    groupsOf(node).some((group) => group.gid === gid && group.local?.role === 'leader'),
  )

/** The number of committed entries, summed over all three groups. */
function committedEntries({ cluster }: Scenario): number {
  const groups = cluster.nodes.flatMap(groupsOf)
  return [0, 1, 2].reduce(
    (sum, gid) => sum + Math.max(...groups.map((group) => (group.gid === gid ? group.commit : 0))),
    0,
  )
}

const VICTIMS: Readonly<
  Record<string, (scenario: Scenario, from: number, to: number) => readonly SimNode[]>
> = {
  'the source leader': (scenario, from) => leaderOf(scenario, from),
  'the target leader': (scenario, _from, to) => leaderOf(scenario, to),
  'every node': ({ cluster }) => cluster.nodes,
}

for (const [name, choose] of Object.entries(VICTIMS)) {
  test(`a power loss on ${name} after each step of a slot move loses and duplicates nothing`, async () => {
    const scenario = await startScenario({
      seed: 5,
      nodes: 3,
      node: { dataGroups: 2, heartbeatMs: 100, electionTimeoutMs: 300 },
    })
    const { cluster, settle } = scenario
    const hasEnded = (): boolean => cluster.nodes.every((node) => node.running?.status().moves === 0)
    for (let step = 0, isPastEnd = false; !isPastEnd; step++) {
      const [from, to] = step % 2 === 0 ? [1, 2] : [2, 1]
      const client = await scenario.client(cluster.nodes[0] as SimNode)
      for (const key of KEYS)
        assert.deepEqual(await settle('INCR', client.call('INCR', key)), { kind: 'integer', value: step + 1 })
      assert.deepEqual(await settle('DBSIZE', client.call('DBSIZE')), { kind: 'integer', value: KEYS.length })
      const before = committedEntries(scenario)
      void client.call('HOLDFAST.PLACEMENT', 'MOVE', SLOT, SLOT, String(to))
      await cluster.runUntil(`step ${step}`, () => committedEntries(scenario) > before + step, 10_000)
      isPastEnd = step >= STEPS_MIN && hasEnded()
      const victims = choose(scenario, from, to)
      assert.ok(victims.length > 0)
      for (const victim of victims) victim.crash('nothing', true)
      await cluster.run(1_000)
      for (const victim of victims) victim.start()
      const owns = (node: SimNode): boolean =>
        groupsOf(node).some(
          ({ gid, slots }) =>
            gid === to && slots.some(([first, last]) => first <= Number(SLOT) && Number(SLOT) <= last),
        )
      await cluster.runUntil(
        `the move ends after step ${step}`,
        () => hasEnded() && cluster.nodes.every(owns),
        60_000,
      )
      await cluster.run(3_000)
    }
  })
}
