/**
 * The rules of section 5 of the Raft paper (Ongaro and Ousterhout, extended version). Each test sends
 * constructed messages to a single replica and checks its response.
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
import type { Entry, LogPosition } from '../base/log-entry.ts'
import { EntryKind } from '../base/log-entry.ts'
import type { Ready } from './raft.ts'

test('§5.1 a message with a later term makes any replica a follower in that term', () => {
  for (const role of ['follower', 'candidate', 'leader'] as const) {
    const harness = new RaftHarness()
    if (role !== 'follower') {
      harness.raft.campaign()
      harness.work()
      harness.answer(2, 'preVoteReply', true)
      if (role === 'leader') harness.answer(2, 'voteReply', true)
      assert.equal(harness.raft.role, role)
    }
    harness.append(3, 9, position(0, 0), [])
    assert.deepEqual([harness.raft.role, harness.raft.term, harness.raft.leader], ['follower', 9, 3])
  }
})

test('§5.1 a stale request is answered with the current term, and a stale reply is ignored', () => {
  const harness = new RaftHarness({ term: 5 })
  const [response] = find(
    harness.step('vote', { from: id(2), term: term(4), lastLog: position(4, 9), isTransfer: false }),
    'voteReply',
  )
  assert.deepEqual([response?.granted, response?.term], [false, 5])
  const [reply] = harness.append(2, 4, position(0, 0), [entry(1, 4)])
  assert.deepEqual([reply?.kind, reply?.term], ['heartbeatReply', 5])
  assert.equal(harness.raft.lastIndex, 0)
  const [refusal] = find(
    harness.step('preVote', { from: id(2), term: term(4), lastLog: position(4, 9) }),
    'preVoteReply',
  )
  assert.deepEqual([refusal?.granted, refusal?.term], [false, 5])
  assert.deepEqual(harness.step('voteReply', { from: id(2), term: term(4), granted: true }), [])
})

test('§5.2 replicas start as followers and campaign after an election timeout', () => {
  const harness = new RaftHarness()
  assert.equal(harness.raft.role, 'follower')
  harness.tick(ELECTION_TICKS - 1)
  assert.equal(harness.raft.role, 'follower')
  harness.tick(1)
  assert.equal(harness.raft.role, 'preCandidate')
  const asked = find(harness.work(), 'preVote')
  assert.deepEqual(
    asked.map((message) => [message.to, message.term]),
    [
      [2, 1],
      [3, 1],
    ],
  )
  assert.equal(harness.raft.term, 0, 'a pre-vote does not raise the term')
})

test('§5.2 timeouts are spread over [T, 2T)', () => {
  for (const drawn of [0, 0.25, 0.5, 0.999]) {
    const harness = new RaftHarness({}, { random: () => drawn })
    const timeout = ELECTION_TICKS + Math.floor(drawn * ELECTION_TICKS)
    harness.tick(timeout - 1)
    assert.equal(harness.raft.role, 'follower')
    harness.tick(1)
    assert.equal(harness.raft.role, 'preCandidate')
  }
})

test('§5.2 an election is decided only by a majority of grants or of rejections', () => {
  const outcome = (granted: number[], refused: number[]): string => {
    const harness = new RaftHarness({ membership: members(1, 2, 3, 4, 5) })
    harness.raft.campaign()
    harness.work()
    harness.answer(2, 'preVoteReply', true)
    harness.answer(3, 'preVoteReply', true)
    for (const from of granted) harness.answer(from, 'voteReply', true)
    for (const from of refused) harness.answer(from, 'voteReply', false)
    return harness.raft.role
  }
  assert.equal(outcome([2, 3], []), 'leader')
  assert.equal(outcome([2], [3, 4]), 'candidate')
  assert.equal(outcome([2, 2, 2], []), 'candidate', 'one voter counts once')
  assert.equal(outcome([2], [3, 4, 5]), 'follower')
  assert.equal(outcome([9, 8], []), 'candidate', 'non-members do not count')
})

test('§5.2 a replica grants one vote per term, to the first candidate that asks', () => {
  const harness = new RaftHarness()
  const ask = (from: number): boolean | undefined =>
    find(
      harness.step('vote', { from: id(from), term: term(3), lastLog: position(0, 0), isTransfer: false }),
      'voteReply',
    )[0]?.granted
  assert.equal(ask(2), true)
  assert.equal(ask(3), false)
  assert.equal(ask(2), true, 'a repeated request is granted again, since the reply may have been lost')
})

test('§5.2 a vote survives a restart', () => {
  const harness = new RaftHarness({ term: 3, vote: 2 })
  const [reply] = find(
    harness.step('vote', { from: id(3), term: term(3), lastLog: position(0, 0), isTransfer: false }),
    'voteReply',
  )
  assert.equal(reply?.granted, false)
})

test('Fig. 2: votes and vote requests are sent only after the vote is durable', () => {
  const voter = new RaftHarness()
  voter.raft.step({
    kind: 'vote',
    from: id(2),
    to: id(1),
    term: term(1),
    lastLog: position(0, 0),
    isTransfer: false,
  })
  const ready = voter.take()
  assert.deepEqual(ready.hardState, { term: 1, vote: 2, commit: 0 })
  assert.deepEqual(find(voter.sent, 'voteReply'), [])
  voter.persist(ready)
  assert.equal(find(voter.sent, 'voteReply').length, 1)

  const candidate = new RaftHarness()
  candidate.raft.campaign()
  candidate.work()
  candidate.raft.step({ kind: 'preVoteReply', from: id(2), to: id(1), term: term(1), granted: true })
  const own = candidate.take()
  assert.deepEqual(find(candidate.sent, 'vote'), [])
  candidate.raft.step({ kind: 'voteReply', from: id(2), to: id(1), term: term(1), granted: true })
  assert.equal(candidate.raft.role, 'candidate', 'its own vote does not count before it is durable')
  candidate.persist(own)
  assert.equal(candidate.raft.role, 'leader')
  assert.equal(find(candidate.sent, 'vote').length, 2)

  const busy = new RaftHarness({ membership: members(1) })
  busy.append(2, 1, position(0, 0), [])
  busy.raft.step({ kind: 'heartbeat', from: id(2), to: id(1), term: term(1), commit: at(0), round: 1 })
  const earlier = busy.take()
  busy.raft.campaign()
  const later = busy.take()
  busy.persist(earlier)
  assert.equal(busy.raft.role, 'candidate', 'an earlier write does not make its vote durable')
  busy.persist(later)
  assert.equal(busy.raft.role, 'leader')
})

test('§5.2 a candidate that hears the leader of its term follows it', () => {
  const harness = new RaftHarness()
  harness.raft.campaign()
  harness.work()
  harness.answer(2, 'preVoteReply', true)
  harness.append(3, 1, position(0, 0), [])
  assert.deepEqual([harness.raft.role, harness.raft.leader, harness.raft.term], ['follower', 3, 1])
})

test('§5.2 a leader sends heartbeats', () => {
  const harness = new RaftHarness().lead(2)
  harness.tick(2)
  assert.deepEqual(
    find(harness.work(), 'heartbeat').map((message) => message.to),
    [2, 3],
  )
})

test('§5.3 an entry is replicated in parallel with the local write, and commits once durable on a majority', () => {
  const harness = new RaftHarness().lead(2)
  harness.acknowledge(2, 1)
  harness.acknowledge(3, 1)
  assert.equal(harness.raft.commit, 1)
  harness.raft.propose(Buffer.from('x'))
  const ready = harness.take()
  assert.deepEqual(
    find([...ready.messages], 'append').map((message) => [message.to, message.entries.length]),
    [
      [2, 1],
      [3, 1],
    ],
  )
  harness.raft.step({
    kind: 'appendReply',
    from: id(2),
    to: id(1),
    term: term(1),
    index: at(2),
    conflict: null,
    isRepairing: false,
  })
  assert.equal(harness.raft.commit, 1, 'its own copy does not count before it is durable')
  harness.persist(ready)
  assert.equal(harness.raft.commit, 2)
  const [response] = find(harness.work(), 'append')
  assert.equal(response?.commit, 2, 'followers learn of the commit')
  assert.deepEqual(
    harness.applied.map((each) => each.index),
    [1, 2],
  )
})

test('§5.3 only locally durable entries are applied', () => {
  const harness = new RaftHarness({ term: 1 })
  harness.raft.step({
    kind: 'append',
    from: id(2),
    to: id(1),
    term: term(1),
    previous: position(0, 0),
    entries: [entry(1, 1)],
    commit: at(1),
  })
  const ready = harness.take()
  assert.equal(harness.raft.commit, 1)
  assert.equal(ready.committed.length, 0)
  harness.persist(ready)
  harness.work()
  assert.equal(harness.applied.length, 1)
})

test('§5.3 Fig. 7: a follower rejects a mismatched append and hints where the logs may match', () => {
  const leaderLast = position(6, 10)
  const cases: [string, number[], LogPosition | null][] = [
    ['a: one missing', [1, 1, 1, 4, 4, 5, 5, 6, 6], position(6, 9)],
    ['b: many missing', [1, 1, 1, 4], position(4, 4)],
    ['f: other terms', [1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3], position(3, 10)],
  ]
  for (const [what, terms, conflict] of cases) {
    const harness = new RaftHarness({ entries: logOf(...terms), term: 7 })
    const [reply] = find(harness.append(2, 8, leaderLast, [entry(11, 8)]), 'appendReply')
    assert.deepEqual([reply?.index, reply?.conflict], [10, conflict], what)
    assert.equal(harness.raft.lastIndex, terms.length, 'a rejection leaves the log unchanged')
  }
})

test('§5.3 Fig. 7: every follower log converges to the leader’s log', () => {
  const leaderTerms = [1, 1, 1, 4, 4, 5, 5, 6, 6, 6]
  const followers = [
    [1, 1, 1, 4, 4, 5, 5, 6, 6],
    [1, 1, 1, 4],
    [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6],
    [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7],
    [1, 1, 1, 4, 4, 4, 4],
    [1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3],
  ]
  for (const terms of followers) {
    const leader = new RaftHarness({ entries: logOf(...leaderTerms), term: 7 }).lead(2)
    const follower = new RaftHarness({ entries: logOf(...terms), term: 7 }, { id: id(3) })
    let roundTrips = 0
    for (
      let pending = find(leader.sent, 'append').filter((message) => message.to === 3);
      pending.length > 0;
      roundTrips++
    ) {
      const before = follower.sent.length
      for (const message of pending) follower.raft.step(message)
      follower.work()
      const replies = follower.sent.slice(before)
      const from = leader.sent.length
      for (const reply of replies) leader.raft.step({ ...reply, to: id(1) })
      leader.work()
      pending = find(leader.sent.slice(from), 'append').filter((message) => message.to === 3)
    }
    assert.deepEqual(follower.terms(), [...leaderTerms, 8])
    assert(roundTrips <= 5, `${roundTrips} round trips`)
  }
})

test('§5.3 only a conflict truncates: a late, shorter append changes nothing', () => {
  const harness = new RaftHarness({ term: 1 })
  harness.append(2, 1, position(0, 0), [entry(1, 1), entry(2, 1), entry(3, 1)])
  harness.append(2, 1, position(0, 0), [entry(1, 1)])
  assert.deepEqual(harness.terms(), [1, 1, 1])
  harness.append(2, 1, position(1, 1), [])
  assert.deepEqual(harness.terms(), [1, 1, 1])
  harness.append(3, 2, position(1, 1), [entry(2, 2)])
  assert.deepEqual(harness.terms(), [1, 2], 'a conflict truncates')
})

test('§5.3 a follower commits only up to the index at which the append shows that the logs match', () => {
  const harness = new RaftHarness({ entries: logOf(1, 1, 1), term: 1 })
  harness.append(2, 2, position(1, 1), [], 3)
  assert.equal(harness.raft.commit, 1, 'entries 2 and 3 may not be in the log of the leader')
  harness.append(2, 2, position(1, 1), [entry(2, 2)], 9)
  assert.equal(harness.raft.commit, 2)
})

test('§5.3 an acknowledgement covers only durable entries, even if the log was rewritten meanwhile', () => {
  const harness = new RaftHarness({ term: 1, entries: logOf(1) })
  const put = (from: number, inTerm: number, entries: Entry[]): Ready => {
    const body = { from: id(from), term: term(inTerm), previous: position(1, 1), entries, commit: at(0) }
    harness.raft.step({ kind: 'append', to: id(1), ...body })
    return harness.take()
  }
  const first = put(2, 1, [entry(2, 1)])
  const second = put(3, 2, [entry(2, 2)])
  const third = put(2, 3, [entry(2, 1), entry(3, 3)])
  harness.persist(first)
  assert.equal(harness.raft.status().persistedIndex, 1, 'a crash could leave the second write on disk')
  harness.persist(second)
  assert.equal(harness.raft.status().persistedIndex, 1)
  assert(find(harness.sent, 'appendReply').every((reply) => reply.term < 3))
  harness.persist(third)
  assert.equal(harness.raft.status().persistedIndex, 3)
  assert.equal(find(harness.sent, 'appendReply').at(-1)?.index, 3)
})

test('§5.3 an entry that is replaced before it is written is never acknowledged', () => {
  const harness = new RaftHarness({ term: 1, entries: logOf(1) })
  const append = { kind: 'append', to: id(1), previous: position(1, 1), commit: at(0) } as const
  harness.raft.step({ ...append, from: id(2), term: term(1), entries: [entry(2, 1)] })
  harness.raft.step({ ...append, from: id(3), term: term(2), entries: [entry(2, 2)] })
  harness.persist(harness.take())
  assert.deepEqual(
    find(harness.sent, 'appendReply').map(({ to, index }) => ({ to, index })),
    [{ to: 3, index: 2 }],
  )
})

test('§5.4.1 a candidate whose log is behind gets no vote', () => {
  const cases: [LogPosition, boolean][] = [
    [position(2, 2), true],
    [position(2, 3), true],
    [position(3, 1), true],
    [position(2, 1), false],
    [position(1, 9), false],
  ]
  for (const [lastLog, granted] of cases) {
    const harness = new RaftHarness({ entries: logOf(1, 2) })
    const [pre] = find(harness.step('preVote', { from: id(2), term: term(4), lastLog }), 'preVoteReply')
    assert.equal(pre?.granted, granted)
    const [reply] = find(
      harness.step('vote', { from: id(2), term: term(4), lastLog, isTransfer: false }),
      'voteReply',
    )
    assert.equal(reply?.granted, granted)
  }
})

test('§5.4.2 Fig. 8: entries of earlier terms are not committed by counting replicas', () => {
  const harness = new RaftHarness({ entries: logOf(1, 2), term: 3 }).lead(2)
  harness.acknowledge(2, 2)
  harness.acknowledge(3, 2)
  assert.equal(harness.raft.commit, 0)
  harness.acknowledge(2, 3)
  assert.equal(harness.raft.commit, 3, 'the first of its own term commits them all')
})

test('§5.4.2 and §8 a leader begins its term with an empty entry', () => {
  const harness = new RaftHarness({ entries: logOf(1) }).lead(2)
  const [append] = find(harness.sent, 'append')
  assert.deepEqual(
    append?.entries.map((each) => [each.index, each.term, each.kind]),
    [[2, 2, EntryKind.empty]],
  )
})
