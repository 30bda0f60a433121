import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeGroupId, makeReplicaId, type ReplicaId } from '../../base/ids.ts'
import type { AnyGroup } from '../../replica/group/group-factory.ts'
import { LeadershipBalance } from './leadership-balance.ts'

const VOTERS = [1, 2, 3].map(makeReplicaId)
const [self, second, third] = VOTERS as [ReplicaId, ReplicaId, ReplicaId]

type Led = { readonly leaders: ReplicaId[]; readonly offers: string[]; readonly groups: readonly AnyGroup[] }

/** Groups 1, 2 … led by `leaders`, as seen by replica 1. `unwilling` never keeps a transferred leadership. */
function groupsLedBy(
  leaders: ReplicaId[],
  unwilling: ReplicaId | null = null,
  votersOf: (at: number) => readonly ReplicaId[] = () => VOTERS,
): Led {
  const offers: string[] = []
  const progress = new Map(
    VOTERS.map((voter) => [voter, { recentlyActive: true, state: 'replicate', match: 9 }]),
  )
  const groups = leaders.map((_, at) => ({
    id: makeGroupId(at + 1),
    get isLeader() {
      return leaders[at] === self
    },
    schedule: () => {},
    isDiskSlowOn: () => false,
    raft: {
      id: self,
      get leader() {
        return leaders[at]
      },
      lastIndex: 9,
      membershipAt: () => ({ voters: votersOf(at) }),
      status: () => ({ membership: { voters: votersOf(at) }, progress, commit: 9 }),
      transferLeadership: (to: ReplicaId) => {
        offers.push(`${at + 1} to ${to}`)
        if (to !== unwilling) leaders[at] = to
        return true
      },
    },
  })) as unknown as readonly AnyGroup[]
  return { leaders, offers, groups }
}

function keepFor(led: Led, seconds: number, staying: readonly ReplicaId[] = VOTERS): void {
  const balance = new LeadershipBalance(self)
  for (let nowMs = 0; nowMs < seconds * 1_000; nowMs += 100)
    balance.keep(led.groups, (node) => staying.includes(node), nowMs)
}

test('a node transfers leaderships until no node leads two more groups than another', () => {
  const led = groupsLedBy([self, self, self, self, self])
  keepFor(led, 60)
  assert.equal(led.offers.length, 3, 'no unnecessary transfer is made')
  const counts = VOTERS.map((voter) => led.leaders.filter((leader) => leader === voter).length)
  assert.deepEqual(
    counts.toSorted((left, right) => left - right),
    [1, 2, 2],
  )
})

test('a node that is being removed gets no leadership', () => {
  const led = groupsLedBy([self, self, self, self, self])
  keepFor(led, 60, [self, third])
  assert.deepEqual(
    [...new Set(led.leaders)].sort((left, right) => left - right),
    [self, third],
  )
})

test('no leadership is transferred for a single group or an already balanced set', () => {
  for (const leaders of [[self], [self, self, second, third], [self, second]]) {
    const led = groupsLedBy(leaders)
    keepFor(led, 60)
    assert.deepEqual(led.offers, [])
  }
})

test('only groups in which both nodes vote are compared', () => {
  // Two groups shared with the second node and two with the third. This node leads one of each pair.
  const voters = (at: number): readonly ReplicaId[] => (at < 2 ? [self, second] : [self, third])
  const led = groupsLedBy([self, second, self, third], null, voters)
  keepFor(led, 60)
  assert.deepEqual(led.offers, [])
})

test('transfers to a node that does not keep leadership back off, without affecting others', () => {
  const led = groupsLedBy([self, self, self], second)
  keepFor(led, 300)
  const refused = led.offers.filter((offer) => offer.endsWith(`to ${second}`)).length
  assert.ok(refused >= 3 && refused <= 7, `${refused} offers`)
  assert.equal(led.leaders.filter((leader) => leader === third).length, 1)
})
