/** A replica with a large apply backlog lets the other voters campaign first. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  ELECTION_TICKS,
  entry,
  find,
  id,
  members,
  position,
  RaftHarness,
  term,
} from '../../test/support/raft-harness.ts'

const LONG = [entry(1, 1, 'x'.repeat(50)), entry(2, 1, 'x'.repeat(50))]
const STRICT = { maxCampaignLagBytes: 60 }

/** Replica 1 follows replica 2, and has not learned the commit index yet. */
function follower(options: { maxCampaignLagBytes?: number }): RaftHarness {
  const harness = new RaftHarness({ entries: LONG, term: 1 }, options)
  harness.append(2, 1, position(1, 2), [])
  return harness
}

function asksForVotes(harness: RaftHarness): boolean {
  return find(harness.work(), 'preVote').length > 0
}

test('when the leader connection closes, the lowest ID campaigns first unless it has a large apply backlog', () => {
  const ready = follower({ maxCampaignLagBytes: 100 })
  ready.raft.peerClosed(id(2))
  assert.equal(asksForVotes(ready), true)
  const lagging = follower(STRICT)
  lagging.raft.peerClosed(id(2))
  assert.equal(asksForVotes(lagging), false)
  const ask = { from: id(3), term: term(2), lastLog: position(1, 2) }
  assert.equal(find(lagging.step('preVote', ask), 'preVoteReply')[0]?.granted, true)
})

test('a lagging replica campaigns soon after the other voters have had their turn', () => {
  const harness = follower(STRICT)
  harness.raft.peerClosed(id(2))
  harness.tick(ELECTION_TICKS / 2)
  assert.equal(asksForVotes(harness), true)
})

test('a lagging replica defers for only one election timeout, since the others may lag too', () => {
  const harness = follower(STRICT)
  harness.tick(2 * ELECTION_TICKS - 1)
  assert.equal(asksForVotes(harness), false)
  assert.equal(harness.raft.leader, null, 'it forgets the leader so that it can vote for others')
  harness.tick(2 * ELECTION_TICKS)
  assert.equal(asksForVotes(harness), true)
})

test('a lagging sole voter does not defer its campaign', () => {
  const harness = new RaftHarness({ entries: LONG, term: 1, membership: members(1) }, STRICT)
  harness.tick(2 * ELECTION_TICKS)
  harness.work()
  assert.equal(harness.raft.role, 'leader')
})

test('a leader reports the lag of a member once their logs match', () => {
  const harness = new RaftHarness().lead(2)
  assert.equal(harness.raft.lagOf(id(2)), null, 'still probing')
  harness.acknowledge(2, 1)
  assert.equal(harness.raft.lagOf(id(2)), 0)
  for (let count = 0; count < 3; count++) harness.raft.propose(new Uint8Array(1))
  harness.work()
  harness.acknowledge(3, 4)
  assert.deepEqual([harness.raft.commit, harness.raft.lagOf(id(2)), harness.raft.lagOf(id(3))], [4, 3, 0])
  assert.equal(harness.raft.lagOf(id(9)), null, 'not a member')
})
