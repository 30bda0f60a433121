/**
 * Restarts after disk corruption: logs that end early or in stale entries, and hard states that are older
 * than the log.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  at,
  entry,
  find,
  id,
  logOf,
  members,
  position,
  RaftHarness,
  term,
} from '../../test/support/raft-harness.ts'

// Entries 3 and 4 of term 1 were replaced by committed entries of term 2, and that write was then lost.
const REPLACED = { entries: logOf(1, 1, 1, 1), term: 2, commit: 4, mayVoteFrom: at(4) }

test('a corrupt log ignores its stored commit index, because the entries there may be stale', () => {
  const harness = new RaftHarness({ ...REPLACED, applied: at(2) })
  harness.work()
  assert.deepEqual(harness.applied, [])
  harness.append(2, 2, position(1, 2), [entry(3, 2, 'right'), entry(4, 2, 'right')], 4)
  assert.deepEqual(
    harness.applied.map(({ index, term: inTerm }) => [index, inTerm]),
    [
      [3, 2],
      [4, 2],
    ],
  )
})

test('a corrupt log ignores the commit index in a heartbeat', () => {
  const harness = new RaftHarness({ ...REPLACED, commit: 0 })
  harness.step('heartbeat', { from: id(2), term: term(2), commit: at(4), round: 1 })
  assert.equal(harness.raft.commit, 0)
  assert.deepEqual(harness.applied, [])
})

test('a leader resends to a corrupt peer that holds stale entries in place of acknowledged ones', () => {
  const harness = new RaftHarness({ entries: logOf(1, 1), term: 1 }).lead(2)
  harness.raft.propose(Buffer.from('x'))
  harness.work()
  harness.acknowledge(3, 4)
  assert.equal(harness.raft.commit, 4)
  const refusal = { from: id(3), term: term(2), index: at(4), conflict: position(1, 4), isRepairing: true }
  const sent = harness.step('appendReply', refusal)
  assert.equal(find(sent, 'append')[0]?.previous.index, 2)
  assert.equal(harness.raft.status().progress?.get(id(3))?.match, 0)
  harness.tick(2)
  const beat = find(harness.work(), 'heartbeat').find(({ to }) => to === 3)
  assert.equal(beat?.commit, 0, 'the match index of the peer is reset')
})

test('a log that is ahead of a lost hard state adopts its last term, without a vote', () => {
  const harness = new RaftHarness({ entries: logOf(1, 3), term: 1, vote: 2, mayVoteFrom: at(2) })
  assert.deepEqual([harness.raft.term, harness.raft.status().vote], [3, null])
  assert.deepEqual(harness.take().hardState, { term: 3, vote: null, commit: 0 })
})

test('a snapshot installed before its hard state was written restores the term of the snapshot', () => {
  const harness = new RaftHarness({ base: position(5, 9), term: 2, vote: 3, commit: 4 })
  assert.deepEqual([harness.raft.term, harness.raft.status().vote, harness.raft.commit], [5, null, 9])
  assert.deepEqual(harness.take().hardState, { term: 5, vote: null, commit: 9 })
})

test('a leader that steps down cancels its pending snapshot requests', () => {
  const harness = new RaftHarness({ base: position(1, 5), term: 1 }).lead(2)
  const { term: inTerm } = harness.raft
  const refusal = { from: id(3), term: inTerm, index: at(5), conflict: position(0, 0), isRepairing: false }
  harness.raft.step({ kind: 'appendReply', to: id(1), ...refusal })
  assert(harness.raft.hasReady())
  const successor = { from: id(2), to: id(1), term: term(inTerm + 1) }
  harness.raft.step({ kind: 'heartbeat', ...successor, commit: at(0), round: 0 })
  assert.deepEqual(harness.take().snapshotsToSend, [])
})

test('an unsent acknowledgement is dropped when a later term replaces its entries', () => {
  const harness = new RaftHarness({ entries: logOf(1, 1), term: 2 })
  const later = { to: id(1), entries: [entry(3, 3)], previous: position(1, 2), commit: at(0) }
  const earlier = { ...later, entries: [entry(3, 2), entry(4, 2), entry(5, 2)] }
  harness.raft.step({ kind: 'append', from: id(2), term: term(2), ...earlier })
  harness.raft.step({ kind: 'append', from: id(3), term: term(3), ...later })
  const replies = find(harness.work(), 'appendReply')
  assert.deepEqual(
    replies.map((reply) => [reply.to, reply.term, reply.index]),
    [[3, 3, 3]],
  )
})

// The replica remembers only term 2, and may have voted in later terms.
const LOST = { entries: logOf(1, 2), term: 2, mayVoteFrom: at(2), isVoteLost: true }

function requests(harness: RaftHarness): { to: number; number: number }[] {
  harness.tick(2)
  return find(harness.work(), 'termRequest').map(({ to, number }) => ({ to, number }))
}

function reportTerm(harness: RaftHarness, from: number, inTerm: number, isCertain = true): void {
  const number = requests(harness)[0]?.number ?? 0
  harness.step('termReply', { from: id(from), term: term(inTerm), number, isCertain })
}

test('a replica that may have lost its vote waits for the term of every other voter, not just a majority', () => {
  const harness = new RaftHarness({ ...LOST, membership: members(1, 2, 3, 4) })
  assert.deepEqual(
    requests(harness).map(({ to }) => to),
    [2, 3, 4],
  )
  harness.append(2, 2, position(2, 2), [], 2)
  reportTerm(harness, 2, 2)
  reportTerm(harness, 3, 2)
  assert.deepEqual(harness.raft.status().repair, {
    goal: 2,
    isGoalKnown: true,
    waitsFor: [4],
    corruptPeers: [],
  })
  reportTerm(harness, 4, 2, false)
  assert.deepEqual(harness.raft.status().repair?.corruptPeers, [4])
  reportTerm(harness, 4, 2)
  assert.equal(harness.raft.status().repair, null)
  assert.deepEqual(requests(harness), [])
})

test('a repaired replica grants no vote in the term in which the repair ended, even after a restart', () => {
  const harness = new RaftHarness(LOST)
  harness.append(2, 2, position(2, 2), [], 2)
  reportTerm(harness, 2, 2)
  reportTerm(harness, 3, 2)
  const { vote } = harness.raft.status()
  assert.equal(vote, 1)
  const ask = { from: id(3), lastLog: position(9, 9), isTransfer: true }
  assert.deepEqual(find(harness.step('vote', { ...ask, term: term(2) }), 'voteReply')[0]?.granted, false)
  const again = new RaftHarness({ entries: logOf(1, 2), term: 2, vote })
  assert.deepEqual(find(again.step('vote', { ...ask, term: term(2) }), 'voteReply')[0]?.granted, false)
  assert.deepEqual(find(again.step('vote', { ...ask, term: term(3) }), 'voteReply')[0]?.granted, true)
})

test('a repair does not end in a later term based on the commit index from the leader of an earlier term', () => {
  const harness = new RaftHarness(LOST)
  harness.append(2, 2, position(2, 2), [], 2)
  reportTerm(harness, 2, 2)
  reportTerm(harness, 3, 5)
  assert.deepEqual(harness.raft.status().repair, {
    goal: 2,
    isGoalKnown: false,
    waitsFor: [],
    corruptPeers: [],
  })
  harness.append(3, 5, position(2, 2), [entry(3, 5)], 3)
  assert.equal(harness.raft.status().repair, null)
  assert.equal(harness.raft.commit, 3)
})

test('a term reply for an earlier incarnation is ignored, but a reply that carries an earlier term counts', () => {
  const harness = new RaftHarness({ ...LOST, term: 7, entries: logOf(1, 2) })
  const [first] = requests(harness)
  assert(first !== undefined)
  const answer = { from: id(2), term: term(3), isCertain: true }
  harness.step('termReply', { ...answer, number: first.number + 1 })
  assert.deepEqual(harness.raft.status().repair?.waitsFor, [2, 3])
  harness.step('termReply', { ...answer, number: first.number })
  assert.deepEqual(harness.raft.status().repair?.waitsFor, [3])
})

test('a replica that lost its vote marks its term reply as uncertain, and a term request changes no term', () => {
  const question = { from: id(2), term: term(9), number: 4 }
  const whole = new RaftHarness({ entries: logOf(1), term: 2 })
  assert.deepEqual(find(whole.step('termRequest', question), 'termReply')[0]?.isCertain, true)
  assert.equal(whole.raft.term, 2)
  const lost = new RaftHarness(LOST)
  assert.deepEqual(find(lost.step('termRequest', question), 'termReply')[0]?.isCertain, false)
})

test('acknowledgements from before a peer restarted do not count until the peer replies again', () => {
  const harness = new RaftHarness({ entries: logOf(1, 1), term: 1 }).lead(2)
  harness.raft.propose(Buffer.from('x'))
  const write = harness.take()
  const { term: inTerm } = harness.raft
  const holds = { index: at(4), conflict: null, isRepairing: false }
  harness.raft.step({ kind: 'appendReply', from: id(2), to: id(1), term: inTerm, ...holds })
  harness.raft.peerRestarted(id(2))
  harness.persist(write)
  assert.equal(harness.raft.commit, 3, 'the commit index does not advance')
  assert(
    find(harness.work(), 'append').some(({ to }) => to === 2),
    'the peer is probed immediately',
  )
  harness.acknowledge(2, 4)
  assert.equal(harness.raft.commit, 4)
})
