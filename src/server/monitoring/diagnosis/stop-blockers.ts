/**
 * Decides whether a node can be stopped: in every group in which it votes, all other voters have caught up, have warm views
 * and form a majority (docs/operations/restarts.md).
 *
 * The decision compares two rounds of `/status`. A voter has caught up if in the second round it has applied what its
 * leader had committed in the first. That holds at any write rate, and needs only fields that every release reports.
 */
import type { GroupId, NodeId } from '../../../base/ids.ts'
import { describeWarmth, isWarming } from '../../common/warmth.ts'
import type { GroupStatus, NodeStatus, ReplicaStatus } from '../node-status.ts'
import { newestOfGroups } from './newest-of-groups.ts'

export type StopBlocker = { readonly group: GroupId; readonly reason: string }

/** The statuses of the nodes that responded. */
export type StatusRound = readonly NodeStatus[]

/** Empty if the node can be stopped. */
export function findStopBlockers(
  node: NodeId,
  before: StatusRound,
  after: StatusRound,
): readonly StopBlocker[] {
  const own = after.find(({ nodeId }) => nodeId === node)
  const gids = after.flatMap(({ groups, groupsElsewhere }) => [
    ...groups.map(({ gid }) => gid),
    ...groupsElsewhere,
  ])
  return [...new Set(gids)]
    .filter((gid) => own === undefined || groupOf(own, gid) !== undefined)
    .sort((left, right) => left - right)
    .flatMap((group) => findReasons(node, group, before, after).map((reason) => ({ group, reason })))
}

function findReasons(node: NodeId, gid: GroupId, before: StatusRound, after: StatusRound): readonly string[] {
  const [earlier, latest] = [newestReport(before, gid), newestReport(after, gid)]
  if (latest === undefined) return ['none of its nodes responds']
  const voters = latest.replicas.filter(({ role }) => role === 'voter')
  const others = voters.filter(({ nodeId }) => nodeId !== node)
  const isChanging = latest.isChangingMembers === true
  if (others.length === voters.length && !isChanging) return []
  if (latest.local?.role !== 'leader') {
    const silent = others.filter((voter) => !after.some(({ nodeId }) => nodeId === voter.nodeId))
    return ['it has no leader', ...silent.map(({ nodeId }) => `${nodeId} does not respond`)]
  }
  if (earlier?.local?.role !== 'leader' || earlier.term !== latest.term)
    return ['its leader has just changed']
  if (isChanging || membersOf(earlier) !== membersOf(latest)) return ['its membership is changing']
  if (others.length <= voters.length / 2)
    return [`it has ${voters.length} of the 3 voters that it needs to keep a quorum without ${node}`]
  return others.flatMap((voter) => findVoterProblem(voter, earlier, after) ?? [])
}

function findVoterProblem(voter: ReplicaStatus, leader: GroupStatus, round: StatusRound): string | null {
  const { nodeId, replicaId } = voter
  const status = round.find((one) => one.nodeId === nodeId)
  if (status === undefined) {
    const isMember = round.some(({ nodes }) => nodes.some(({ id }) => id === nodeId))
    return isMember ? `${nodeId} does not respond` : `the lost replica ${replicaId} has not been replaced yet`
  }
  const state = status.nodes.find(({ id }) => id === nodeId)?.state ?? 'starting'
  if (state !== 'serving') return `${nodeId} is ${state}`
  const { gid } = leader
  const fault = status.storage.troubles.find(({ part }) => part === 'log' || part === `group ${gid}`)
  if (fault !== undefined) return `${nodeId}: ${fault.message}`
  const unready = status.unreadyReplicas.find((replica) => replica.gid === gid)
  if (unready !== undefined) return `${nodeId}: ${unready.reason}`
  const group = groupOf(status, gid)
  if (!group?.local || group.local.role === 'learner') return `${nodeId} is not a voter yet`
  if (group.term !== leader.term || group.leader !== leader.leader)
    return `${nodeId} does not follow the leader`
  const lag = leader.commit - group.local.applied
  if (lag > 0) return `${nodeId} is ${lag} entries behind the leader`
  // A view that does not fit is no blocker, because the restart may be the one that adds memory.
  const { views } = group.local
  return views !== undefined && isWarming(views) ? `${nodeId} is ${describeWarmth(views)}` : null
}

function groupOf({ groups }: NodeStatus, gid: GroupId): GroupStatus | undefined {
  return groups.find((group) => group.gid === gid)
}

function newestReport(round: StatusRound, gid: GroupId): GroupStatus | undefined {
  return newestOfGroups(round.flatMap((status) => groupOf(status, gid) ?? []))[0]
}

function membersOf({ replicas }: GroupStatus): string {
  return replicas.flatMap(({ replicaId, role }) => (role === 'voter' ? [replicaId] : [])).join()
}
