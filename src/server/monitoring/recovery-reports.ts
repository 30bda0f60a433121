/** Collects what one node knows of the recoveries in a group: the replica layer's reports, and the cases between them. */
import type { ReplicaId } from '../../base/ids.ts'
import { allMembers } from '../../raft/membership.ts'
import type { SpaceGate } from '../../replica/common/space-gate.ts'
import type { AnyGroup } from '../../replica/group/group-factory.ts'
import type { ReplicaRecovery } from '../../replica/group/replica-recovery.ts'
import type { GroupHost } from '../../replica/host/group-host.ts'

type Host = Pick<GroupHost, 'recoveriesOf' | 'recoveryOf'>
type Space = Pick<SpaceGate, 'dataBytesOf' | 'isPeerPaused'>

/** Returns at most one report for each replica. */
export function recoveryReportsOf(group: AnyGroup, host: Host, space: Space): readonly ReplicaRecovery[] {
  const reports = host.recoveriesOf(group.id)
  if (group.health.kind !== 'healthy') return reports.length > 0 ? reports : pendingRepair(group, host)
  // A copy without a sender may be left over while the replica catches up. If it is still needed, the leader reports it.
  if (!group.isLeader) return reports.filter(({ source }) => source !== null)
  const { raft } = group
  return allMembers(raft.membershipAt(raft.lastIndex)).flatMap((replica) => {
    const known = reports.find((report) => report.replica === replica)
    if (known?.phase === 'catch-up')
      return space.isPeerPaused(group.id, replica) ? { ...known, obstacle: 'disk-full' } : known
    return outgoingCopy(group, replica, known?.obstacle ?? null, space) ?? known ?? []
  })
}

/**
 * The leader's view of a copy. It stands in for the receiver's report, which is missing while that node starts.
 * It names no source, because a former leader may be the sender.
 */
function outgoingCopy(
  group: AnyGroup,
  replica: ReplicaId,
  obstacle: ReplicaRecovery['obstacle'],
  space: Space,
): ReplicaRecovery | null {
  const doneBytes = group.snapshotBytesSentTo(replica)
  if (doneBytes === null) return null
  const remainingBytes = Math.max(0, space.dataBytesOf(group.id) - doneBytes)
  const signsOfProgress = group.snapshotKeepalivesSentTo(replica)
  return { replica, source: null, phase: 'copy', doneBytes, signsOfProgress, remainingBytes, obstacle }
}

/** Reports a replica that needs a peer's state between two attempts to repair it, so that its stall is measured across them. */
function pendingRepair({ id, raft, health, isSoleVoter }: AnyGroup, host: Host): readonly ReplicaRecovery[] {
  if (health.kind !== 'unfit' || health.fault.kind === 'refused' || isSoleVoter) return []
  const obstacle = host.recoveryOf(id)?.error?.name === 'diskFull' ? 'disk-full' : null
  return [{ replica: raft.id, source: null, phase: 'waiting', doneBytes: 0, remainingBytes: null, obstacle }]
}
