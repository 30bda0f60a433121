/** Decides whether a group has lost its quorum, and from which replica it continues. Pure. */
import type { NodeId, ReplicaId } from '../../../base/ids.ts'
import type { LogPosition } from '../../../base/log-entry.ts'
import { voteOutcome } from '../../../raft/quorum.ts'
import { lastOf, type ReplicaReport } from './replica-report.ts'

/** A replica on a live node. */
export type LiveReplica = ReplicaReport & { readonly replicaId: ReplicaId; readonly nodeId: NodeId }

/** Why a recovery would be unsafe, and what the operator can do instead. */
export type RecoveryRefusal = { readonly reason: string; readonly alternative: string }

/**
 * Whether some live replica can win an election among the live ones. Each replica counts votes by the membership at the end of
 * its own log, so the newest membership alone does not decide this: forcing a group in which an older one can still elect a
 * leader would give it two.
 */
export function hasQuorum(replicas: readonly LiveReplica[]): boolean {
  return replicas.some((candidate) => {
    const voters = replicas.filter((voter) => voter.repairGoal === null && compareLogs(voter, candidate) <= 0)
    const votes = new Map(voters.map(({ replicaId }) => [replicaId, true]))
    const { canCampaign, membership } = candidate
    return canCampaign && membership.voters.length > 0 && voteOutcome(membership, votes) === 'won'
  })
}

/** The intact replicas, the most up-to-date first. Among equal logs, voters come before learners. */
export function rankIntact(replicas: readonly LiveReplica[]): readonly LiveReplica[] {
  return replicas
    .filter(({ defect }) => defect === null)
    .sort(
      (left, right) =>
        compareLogs(right, left) ||
        Number(right.canCampaign) - Number(left.canCampaign) ||
        left.replicaId - right.replicaId,
    )
}

/**
 * Returns the most up-to-date intact replica whose log has every entry that a live replica knows to be committed, because no
 * replica can undo an applied entry. Returns null if all replicas are permanently defective.
 */
export function chooseSurvivor(replicas: readonly LiveReplica[]): LiveReplica | RecoveryRefusal | null {
  const intact = rankIntact(replicas)
  const [newest] = intact
  const pending = replicas.find(
    (one) => one.defect?.isPermanent === false && (newest === undefined || compareLogs(one, newest) > 0),
  )
  if (pending !== undefined)
    return {
      reason: `the best replica of group ${pending.group} is on ${pending.nodeId}, and is unavailable: ${pending.defect?.reason}`,
      alternative: `Fix the storage of ${pending.nodeId} or wait for it, and repeat the command.`,
    }
  if (newest === undefined) return null
  const survivor = intact.find((candidate) => replicas.every(({ commit }) => holds(candidate, commit)))
  if (survivor !== undefined) return survivor
  const { nodeId, group, defect } = replicas.find(({ commit }) => !holds(newest, commit)) as LiveReplica
  return {
    reason: `${nodeId} has committed entries of group ${group} that ${newest.nodeId} lacks, and its own replica is unusable: ${defect?.reason ?? 'it lacks entries that others have committed'}`,
    alternative: `Stop ${nodeId} and add it to --lost, or restore the whole cluster from a backup.`,
  }
}

/** Raft §5.4.1: the later term wins; within one term, the longer log wins. */
function compareLogs(left: ReplicaReport, right: ReplicaReport): number {
  const [ours, theirs] = [lastOf(left), lastOf(right)]
  return ours.term - theirs.term || ours.index - theirs.index
}

/** Whether the replica has a committed entry. Entries up to its base are committed too, so they cannot differ. */
function holds({ base, termEnds }: ReplicaReport, { index, term }: LogPosition): boolean {
  return index <= base.index || termEnds.find((end) => end.index >= index)?.term === term
}
