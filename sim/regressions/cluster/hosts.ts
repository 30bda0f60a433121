/** Helpers for the scenarios in which hosts change their addresses or data directories. */
import assert from 'node:assert/strict'
import { type Scenario, startScenario } from '../../../sim/cluster/scenario.ts'
import type { SimClusterOptions } from '../../../sim/cluster/sim-cluster.ts'
import type { SimNode, SimProgram } from '../../../sim/cluster/sim-node.ts'
import { examine } from '../../../src/server/monitoring/diagnosis/examine.ts'
import type { NodeStatus } from '../../../src/server/monitoring/node-status.ts'
import { startNode } from '../../../src/server/node/node.ts'

/** Runs a node without the Raft checker, which rejects a replica that forgets its log or belongs to another cluster. */
export const UNCHECKED: SimProgram = ({ makeRaft: _checked, ...world }, options) => startNode(world, options)

export type HostScenario = Scenario & { readonly nodes: readonly [SimNode, SimNode, SimNode, ...SimNode[]] }

export async function begin(options: Partial<SimClusterOptions> = {}): Promise<HostScenario> {
  const scenario = await startScenario({ seed: 'hosts', nodes: 3, ...options })
  return { ...scenario, nodes: scenario.cluster.nodes as HostScenario['nodes'] }
}

export function statusOf(node: SimNode): NodeStatus {
  return node.running?.status() ?? assert.fail(`${node.host} is not running`)
}

/** Increments the scenario's counter `times` times; returns its value. */
export async function increment(scenario: Scenario, node: SimNode, times = 1): Promise<number> {
  const client = await scenario.client(node)
  let reply: unknown
  for (let done = 0; done < times; done++)
    reply = await scenario.settle('INCR', client.call('INCR', 'counter'))
  client.close()
  assert.equal((reply as { kind: string }).kind, 'integer', JSON.stringify(reply))
  return Number((reply as { value: unknown }).value)
}

/** Waits until every node is connected to every other one, and every group has a leader and three voters that exist. */
export async function untilRecovered({ cluster }: Scenario): Promise<void> {
  const isRecovered = ({ running, failure }: SimNode): boolean => {
    const status = running?.status()
    if (status === undefined || failure !== null) return false
    const ids = status.nodes.map(({ id }) => id)
    return (
      ids.length === cluster.nodes.length &&
      status.nodes.every(({ state }) => state === 'serving') &&
      status.groups.every(
        ({ leader, replicas }) =>
          leader !== null &&
          replicas.filter(({ role, nodeId }) => role === 'voter' && ids.includes(nodeId)).length === 3,
      )
    )
  }
  for (let waitedMs = 0; !cluster.nodes.every(isRecovered); waitedMs += 100) {
    assert(waitedMs < 20_000, `the cluster has not recovered: ${diagnose(cluster.nodes).join('; ')}`)
    await cluster.run(100)
  }
  await cluster.run(500)
}

/** The findings of `holdfast doctor` about the running nodes. */
export function diagnose(nodes: readonly SimNode[]): readonly string[] {
  const examined = nodes.flatMap(({ running }) => {
    const status = running?.status()
    const node = status?.nodes.find(({ id }) => id === status.nodeId)
    if (status === undefined || node === undefined) return []
    return { node, answer: { status, clockMs: 0, ownClockMs: 0 }, silence: null, closedPorts: [] }
  })
  return examine(examined).map(({ about, what, action }) => `${about}: ${what}. ${action}`)
}
