/**
 * Sections 6 to 8 of the Raft paper and the additions in Ongaro's thesis (membership, snapshots, reads,
 * check-quorum, leadership transfer), plus the repair of corrupt logs.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  at,
  ELECTION_TICKS,
  entry,
  find,
  id,
  logOf,
  members,
  position,
  RaftHarness,
  term,
} from '../../test/support/raft-harness.ts'
import type { Message } from './message.ts'

test('§6 a joint configuration needs both majorities, and is left automatically', () => {
  const harness = new RaftHarness().lead(2)
  assert.equal(harness.raft.proposeMembership({ voters: [1, 4, 5].map(id), learners: [] }).kind, 'refused')
  harness.acknowledge(2, 1)
  assert.equal(harness.raft.proposeMembership({ voters: [1, 4, 5].map(id), learners: [] }).kind, 'accepted')
  harness.work()
  assert.deepEqual(harness.raft.status().membership, { ...members(1, 4, 5), votersOutgoing: [1, 2, 3] })
  harness.acknowledge(2, 2)
  harness.acknowledge(3, 2)
  assert.equal(harness.raft.commit, 1, 'the old voters alone cannot commit')
  harness.acknowledge(4, 2)
  assert.equal(harness.raft.commit, 2)
  assert.equal(harness.raft.lastIndex, 3)
  assert.deepEqual(harness.raft.status().membership, members(1, 4, 5))
  assert.equal(
    harness.raft.proposeMembership({ voters: [1].map(id), learners: [] }).kind,
    'refused',
    'one change at a time',
  )
})

test('§6 a leader that is not in the new configuration leads until that is committed', () => {
  const harness = new RaftHarness().lead(2)
  harness.acknowledge(2, 1)
  harness.raft.proposeMembership({ voters: [2, 3].map(id), learners: [] })
  harness.work()
  harness.acknowledge(2, 2)
  assert.equal(harness.raft.commit, 1, 'both new voters are needed')
  harness.acknowledge(3, 2)
  assert.equal(harness.raft.role, 'leader')
  harness.acknowledge(2, 3)
  harness.acknowledge(3, 3)
  assert.deepEqual([harness.raft.role, harness.raft.commit], ['follower', 3])
  assert.equal(find(harness.sent, 'timeoutNow')[0]?.to, 2)
  harness.tick(3 * ELECTION_TICKS)
  assert.equal(harness.raft.role, 'follower')
})

test('§6 a follower with a live leader ignores vote requests, except for a leadership transfer', () => {
  const harness = new RaftHarness({ term: 1 })
  harness.append(2, 1, position(0, 0), [])
  const ask = (isTransfer: boolean): Message[] =>
    harness.step('vote', { from: id(3), term: term(5), lastLog: position(9, 9), isTransfer })
  assert.deepEqual(ask(false), [])
  assert.equal(harness.raft.term, 1, 'the term is unchanged')
  assert.deepEqual(harness.step('preVote', { from: id(3), term: term(5), lastLog: position(9, 9) }), [])
  harness.raft.peerClosed(id(2))
  assert.equal(find(harness.work(), 'preVoteReply')[0]?.granted, true, 'the held pre-vote is answered')
  harness.append(2, 1, position(0, 0), [])
  assert.equal(find(ask(true), 'voteReply')[0]?.granted, true)
})

test('§7 Fig. 13: a snapshot is ignored if the log holds its last entry, and otherwise replaces the whole log', () => {
  const offer = (harness: RaftHarness, inTerm: number, index: number): boolean =>
    harness.raft.offerSnapshot(
      { position: position(inTerm, index), membership: members(1, 2, 3) },
      id(2),
      term(5),
    )
  const holds = new RaftHarness({ entries: logOf(1, 1, 2, 2), term: 5 })
  assert.equal(offer(holds, 2, 3), false)
  assert.deepEqual([holds.raft.lastIndex, holds.raft.commit], [4, 3], 'the suffix is kept')
  assert.equal(find(holds.work(), 'appendReply')[0]?.index, 3)

  const conflicts = new RaftHarness({ entries: logOf(1, 1, 1, 1), term: 5 })
  assert.equal(offer(conflicts, 2, 3), true)
  assert.deepEqual([conflicts.raft.lastIndex, conflicts.raft.commit], [3, 3], 'the suffix is discarded')
  const ready = conflicts.take()
  assert.equal(ready.snapshot?.position.index, 3)
  assert.deepEqual(
    find(conflicts.sent, 'appendReply'),
    [],
    'no acknowledgement before the snapshot is installed',
  )
  conflicts.raft.campaign()
  assert.equal(conflicts.raft.role, 'follower', 'no campaign while a snapshot is being installed')
  conflicts.persist(ready)
  assert.equal(find(conflicts.sent, 'appendReply')[0]?.index, 3)
  assert.equal(conflicts.raft.status().applied, 3)
  assert.equal(offer(conflicts, 2, 3), false, 'a stale snapshot is ignored')
})

test('§7 a follower that is too far behind is sent a snapshot, if it is alive', () => {
  const harness = new RaftHarness({ base: position(1, 5), entries: [], term: 1 }).lead(2)
  const refuse = { from: id(3), term: term(2), index: at(5), conflict: position(1, 2), isRepairing: false }
  harness.raft.step({ kind: 'appendReply', to: id(1), ...refuse })
  const ready = harness.take()
  assert.deepEqual(ready.snapshotsToSend, [{ to: 3, minIndex: 5 }])
  assert.equal(harness.raft.status().progress?.get(id(3))?.state, 'snapshot')
  harness.persist(ready)
  harness.raft.reportSnapshot(id(3), at(5))
  harness.acknowledge(3, 5)
  assert.equal(harness.raft.status().progress?.get(id(3))?.state, 'replicate')
})

test('§8 and thesis §6.4: a read waits for a commit in this term, then for a later heartbeat round', () => {
  const harness = new RaftHarness({ entries: logOf(1), term: 1, commit: 1 }).lead(2)
  assert(harness.raft.readIndex(7))
  harness.tick(2)
  const early = find(harness.work(), 'heartbeat')
  const answer = (round: number): void => {
    harness.step('heartbeatReply', { from: id(2), term: term(2), round, isRepairing: false })
  }
  answer(early[0]?.round ?? 0)
  assert.deepEqual(harness.reads, [], 'nothing of term 2 is committed')
  harness.acknowledge(2, 2)
  const round = find(harness.sent, 'heartbeat').at(-1)?.round ?? 0
  answer(round - 1)
  assert.deepEqual(harness.reads, [], 'a reply to an earlier round grants nothing')
  answer(round)
  assert.deepEqual(harness.reads, [{ context: 7, index: 2 }])
  answer(round)
  assert.equal(harness.reads.length, 1, 'duplicate replies grant nothing')
  harness.raft.readIndex(8)
  harness.work()
  harness.append(3, 3, position(1, 1), [])
  assert.deepEqual(harness.droppedReads, [8], 'leadership is lost')
})

test('a sole voter commits and reads without peers, once the entry is durable', () => {
  const harness = new RaftHarness({ membership: members(1) })
  harness.raft.campaign()
  assert.equal(harness.raft.role, 'candidate')
  harness.work()
  assert.equal(harness.raft.role, 'leader')
  assert.equal(harness.raft.commit, 1)
  harness.raft.propose(Buffer.from('x'))
  const ready = harness.take()
  assert.equal(harness.raft.commit, 1)
  harness.persist(ready)
  assert.equal(harness.raft.commit, 2)
  harness.raft.readIndex(1)
  harness.work()
  assert.deepEqual(harness.reads, [{ context: 1, index: 2 }])
})

test('thesis §6.2: a leader steps down without a quorum, and rejects proposals beyond the uncommitted limit', () => {
  const harness = new RaftHarness({}, { maxUncommittedBytes: 10 }).lead(2)
  const propose = (bytes: number): string => harness.raft.propose(new Uint8Array(bytes)).kind
  assert.equal(propose(20), 'accepted', 'one proposal is always allowed')
  assert.equal(propose(1), 'refused')
  harness.work()
  harness.acknowledge(2, 2)
  assert.equal(harness.raft.status().uncommittedBytes, 0)
  assert.deepEqual([propose(6), propose(4), propose(1)], ['accepted', 'accepted', 'refused'])
  harness.tick(2 * ELECTION_TICKS)
  assert.deepEqual([harness.raft.role, harness.raft.term], ['follower', 1])
  assert.equal(propose(1), 'notLeader')
  assert.equal(harness.raft.status().uncommittedBytes, 10)
})

test('the pre-vote of a leader that has stepped down ends the wait of its followers', () => {
  const leader = new RaftHarness().lead(2)
  while (leader.raft.role === 'leader') leader.tick(1)
  leader.tick(1)
  assert.equal(leader.raft.role, 'preCandidate')

  const follower = new RaftHarness()
  follower.append(2, 1, position(0, 0), [])
  follower.step('preVote', { from: id(2), term: term(1), lastLog: position(0, 0) })
  assert.equal(follower.raft.leader, 2, 'a late pre-vote for the current term changes nothing')
  follower.step('preVote', { from: id(2), term: term(2), lastLog: position(0, 0) })
  follower.tick(2)
  assert.equal(follower.raft.role, 'preCandidate')
})

test('thesis §3.10: leadership is transferred to an up-to-date voter, which campaigns immediately', () => {
  const leader = new RaftHarness().lead(2)
  leader.acknowledge(3, 1)
  assert(!leader.raft.transferLeadership(id(9)))
  assert(leader.raft.transferLeadership(id(3)))
  assert.equal(find(leader.work(), 'timeoutNow')[0]?.to, 3)
  leader.acknowledge(2, 1)
  assert(leader.raft.transferLeadership(id(2)))
  assert.deepEqual(find(leader.work(), 'timeoutNow'), [], 'two simultaneous targets could split the vote')
  assert.deepEqual(leader.raft.propose(new Uint8Array(1)), { kind: 'refused', reason: 'transferring' })
  leader.tick(ELECTION_TICKS)
  assert.equal(
    leader.raft.propose(new Uint8Array(1)).kind,
    'accepted',
    'the transfer is abandoned after an election timeout',
  )

  const successor = new RaftHarness({ term: 1 })
  successor.append(2, 1, position(0, 0), [])
  const asked = successor.step('timeoutNow', { from: id(2), term: term(1) })
  assert.deepEqual(
    find(asked, 'vote').map((message) => [message.to, message.isTransfer]),
    [
      [2, true],
      [3, true],
    ],
  )
})

test('a replica with a corrupt log does not vote, campaign or count towards a quorum until it is repaired', () => {
  const harness = new RaftHarness({ entries: logOf(1, 1), term: 2, mayVoteFrom: at(4), applied: at(3) })
  harness.tick(5 * ELECTION_TICKS)
  assert.equal(harness.raft.role, 'follower')
  const ask = (inTerm: number): boolean | undefined =>
    find(
      harness.step('vote', { from: id(2), term: term(inTerm), lastLog: position(9, 9), isTransfer: true }),
      'voteReply',
    )[0]?.granted
  assert.equal(ask(3), undefined, 'a rejection could end a campaign that other voters are about to decide')
  const first = harness.append(3, 3, position(1, 2), [entry(3, 1)])
  assert.deepEqual(find(first, 'appendReply')[0]?.isRepairing, true)
  harness.append(3, 3, position(1, 3), [entry(4, 1)])
  const old = harness.append(3, 3, position(1, 4), [], 4)
  assert.deepEqual(
    find(old, 'appendReply')[0]?.isRepairing,
    true,
    'the leader may have committed more than it has reported',
  )
  harness.append(3, 3, position(1, 4), [entry(5, 3)], 4)
  const last = harness.append(3, 3, position(3, 5), [], 5)
  assert.deepEqual(find(last, 'appendReply')[0]?.isRepairing, false)
  assert.deepEqual(
    harness.applied.map((each) => each.index),
    [4, 5],
    'entries already in the engine are not applied again',
  )
  assert.equal(ask(4), true)
})

test('a leader does not count a corrupt peer, and resends from the end of its log', () => {
  const harness = new RaftHarness({ entries: logOf(1, 1, 1), term: 1 }).lead(2)
  harness.acknowledge(2, 4)
  harness.acknowledge(3, 4)
  harness.raft.propose(Buffer.from('x'))
  harness.work()
  const reply = { from: id(3), term: term(2), isRepairing: true }
  const sent = harness.step('appendReply', { ...reply, index: at(4), conflict: position(1, 1) })
  assert.equal(find(sent, 'append')[0]?.previous.index, 1)
  harness.step('appendReply', { ...reply, index: at(5), conflict: null })
  assert.equal(harness.raft.commit, 4, 'durable on 1 and 3, but 3 is still repairing')
  harness.acknowledge(3, 5)
  assert.equal(harness.raft.commit, 5)
})

test('a recovered state that shows undetected log loss fails an assertion', () => {
  assert.throws(() => new RaftHarness({ entries: logOf(1), term: 1, commit: 2 }), /beyond the log's end/)
  assert.throws(() => new RaftHarness({ entries: logOf(1), term: 1, applied: at(2) }), /beyond the log's end/)
  assert.throws(() => new RaftHarness({ entries: logOf(3), term: 1 }), /ahead of the hard state/)
  const harness = new RaftHarness({ entries: logOf(1), term: 1 })
  const beat = { from: id(2), term: term(1), commit: at(2), round: 1 }
  assert.throws(() => harness.step('heartbeat', beat), /missing from the log/)
})

test('a large message in transit extends the timeouts of leader and follower, up to a limit', () => {
  const follower = new RaftHarness({ entries: logOf(1), term: 1 })
  follower.step('heartbeat', { from: id(2), term: term(1), commit: at(1), round: 1 })
  const leader = new RaftHarness({ entries: logOf(1), term: 1 }).lead(2)
  const pass = (timeouts: number): void => {
    for (let round = 0; round < 2 * timeouts; round++) {
      for (const harness of [follower, leader]) harness.tick(ELECTION_TICKS / 2)
      for (const from of [2, 3]) follower.raft.peerActive(id(from))
      leader.raft.peerActive(id(2))
    }
  }
  pass(55)
  assert.deepEqual([follower.raft.role, leader.raft.role], ['follower', 'leader'])
  pass(15)
  assert.notEqual(follower.raft.role, 'follower')
  assert.notEqual(leader.raft.role, 'leader')
})

test('a large entry is sent only once, after the follower has accepted an empty probe', () => {
  const leader = new RaftHarness({ entries: logOf(1), term: 1 }).lead(2)
  leader.acknowledge(2, 2)
  leader.raft.reportUnreachable(id(2))
  leader.raft.propose(new Uint8Array(100_000))
  const copies = (): number =>
    find(leader.sent, 'append').filter(({ to, entries }) => to === 2 && entries.at(-1)?.index === 3).length
  for (let count = 0; count < 3; count++)
    leader.step('heartbeatReply', { from: id(2), term: leader.raft.term, round: 0, isRepairing: false })
  assert.equal(copies(), 0)
  leader.acknowledge(2, 2)
  assert.equal(copies(), 1)
})

test('a WAL rewrite includes the entries whose append is still in flight', () => {
  const harness = new RaftHarness().lead(2)
  harness.raft.propose(Buffer.from('in flight'))
  harness.take()
  harness.raft.propose(Buffer.from('not yet in a Ready'))
  assert.equal(harness.raft.status().persistedIndex, 1)
  assert.deepEqual(
    harness.raft.written()?.entries.map(({ index }) => index),
    [1, 2],
  )
})
