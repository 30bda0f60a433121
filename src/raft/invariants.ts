/**
 * The invariants of a single replica between any two calls. Tests and the simulator check them after every
 * step. This is expensive, because it walks the whole log. Invariants across replicas are in
 * sim/raft/raft-checker.ts.
 */
import assert from 'node:assert/strict'
import type { LogIndex } from '../base/log-entry.ts'
import { EntryKind } from '../base/log-entry.ts'
import type { Core } from './core.ts'
import { isRepairing, mayBeNeeded } from './core.ts'
import { allMembers, isSameMembership } from './membership.ts'
import { decodeMembership } from './membership-codec.ts'

export function checkInvariants(core: Core): void {
  checkPositions(core)
  checkLog(core)
  checkRole(core)
  checkLeader(core)
}

function checkPositions(core: Core): void {
  const { log, durability } = core
  assert(core.commit <= log.lastIndex, 'commit beyond the log')
  assert(log.base.index <= core.commit, 'the log was compacted beyond the commit index')
  assert(durability.persistedIndex <= log.lastIndex, 'persisted beyond the log')
  assert(durability.persistedIndex <= durability.handedOutIndex, 'persisted but never handed out')
  assert(durability.handedOutIndex <= log.lastIndex, 'handed out beyond the log')
  assert(core.applied <= core.dispatched, 'applied but never handed out')
  if (isRepairing(core)) return
  assert(core.dispatched <= Math.max(core.commit, core.restored), 'handed out but not committed')
  if (core.installing !== null) return
  assert(log.base.index <= core.applied, 'the log was compacted beyond the applied index')
  assert(
    core.dispatched <= Math.max(durability.persistedIndex, core.restored),
    'handed out but not locally durable',
  )
}

function checkLog(core: Core): void {
  const { log, memberships } = core
  const { lastIndex } = log
  let { term } = log.base
  let changes = 0
  // Logs are long, so avoid building an assertion message for every entry.
  for (let index = log.base.index + 1; index <= lastIndex; index++) {
    const entry = log.entryAt(index as LogIndex)
    if (entry.index !== index) assert.fail(`entry ${entry.index} is stored at index ${index}`)
    if (entry.term < term) assert.fail(`the term decreases at index ${index}`)
    term = entry.term
    if (entry.kind !== EntryKind.membership) continue
    changes++
    const isKnown = isSameMembership(memberships.at(entry.index), decodeMembership(entry.payload))
    assert(isKnown, `the membership of entry ${index} is not the one in force there`)
  }
  assert.equal(changes, memberships.changeCount, 'membership history')
  assert(term <= core.term, 'the log is ahead of the term')
}

function checkRole(core: Core): void {
  assert(core.lostVote === null || isRepairing(core), 'a lost vote implies a corrupt log')
  if (core.role === 'leader' || core.role === 'candidate') {
    assert.equal(core.vote, core.id, 'leads or campaigns without its own vote')
    assert(!isRepairing(core), 'leads or campaigns with a corrupt log')
  }
  if (core.role === 'candidate' || core.role === 'preCandidate') {
    assert(mayBeNeeded(core), 'campaigns although it is not a voter')
    assert.equal(core.leader, null)
  }
  assert.equal(core.role === 'leader', core.leader === core.id, 'leader and role disagree')
}

function checkLeader(core: Core): void {
  if (core.role !== 'leader') {
    assert.equal(core.peers.length, 0)
    assert.equal(core.transferTo, null)
    return
  }
  assert.equal(core.peers.length, core.peerById.size)
  const members = allMembers(core.memberships.current)
  for (const id of members) assert(id === core.id || core.peerById.has(id), `member ${id} has no progress`)
  const isSettled = core.memberships.currentIndex <= core.commit
  for (const peer of core.peers) {
    peer.check(core.log.lastIndex)
    assert(peer.ackedRound <= core.round)
    if (isSettled && core.isMembershipSettled) assert(members.includes(peer.id), `${peer.id} was removed`)
  }
}
