import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeGroupId, makeReplicaId, type NodeId, type ReplicaId } from '../../../base/ids.ts'
import { clusterFacts, nodeLines, slotRows } from '../../../redis/cluster-view.ts'
import { type Catalog, shareSlots } from '../../../state/cluster/catalog.ts'
import { buildClusterView, type ClusterSources } from './cluster-view.ts'

const CLUSTER = 'c'.repeat(32)
const REPLICAS = [1, 2, 3, 4].map(makeReplicaId)
const [one, two, three] = REPLICAS as [ReplicaId, ReplicaId, ReplicaId]
const catalog: Catalog = {
  clusterId: CLUSTER,
  replicationFactor: 3,
  nextReplicaId: 5,
  nodes: REPLICAS.map((replicaId) => ({
    replicaId,
    nodeId: `n${replicaId}` as NodeId,
    joinToken: '',
    peer: { host: 'h', port: 7000 + replicaId },
    redis: { host: 'h', port: 6000 + replicaId },
    http: null,
    processId: 1,
    leaving: null,
  })),
  groups: shareSlots([makeGroupId(1)], REPLICAS.slice(0, 3)),
  configuration: 1,
  moves: [],
  nextMove: 1,
  nextGroup: 2,
  displacedTokens: [],
}
const idOf = (replica: number): string => `0000000${replica}${CLUSTER}`

function viewWith(changes: Partial<ClusterSources>) {
  const sources: ClusterSources = {
    self: one,
    isConnected: () => true,
    leaderOf: () => ({ leader: two, term: 7 }),
    groups: new Map(),
  }
  return buildClusterView(catalog, { ...sources, ...changes })
}

test('the leader is listed first, followed by the other voters', () => {
  const [[first, last, ...nodes]] = slotRows(viewWith({})) as [
    [number, number, ...[string, number, string][]],
  ]
  assert.deepEqual([first, last], [0, 16_383])
  assert.deepEqual(
    nodes.map(([, port]) => port),
    [6002, 6001, 6003],
  )
})

test('an unreachable leader is replaced by this node, which accepts its commands', () => {
  for (const changes of [{ isConnected: (replica: number) => replica !== two }, { leaderOf: () => null }]) {
    const view = viewWith(changes)
    assert.equal(view.shards[0]?.leader.id, idOf(1))
    assert.match(clusterFacts(view), /^cluster_state:ok\r\n/)
  }
})

test('each node is listed as a master, as a replica or without slots', () => {
  const view = viewWith({ isConnected: (replica) => replica !== three })
  assert.deepEqual(nodeLines(view), [
    `${idOf(1)} h:6001@7001 myself,slave ${idOf(2)} 0 0 7 connected`,
    `${idOf(2)} h:6002@7002 master - 0 0 7 connected 0-16383`,
    `${idOf(3)} h:6003@7003 slave,fail ${idOf(2)} 0 0 7 disconnected`,
    `${idOf(4)} h:6004@7004 master - 0 0 0 connected`,
  ])
  assert.equal(nodeLines(view, idOf(2)).length, 2)
})
