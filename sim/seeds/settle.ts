/** Waits until a healed cluster has finished its changes and all replicas have converged. */
import { expectBalance } from '../checkers/balance.ts'
import type { SimCluster } from '../cluster/sim-cluster.ts'
import { isUpgraded } from '../faults/rolling-upgrade.ts'
import type { SeedPlan } from './seed-plan.ts'

export const SETTLE_MS = 10_000
/** The timeout for slot moves to finish. A move may first wait for its target group to delete the keys of an earlier move. */
export const MOVES_MS = 100_000
/**
 * The convergence timeout when frame faults are enabled. Unlike TCP they can drop a reply, and a snapshot transfer then
 * waits for a long timeout.
 */
const SETTLE_MS_OF_LOST_FRAMES = 45_000
const POLL_MS = 10

export async function settle(cluster: SimCluster, plan: SeedPlan): Promise<void> {
  const baseMs = plan.faults.weights.has('frameFaults') ? SETTLE_MS_OF_LOST_FRAMES : SETTLE_MS
  const limitMs = (): number => baseMs + backlogMs(cluster, plan)
  await pollUntil(
    cluster,
    'every change of nodes, groups and slots ends',
    () => !isChanging(cluster),
    MOVES_MS,
  )
  await pollUntil(cluster, 'the cluster version rises', () => isUpgraded(cluster), limitMs())
  if (plan.balancing !== null) await expectBalance(cluster, cluster.nodes)
  await pollUntil(cluster, 'the replicas settle', () => haveConverged(cluster), limitMs())
  await pollUntil(cluster, 'all engines are healthy', () => hasHealthyEngines(cluster), SETTLE_MS)
}

/** Runs the cluster until a condition holds that is too expensive to evaluate after each event. */
export function pollUntil(
  cluster: SimCluster,
  what: string,
  condition: () => boolean,
  limitMs: number,
): Promise<void> {
  const { scheduler } = cluster
  let nextMs = 0
  const isTrue = (): boolean => {
    if (scheduler.nowMs < nextMs) return false
    nextMs = scheduler.nowMs + POLL_MS
    return condition()
  }
  return cluster.runUntil(what, isTrue, limitMs)
}

/**
 * The extra time that replicas may need to apply their committed entries. A restarted replica replays its WAL, with one or
 * two uncached engine reads for each entry.
 */
function backlogMs({ nodes }: SimCluster, plan: SeedPlan): number {
  const states = nodes.flatMap(({ replicas }) => replicas.map(({ raft }) => raft.status()))
  const entries = Math.max(0, ...states.map(({ commit, applied }) => commit - applied))
  return 2 * entries * plan.engineLatencyMsMax
}

function isChanging({ nodes }: SimCluster): boolean {
  return nodes.some(({ running, failure }) => {
    const status = running?.status()
    return status === undefined || failure !== null || status.moves > 0 || status.changes.length > 0
  })
}

/**
 * Whether no node has a corrupt engine left. The scrub finds corruption that no read has hit, and the node then replaces
 * that engine.
 */
function hasHealthyEngines({ nodes }: SimCluster): boolean {
  return nodes.every((node) => {
    const groups = node.running?.status().groups ?? []
    return !node.hasCorruptEngines && groups.every(({ local }) => local?.healthy !== false)
  })
}

/** Whether all replicas of each group have applied the same last entry. */
function haveConverged({ nodes }: SimCluster): boolean {
  const applied = new Map<number, number>()
  for (const node of nodes) {
    for (const { group, raft } of node.replicas) {
      const status = raft.status()
      const common = applied.get(group) ?? status.lastIndex
      applied.set(group, common)
      if (status.applied !== common || status.lastIndex !== common) return false
    }
  }
  return true
}
