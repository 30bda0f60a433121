import assert from 'node:assert/strict'
import { test } from 'node:test'
import { CONTROL_GROUP, makeGroupId, makeNodeId, makeReplicaId, type ReplicaId } from '../../base/ids.ts'
import type { LogIndex } from '../../base/log-entry.ts'
import type { PeerProgress, RaftStatus } from '../../raft/raft.ts'
import type { AnyGroup } from '../../replica/group/group-factory.ts'
import { type Catalog, shareSlots } from '../../state/cluster/catalog.ts'
import { isComplete, type Members, nextMembership, wantedMembers } from './membership-reconciler.ts'

const DATA_GROUP = makeGroupId(1)
const ids = (...numbers: number[]): ReplicaId[] => numbers.map(makeReplicaId)

function catalogOf(...numbers: number[]): Catalog {
  const address = { host: 'h', port: 1 }
  const nodes = numbers.map((number) => ({
    replicaId: makeReplicaId(number),
    nodeId: makeNodeId(`n${number}`),
    joinToken: String(number),
    peer: address,
    redis: address,
    http: null,
    processId: number,
    leaving: null,
  }))
  return {
    clusterId: 'c',
    replicationFactor: 3,
    nextReplicaId: 99,
    nodes,
    groups: shareSlots([DATA_GROUP], ids(...numbers.slice(0, 3))),
    configuration: 1,
    moves: [],
    nextMove: 1,
    nextGroup: 1,
    displacedTokens: [],
  }
}

function statusOf(
  voters: number[],
  learners: number[],
  match: Record<number, number>,
  more: Partial<RaftStatus> = {},
): RaftStatus {
  const progress = new Map<ReplicaId, PeerProgress>()
  for (const [id, index] of Object.entries(match)) {
    progress.set(makeReplicaId(Number(id)), {
      state: 'replicate',
      match: index as LogIndex,
      next: (index + 1) as LogIndex,
      inflightMessages: 0,
      inflightBytes: 0,
      recentlyActive: true,
      isRepairing: false,
    })
  }
  const membership = {
    voters: ids(...voters),
    votersOutgoing: [],
    learners: ids(...learners),
    learnersNext: [],
  }
  return {
    id: makeReplicaId(1),
    role: 'leader',
    membershipPending: false,
    commit: 5_000,
    membership,
    progress,
    ...more,
  } as RaftStatus
}

const wanted = (...numbers: number[]): Members => wantedMembers(catalogOf(...numbers), DATA_GROUP)

test('assigned replicas are voters; in the control group the oldest nodes are voters and the rest learners', () => {
  assert.deepEqual(wanted(1, 3, 4, 7, 9), { voters: ids(1, 3, 4), learners: [] })
  assert.deepEqual(wantedMembers(catalogOf(1, 3, 4, 7, 9), CONTROL_GROUP), {
    voters: ids(1, 3, 4),
    learners: ids(7, 9),
  })
})

test('a new replica joins as a learner', () => {
  const next = nextMembership(statusOf([1], [], { 1: 5_000 }), wanted(1, 2, 3))
  assert.deepEqual(next, { voters: ids(1), learners: ids(2, 3) })
})

test('a learner is promoted only once it has caught up', () => {
  assert.equal(nextMembership(statusOf([1], [2], { 1: 5_000, 2: 10 }), wanted(1, 2)), null)
  assert.deepEqual(nextMembership(statusOf([1], [2], { 1: 5_000, 2: 4_990 }), wanted(1, 2)), {
    voters: ids(1, 2),
    learners: [],
  })
})

test('a departing replica is removed in the change that promotes its successor', () => {
  const next = nextMembership(
    statusOf([1, 2, 3], [4], { 1: 5_000, 2: 5_000, 3: 0, 4: 5_000 }),
    wanted(1, 2, 4),
  )
  assert.deepEqual(next, { voters: ids(1, 2, 4), learners: [] })
})

test('a new quorum never depends on a replica whose repair is blocked by a dead voter', () => {
  const next = (voters: number[], dead: number[], repairing: number[], ...desired: number[]) => {
    const learners = desired.filter((id) => !voters.includes(id))
    const status = statusOf(
      voters,
      learners,
      Object.fromEntries([...voters, ...learners].map((id) => [id, 5_000])),
    )
    const progress = new Map(status.progress)
    for (const [id, peer] of progress)
      progress.set(id, { ...peer, recentlyActive: !dead.includes(id), isRepairing: repairing.includes(id) })
    return nextMembership({ ...status, progress }, wanted(...desired))
  }
  assert.deepEqual(
    next([1, 2, 3], [3], [4], 1, 2, 4),
    { voters: ids(1, 2, 4), learners: [] },
    'the quorum does not need the dead voter',
  )
  assert.deepEqual(
    next([1, 2, 3], [3], [4], 1, 4),
    { voters: ids(1, 2), learners: ids(4) },
    'dead voters are removed first',
  )
  assert.deepEqual(next([1, 2, 3], [3], [4, 5], 1, 4, 5), { voters: ids(1, 2), learners: ids(4, 5) })
  assert.equal(next([1, 2], [], [4], 1, 4), null, 'the replica is promoted only after its repair')
  assert.deepEqual(next([1, 2], [], [], 1, 4), { voters: ids(1, 4), learners: [] })
  assert.equal(next([1, 2, 3], [3], [4], 1, 3, 4), null, 'the dead voter is still assigned')
  assert.equal(next([1, 2, 3], [2, 3], [4], 1, 3, 4), null, 'the quorum would need the dead voter')
})

test('no change is proposed while one is pending, on followers, or if the membership matches', () => {
  const match = { 1: 5_000, 2: 5_000, 3: 5_000 }
  assert.equal(nextMembership(statusOf([1, 2, 3], [], match), wanted(1, 2, 3)), null)
  assert.equal(nextMembership(statusOf([1], [], match, { membershipPending: true }), wanted(1, 2, 3)), null)
  assert.equal(nextMembership(statusOf([1], [], match, { role: 'follower' }), wanted(1, 2, 3)), null)
})

test('a new group is not complete until all its replicas are committed voters', () => {
  const isCompleteWith = (status: RaftStatus): boolean =>
    isComplete(catalogOf(1, 2, 3), { id: DATA_GROUP, raft: { status: () => status } } as AnyGroup)
  assert(!isCompleteWith(statusOf([1], [2, 3], {})))
  assert(!isCompleteWith(statusOf([1, 2, 3], [], {}, { membershipPending: true })))
  assert(isCompleteWith(statusOf([1, 2, 3], [], {})))
})
