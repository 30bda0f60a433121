/**
 * An operator restarts every node in turn, some on an empty disk, each as soon as the previous one reports that it is ready.
 * Other faults go on meanwhile. Each report is checked against the Raft state of the node.
 */
import assert from 'node:assert/strict'
import { CONTROL_GROUP, type GroupId } from '../../src/base/ids.ts'
import { findNotReady } from '../../src/server/monitoring/http/http-routes.ts'
import type { NodeStatus } from '../../src/server/monitoring/node-status.ts'
import type { SimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import type { FaultContext, Injectors } from './fault-context.ts'

const POLL_MS = 20
/** A cluster of up to this many nodes assigns every group to every node. */
const REPLICAS = 3

/** The groups in which a node voted when it stopped, and their commit indexes at that time. */
type VoterCommits = ReadonlyMap<GroupId, number>

const restarting = new WeakSet<FaultContext>()

export const ROLLING_RESTART: Injectors = {
  rollingRestart: (context) => {
    if (restarting.has(context)) return false
    restarting.add(context)
    restartInTurn(
      context,
      context.random.shuffle([...context.cluster.nodes]),
      context.random.pick([0, 0.5, 1]),
    )
    return true
  },
}

function restartInTurn(context: FaultContext, [node, ...rest]: readonly SimNode[], wipeShare: number): void {
  if (node === undefined) return void restarting.delete(context)
  const { running } = node
  const { isFrozen, stoppingSinceMs, mayBeDisplacedUntilMs } = context.stateOf(node)
  if (running === null || isFrozen || stoppingSinceMs !== null) return restartInTurn(context, rest, wipeShare)
  const commits = voterCommitsOf(context.cluster, node)
  const wipes = context.random.chance(wipeShare) && mayBeDisplacedUntilMs === 0 && context.atlas.permits(node)
  context.note(node, 'is next in a rolling restart', { wipes })
  if (wipes || context.random.chance(0.3)) context.crash(node, false, context.downMs())
  else context.stop(node)
  if (wipes) context.rejoin(node)
  const diskAtStart = node.disk
  const poll = (): void => {
    if (context.isHealing) return
    const status = node.running === running ? undefined : node.running?.status()
    if (status === undefined || findNotReady(status).length > 0) return context.after(POLL_MS, poll)
    if (!context.stateOf(node).mayBeRemoved && node.failure === null) {
      checkReady(context.cluster, node, status, commits)
      const holdsAll = context.cluster.nodes.length === REPLICAS && status.changes.length === 0
      if (wipes && holdsAll && node.disk === diskAtStart) context.atlas.rebuilt(node)
    }
    restartInTurn(context, rest, wipeShare)
  }
  context.after(POLL_MS, poll)
}

export function voterCommitsOf(cluster: SimCluster, node: SimNode): VoterCommits {
  const voting = node.replicas.filter(({ id, raft }) => raft.membershipAt(raft.commit).voters.includes(id))
  return new Map(voting.map(({ group }) => [group, cluster.checkers.get(group)?.commit ?? 0]))
}

export function checkReady(
  cluster: SimCluster,
  node: SimNode,
  status: NodeStatus,
  commits: VoterCommits,
): void {
  const groups = [...status.groups.map(({ gid }) => gid), ...status.groupsElsewhere]
  for (const [group, commit] of commits) {
    const replica = node.replicas.find((one) => one.group === group)
    const { voters = [], votersOutgoing = [] } = replica?.raft.membershipAt(replica.raft.lastIndex) ?? {}
    const votes = replica !== undefined && voters.includes(replica.id)
    // In a larger cluster, the replica may have moved to another node meanwhile. If it was down, its own log does not say so.
    const hasMoved =
      !votes || cluster.checkers.get(group)?.wasRemoved(replica.id, replica.raft.lastIndex) === true
    const isAssigned = cluster.nodes.length <= REPLICAS || (!hasMoved && status.changes.length === 0)
    if (!groups.includes(group) || !isAssigned) continue
    const claim = `${node.host} reports that it is ready, but its replica of group ${group}`
    assert(votes && !replica.raft.isRepairing, `${claim} does not vote`)
    assert(votersOutgoing.length === 0 || votersOutgoing.includes(replica.id), `${claim} is still joining`)
    // Skip the control group, which may have no leader to catch up with.
    if (group === CONTROL_GROUP) continue
    const { appliedIndex } = replica.raft
    assert(appliedIndex >= commit, `${claim} has applied ${appliedIndex} of ${commit} entries`)
  }
}
