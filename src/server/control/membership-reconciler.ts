/**
 * Reconciles a group's membership with the catalog. The group's leader runs it, one step at a time.
 *
 * New replicas join as learners until they have caught up. One joint consensus change then promotes them and removes
 * the departing voters, so a quorum never depends on a replica that is not ready.
 */
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import { CONTROL_GROUP } from '../../base/ids.ts'
import type { Membership } from '../../raft/membership.ts'
import type { RaftStatus } from '../../raft/raft.ts'
import type { AnyGroup } from '../../replica/group/group-factory.ts'
import type { Catalog } from '../../state/cluster/catalog.ts'
import { controlVoters } from '../../state/cluster/replicas.ts'
import type { VoterWarmUp } from './voter-warm-up.ts'

/** A learner within this many entries of the commit index may be promoted. */
const CAUGHT_UP_ENTRIES = 1_000

export type Members = { readonly voters: readonly ReplicaId[]; readonly learners: readonly ReplicaId[] }

const NOOP_RESPONDER: Members = { voters: [], learners: [] }

/** The desired membership; empty if the catalog has none. All other nodes are control group learners, to get the catalog. */
export function wantedMembers(catalog: Catalog, group: GroupId): Members {
  if (group === CONTROL_GROUP) {
    const voters = controlVoters(catalog)
    const all = catalog.nodes.map(({ replicaId }) => replicaId)
    return { voters, learners: all.filter((replica) => !voters.includes(replica)) }
  }
  // The bootstrap node stays the only member until the catalog records the group's creation.
  const found = catalog.groups.find((one) => one.group === group && one.founding?.isMade !== false)
  return found === undefined ? NOOP_RESPONDER : { voters: found.replicas, learners: [] }
}

/** The next change to propose, or null when there is nothing to do (yet). */
export function nextMembership(status: RaftStatus, wanted: Members): Members | null {
  if (status.role !== 'leader' || status.membershipPending) return null
  const { voters, votersOutgoing, learners } = status.membership
  if (votersOutgoing.length > 0 || wanted.voters.length === 0) return null
  const known = new Set([...voters, ...learners])
  const missing = [...wanted.voters, ...wanted.learners].filter((replica) => !known.has(replica))
  if (missing.length > 0) {
    const all = new Set([...wanted.voters, ...wanted.learners])
    return { voters, learners: sorted([...learners.filter((replica) => all.has(replica)), ...missing]) }
  }
  const isReady = wanted.voters.every((replica) => voters.includes(replica) || isCaughtUp(status, replica))
  if (!isReady) return null
  const isFilling = (one: ReplicaId): boolean =>
    !voters.includes(one) &&
    isRepairing(status, one) &&
    (status.progress?.get(one)?.match ?? 0) < status.commit
  if (wanted.voters.some(isFilling)) return null
  const hasRepairingNewVoter = wanted.voters.some((one) => !voters.includes(one) && isRepairing(status, one))
  if (hasRepairingNewVoter && !canCommit(status, wanted.voters)) return withoutDeadVoters(status, wanted)
  // If all current voters are healthy, the new replica's repair will finish, so wait for it. Promoting it now would replace a
  // working voter with one that cannot vote.
  if (hasRepairingNewVoter && voters.every((one) => isAlive(status, one) && !isRepairing(status, one)))
    return null
  const isPresent = isSame(voters, wanted.voters) && isSame(learners, wanted.learners)
  return isPresent ? null : { voters: sorted(wanted.voters), learners: sorted(wanted.learners) }
}

/**
 * A replica that may have lost its persisted vote counts towards a quorum only once every voter has reported its term or
 * been removed (raft/repair.ts). A change that needs it in order to remove a dead voter would never commit and would block
 * the log, so dead voters are removed first.
 */
function withoutDeadVoters(status: RaftStatus, wanted: Members): Members | null {
  const { voters, learners } = status.membership
  const staying = voters.filter((replica) => wanted.voters.includes(replica) || isAlive(status, replica))
  return staying.length < voters.length && canCommit(status, staying) ? { voters: staying, learners } : null
}

function canCommit(status: RaftStatus, voters: readonly ReplicaId[]): boolean {
  const counting = voters.filter((one) => isAlive(status, one) && !isRepairing(status, one))
  return counting.length > voters.length / 2
}

function isRepairing({ progress }: RaftStatus, replica: ReplicaId): boolean {
  return progress?.get(replica)?.isRepairing === true
}

function isAlive({ id, progress }: RaftStatus, replica: ReplicaId): boolean {
  return replica === id || progress?.get(replica)?.recentlyActive === true
}

/** By group: the last catalog and membership that were found to match. Usually neither changes. */
const settled = new WeakMap<AnyGroup, { readonly catalog: Catalog; readonly membership: Membership }>()

/** Proposes the group's next membership change, if one is needed. Call periodically. */
export function keepMembership(group: AnyGroup, catalog: Catalog, warmUp: VoterWarmUp): void {
  const { id, raft } = group
  if (raft.role !== 'leader') return
  const before = settled.get(group)
  const present = raft.membershipAt(raft.lastIndex)
  if (before?.catalog === catalog && before.membership === present) return
  const status = raft.status()
  const wanted = wantedMembers(catalog, id)
  const { membership, membershipPending } = status
  const isPresent = isSame(membership.voters, wanted.voters) && isSame(membership.learners, wanted.learners)
  if (isPresent && !membershipPending && membership.votersOutgoing.length === 0) {
    settled.set(group, { catalog, membership: present })
    return
  }
  const mustGo = wanted.voters.length > 0 && !wanted.voters.includes(raft.id)
  const next = nextMembership(status, mustGo ? withVoter(wanted, raft.id) : wanted)
  if (next !== null) {
    if (mayWaitForViews(status, wanted, next) && !warmUp.allows(group, membership.voters, wanted.voters))
      return
    if (raft.proposeMembership(next).kind === 'accepted') group.schedule()
    return
  }
  const isReplaced =
    !status.membershipPending && wanted.voters.every((one) => status.membership.voters.includes(one))
  // Transfer leadership and let the next leader remove this replica, which avoids an election timeout.
  if (mustGo && isReplaced) group.handOver()
}

/** Only the replacement of working voters waits. A change that restores or adds fault tolerance does not. */
function mayWaitForViews(status: RaftStatus, wanted: Members, next: Members): boolean {
  const { voters } = status.membership
  return (
    !isSame(voters, next.voters) &&
    voters.some((one) => !wanted.voters.includes(one)) &&
    voters.every((one) => isAlive(status, one) && !isRepairing(status, one))
  )
}

/** Whether the committed voters are exactly the desired ones. */
export function isComplete(catalog: Catalog, group: AnyGroup): boolean {
  const { membership, membershipPending } = group.raft.status()
  const { voters } = wantedMembers(catalog, group.id)
  return !membershipPending && voters.length > 0 && isSame(membership.voters, voters)
}

function withVoter({ voters, learners }: Members, replica: ReplicaId): Members {
  return { voters: [...voters, replica], learners: learners.filter((one) => one !== replica) }
}

/** Whether the replica is active and has nearly all committed entries. */
export function isCaughtUp(status: RaftStatus, replica: ReplicaId): boolean {
  const progress = status.progress?.get(replica)
  return (
    progress !== undefined &&
    progress.recentlyActive &&
    progress.state === 'replicate' &&
    progress.match + CAUGHT_UP_ENTRIES >= status.commit
  )
}

function sorted(replicas: readonly ReplicaId[]): readonly ReplicaId[] {
  return [...new Set(replicas)].sort((left, right) => left - right)
}

function isSame(left: readonly ReplicaId[], right: readonly ReplicaId[]): boolean {
  return left.length === right.length && sorted(left).every((replica, at) => replica === sorted(right)[at])
}

/** The voters that could take over from this leader at once. A voter with a slow disk would only give the leadership back. */
export function successorsOf(group: AnyGroup): readonly ReplicaId[] {
  return caughtUpVotersOf(group).filter((voter) => !group.isDiskSlowOn(voter))
}

/** The other voters that keep up with this leader and count towards its quorum. */
export function caughtUpVotersOf({ raft }: AnyGroup): readonly ReplicaId[] {
  const status = raft.status()
  return status.membership.voters.filter(
    (voter) =>
      voter !== raft.id && isCaughtUp(status, voter) && status.progress?.get(voter)?.isRepairing !== true,
  )
}
