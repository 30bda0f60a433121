/** Checks from the replicas' own state that automatic balancing converges once the faults have ended. */
import assert from 'node:assert/strict'
import { CONTROL_GROUP } from '../../src/base/ids.ts'
import type { SimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'

const REPLICATION_FACTOR = 3
const POLL_MS = 250
/**
 * How long all nodes must keep reporting balance. A single report may be stale, because a node repeats the last status that
 * it received from the control leader.
 */
const STEADY_MS = 2_000
const TIMEOUT_MS = 100_000

/** Lets time pass until `nodes`, the live data nodes, report balance, and then checks it. */
export async function expectBalance(cluster: SimCluster, nodes: readonly SimNode[]): Promise<void> {
  for (let waitedMs = 0, steadyMs = 0; steadyMs < STEADY_MS; waitedMs += POLL_MS) {
    if (waitedMs >= TIMEOUT_MS)
      assert.fail(`not balanced: ${JSON.stringify(nodes.map(({ running }) => running?.status().balancing))}`)
    await cluster.run(POLL_MS)
    steadyMs = reportsBalanced(nodes) ? steadyMs + POLL_MS : 0
  }
  checkBalance(nodes)
}

/** Whether every node reports balance and no pending changes, and none still runs a replica that has moved to another node. */
function reportsBalanced(nodes: readonly SimNode[]): boolean {
  return nodes.every(({ running, replicas }) => {
    const status = running?.status()
    const isMember = replicas.every(({ raft }) => raft.leader !== null)
    return status?.balancing?.state === 'balanced' && status.changes.length === 0 && isMember
  })
}

/**
 * Checks the replica placement on `nodes`, the live data nodes. With several zones, each group must be spread across them,
 * and the replica counts per node need not be even.
 */
export function checkBalance(nodes: readonly SimNode[]): void {
  const zonesOf = (some: readonly SimNode[]): number => new Set(some.map(({ changes }) => changes.zone)).size
  const wanted = Math.min(REPLICATION_FACTOR, nodes.length)
  const held = nodes.flatMap((node) => node.replicas.map((replica) => ({ ...replica, node })))
  for (const [group, replicas] of Map.groupBy(held, (replica) => replica.group)) {
    const voters = replicas.filter(({ id, raft }) => raft.status().membership.voters.includes(id))
    assert.equal(voters.length, wanted, `live voters of group ${group}`)
    if (group !== CONTROL_GROUP) assert.equal(replicas.length, wanted, `replicas of group ${group}`)
    assert.equal(
      zonesOf(voters.map(({ node }) => node)),
      Math.min(wanted, zonesOf(nodes)),
      `zones of group ${group}`,
    )
  }
  const counts = nodes.map(({ replicas }) => replicas.length)
  if (zonesOf(nodes) === 1)
    assert.ok(Math.max(...counts) - Math.min(...counts) <= 1, `replicas per node: ${counts.join()}`)
}
