/**
 * Liveness checks that run after the faults, each within a bounded time:
 *
 * - A majority makes progress on its own.
 * - Once all faults are healed, all replicas converge.
 * - A healthy leader is not deposed.
 * - A leadership transfer reaches its target, even under load.
 * - A leader that can send but not receive is replaced.
 */
import assert from 'node:assert/strict'
import type { ReplicaId } from '../../src/base/ids.ts'
import { makeReplicaId } from '../../src/base/ids.ts'
import { makeLogIndex, makeTerm } from '../../src/base/log-entry.ts'
import { allMembers, isJoint } from '../../src/raft/membership.ts'
import type { RaftWorld } from './raft-world.ts'

/** A replica that was removed long ago, does not know it, and does not use pre-vote. */
const REMOVED_REPLICA = makeReplicaId(99)
/**
 * The number of message rounds per tick. It is far more than a leadership transfer needs, which is two messages and an
 * election.
 */
const ROUNDS_PER_TICK = 40

/** With every replica restarted and connected, all reach the same state. */
export function proveHealing(world: RaftWorld): void {
  for (const host of world.hosts) if (!host.isRunning) host.start()
  const before = world.checker.commit
  world.runUntil('everything healed', () => isConverged(world, before))
}

/** Any majority with intact logs makes progress on its own. */
export function proveMajority(world: RaftWorld, voters: readonly ReplicaId[]): void {
  const corrupt = world.hosts.filter((host) => host.isCorrupt)
  const others = world.random.shuffle(world.hosts.filter((host) => !host.isCorrupt))
  const minority = Math.floor((voters.length - 1) / 2)
  if (corrupt.length > minority) return
  const down = [...corrupt, ...others].slice(0, minority)
  for (const host of world.hosts) {
    const isDown = down.includes(host)
    if (isDown && host.isRunning) host.crash(host.pendingWrites, 0)
    if (!isDown && !host.isRunning) host.start()
  }
  const before = world.checker.commit
  world.runUntil('isolating a majority', () => world.checker.commit > before)
}

/** Neither a replica that returns from a partition nor a non-member with a high term deposes the leader. */
export function proveStability(world: RaftWorld, electionTicks: number): void {
  const { leader, hosts } = world
  const { term } = leader.raft
  const { voters } = leader.raft.status().membership
  const alone = world.random.pick(hosts.filter((host) => host !== leader || hosts.length === 1))
  if (voters.length >= 3 && alone !== leader) {
    world.isolate(alone)
    world.runFor(3 * electionTicks)
    world.setSides(null)
  }
  world.runFor(electionTicks)
  for (const to of voters) {
    const host = hosts.find((each) => each.id === to)
    const lastLog = { term: makeTerm(term + 4), index: makeLogIndex(10_000) }
    const message = { from: REMOVED_REPLICA, to, term: makeTerm(term + 5), lastLog }
    host?.call((raft) => raft.step({ kind: 'vote', ...message, isTransfer: false }))
    host?.call((raft) => raft.step({ kind: 'preVote', ...message }))
  }
  world.runFor(electionTicks)
  const isUndisturbed = leader.raft.role === 'leader' && leader.raft.term === term
  assert(isUndisturbed, `leader ${leader.id} of term ${term} was deposed unnecessarily`)
}

/**
 * Checks that a leadership transfer succeeds while clients write as fast as the network allows, so that the target may lack
 * the latest entries. The target must lead in the very next term, which shows that no other replica was elected and no
 * election was repeated.
 */
export function proveTransfer(world: RaftWorld, electionTicks: number): void {
  const { leader } = world
  const { term } = leader.raft
  const { voters } = leader.raft.status().membership
  const to = world.random.pick(voters)
  const target = world.hosts.find((host) => host.id === to)
  assert(target !== undefined)
  if (target === leader) return
  for (let writes = world.random.below(4); writes > 0; writes--) {
    world.propose(leader)
    leader.takeAllReadys()
  }
  assert(
    leader.call((raft) => raft.transferLeadership(to)),
    `leader ${leader.id} cannot transfer leadership to ${to}`,
  )
  for (let ticks = 0; ticks < electionTicks; ticks++) {
    for (let rounds = 0; rounds < ROUNDS_PER_TICK; rounds++) {
      if (leader.raft.role === 'leader') world.propose(leader)
      if (!world.runRound()) break
    }
    for (const host of world.awake) host.call((raft) => raft.tick())
  }
  const { role } = target.raft
  assert(
    role === 'leader' && target.raft.term === term + 1,
    `leader ${leader.id} of term ${term} transferred leadership to ${to}, which is ${role} in term ${target.raft.term}`,
  )
}

/** A leader that can send but not receive must be replaced. */
export function proveDeafLeader(world: RaftWorld): void {
  const { leader } = world
  const { voters } = leader.raft.status().membership
  if (voters.length < 3) return
  world.deaf = leader.id
  const before = world.checker.commit
  world.runUntil(
    'the leader stopped receiving messages',
    () => world.checker.commit > before && world.leader !== leader,
  )
  world.deaf = null
}

function isConverged(world: RaftWorld, commitBefore: number): boolean {
  const leaders = world.hosts.filter((host) => host.raft.role === 'leader')
  // An isolated leader may not have stepped down yet, so take the one with the latest term.
  const leader = leaders.sort((left, right) => right.raft.term - left.raft.term)[0]
  if (leader === undefined || leader.raft.commit <= commitBefore) return false
  const { membership } = leader.raft.status()
  if (isJoint(membership)) return false
  const members = allMembers(membership)
  return world.hosts
    .filter((host) => members.includes(host.id))
    .every((host) => {
      const { applied } = host.raft.status()
      return applied === leader.raft.commit && host.state.digest === leader.state.digest && !host.isCorrupt
    })
}
