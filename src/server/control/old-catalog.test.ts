/** After a start, a node replays its past catalogs in order. It must not act on any of them. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimDisk } from '../../../sim/disk/disk.ts'
import { createSimClock } from '../../../sim/world/clock.ts'
import { createSimLog } from '../../../sim/world/logger.ts'
import { createSimRandom } from '../../../sim/world/random.ts'
import { createScheduler } from '../../../sim/world/scheduler.ts'
import { FEATURE_VERSIONS } from '../../base/feature-versions.ts'
import { CONTROL_GROUP, type GroupId, makeGroupId, makeReplicaId, type ReplicaId } from '../../base/ids.ts'
import type { Address } from '../../env/network.ts'
import { type Catalog, type NodeRecord, STAYING_GROUP } from '../../state/cluster/catalog.ts'
import { ControlService, type ControlServiceOptions } from './control-service.ts'
import { GroupReconciler } from './group-reconciler.ts'
import { KnownCluster } from './known-cluster.ts'

const SELF = makeReplicaId(3)
const GROUP = makeGroupId(2)
/** A catalog from before this node joined. */
const EARLY: Catalog = {
  clusterId: 'c',
  replicationFactor: 3,
  nextReplicaId: SELF,
  nodes: [],
  groups: [],
  nextGroup: GROUP + 1,
  configuration: 1,
  moves: [],
  nextMove: 1,
  displacedTokens: [],
}

/** A node that has no replica yet, and so knows no leader. */
function startingNode(hasLosses: boolean = false) {
  const scheduler = createScheduler()
  const seen = {
    founded: [] as GroupId[],
    settled: [] as GroupId[],
    expulsions: 0,
    peers: new Map<ReplicaId, Address>(),
  }
  const groups = new Map<GroupId, unknown>()
  const options = {
    self: SELF,
    clock: createSimClock(scheduler),
    logger: createSimLog(scheduler).logger('n3'),
    disk: createSimDisk({ random: createSimRandom(1) }).disk(),
    transport: {
      handle: () => {},
      setPeers: (peers: typeof seen.peers) => {
        seen.peers = peers
      },
    },
    host: {
      groups,
      hasLosses,
      settleLosses: (own: GroupId[]) => {
        seen.settled = own
      },
      shareMemory: () => {},
      found: async (group: GroupId) => seen.founded.push(group),
    },
    router: { submit: () => {}, clusterVersion: FEATURE_VERSIONS.balancing },
    facts: { peer: { host: 'n3', port: 7400 } },
    reachable: () => [],
    warmUp: null,
    balancesOwnLeaders: () => true,
    inherited: () => assert.fail('no node joins in these tests'),
    onCatalog: () => {},
    onRemoved: () => seen.expulsions++,
    // The cast hides missing options from the compiler; `satisfies` reports them.
  } satisfies Record<keyof ControlServiceOptions, unknown> as unknown as ControlServiceOptions
  return { scheduler, seen, groups, options, control: new ControlService(options) }
}

test('a node ignores its absence from a catalog that predates its join, but not from a later one', () => {
  const removals = [SELF, SELF + 1].map((nextReplicaId) => {
    const { control, seen } = startingNode()
    control.start({ ...EARLY, nextReplicaId }, null)
    return seen.expulsions
  })
  assert.deepEqual(removals, [0, 1])
})

test('a stale catalog does not create a group, because the group may have been removed since', async () => {
  const { scheduler, control, options, seen } = startingNode()
  const founding = { by: SELF, isMade: false }
  const catalog = {
    ...EARLY,
    groups: [{ ...STAYING_GROUP, group: GROUP, slots: [], replicas: [SELF], founding }],
  }
  control.start(catalog, null)
  await scheduler.run({ untilMs: 1_000 })
  assert.deepEqual(seen.founded, [])
  new GroupReconciler({ ...options, report: async () => {} }).keep(catalog, true, 0)
  assert.deepEqual(seen.founded, [GROUP])
})

test('after a WAL loss, only the newest catalog seen creates groups or clears the loss marker', async () => {
  const both = [CONTROL_GROUP, GROUP]
  const cases = [
    { repair: {}, applied: 7, leaving: null, founded: [], settled: [] },
    { repair: null, applied: 6, leaving: null, founded: [], settled: [] },
    { repair: null, applied: 7, leaving: null, founded: [GROUP], settled: both },
    { repair: null, applied: 7, leaving: both, founded: [GROUP], settled: [] },
  ]
  for (const { repair, applied, leaving, ...wanted } of cases) {
    const { scheduler, control, groups, seen } = startingNode(true)
    const founding = { by: SELF, isMade: false }
    const nodes = [{ replicaId: SELF, leaving, peer: { host: 'n3', port: 7400 } } as unknown as NodeRecord]
    const record = { ...STAYING_GROUP, group: GROUP, slots: [], replicas: [SELF], founding }
    control.start({ ...EARLY, nodes, groups: [record] }, null)
    const membership = { voters: [], votersOutgoing: [], learners: [] }
    const status = () => ({ repair, applied, lastIndex: 7, membership })
    const raft = { leader: 1, term: 1, termAt: () => 1, membershipAt: () => membership, status }
    groups.set(CONTROL_GROUP, { id: CONTROL_GROUP, health: { kind: 'healthy' }, raft })
    await scheduler.run({ untilMs: 150 })
    assert.deepEqual({ founded: seen.founded, settled: seen.settled }, wanted)
  }
})

test('a catalog is not current after a failed read, and the read is retried', async () => {
  const { scheduler, control, groups } = startingNode()
  const record = { ...STAYING_GROUP, group: GROUP, slots: [], replicas: [SELF] }
  control.start({ ...EARLY, groups: [record] }, null)
  let isBroken = true
  const fetch = async () => (isBroken ? Promise.reject(new Error('EIO')) : { values: new Map() })
  const membership = { voters: [], votersOutgoing: [], learners: [] }
  const raft = { leader: 1, term: 1, termAt: () => 1, membershipAt: () => membership }
  const store = { get: () => undefined, fetch }
  groups.set(CONTROL_GROUP, { id: CONTROL_GROUP, health: { kind: 'healthy' }, raft, store })
  control.onApplied(CONTROL_GROUP)
  await scheduler.run({ untilMs: 550 })
  assert.equal(control.mayBelongTo(GROUP), false)
  isBroken = false
  await scheduler.run({ untilMs: 750 })
  assert.equal(control.mayBelongTo(GROUP), true)
})

test('the address of a peer that connected before any catalog was read is kept', () => {
  const { control, seen } = startingNode()
  const [peer, address] = [makeReplicaId(1), { host: 'n1', port: 7400 }]
  const cluster = new KnownCluster()
  cluster.learnAddress(peer, address)
  cluster.begin(control)
  assert.deepEqual([...seen.peers], [[peer, address]])
})

test('a leader missing from the catalog is connected to if a local group lists it', () => {
  const { control, groups, seen } = startingNode()
  const [leader, removed] = [makeReplicaId(4), makeReplicaId(2)]
  const membership = { voters: [SELF, leader], votersOutgoing: [], learners: [] }
  const nodes = [{ replicaId: leader, peer: { host: 'n4', port: 7400 } } as NodeRecord]
  control.start(EARLY, { ...EARLY, nodes })
  groups.set(GROUP, { raft: { membershipAt: () => membership } })
  control.learnAddress(removed, { host: 'n2', port: 7400 })
  assert.deepEqual([...seen.peers], [[leader, { host: 'n4', port: 7400 }]])
})

test('a peer that joined after the catalog is connected to, and a removed one is not', () => {
  const { control, seen } = startingNode()
  control.start({ ...EARLY, nodes: [{ replicaId: SELF } as NodeRecord], nextReplicaId: 4 }, null)
  for (const number of [2, 4]) control.learnAddress(makeReplicaId(number), { host: `n${number}`, port: 7400 })
  assert.deepEqual([...seen.peers], [[4, { host: 'n4', port: 7400 }]])
})
