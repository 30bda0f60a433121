/** This node's view of the cluster, in the terms of the Redis Cluster protocol (redis/cluster-view.ts). */
import type { GroupId, NodeId, ReplicaId } from '../../../base/ids.ts'
import type { ClusterNode, ClusterShard, ClusterView } from '../../../redis/cluster-view.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import type { Catalog, Endpoint, NodeRecord } from '../../../state/cluster/catalog.ts'

export type ClusterSources = {
  readonly self: ReplicaId
  readonly isConnected: (replica: ReplicaId) => boolean
  /** Null: the leader is unknown. */
  readonly leaderOf: (group: GroupId) => { readonly leader: ReplicaId; readonly term: number } | null
  readonly groups: ReadonlyMap<GroupId, AnyGroup>
  /** Addresses that replace those in the catalog. */
  readonly announced?: ReadonlyMap<NodeId, Endpoint> | undefined
}

const REPLICA_DIGITS = 8

export function buildClusterView(catalog: Catalog, sources: ClusterSources): ClusterView {
  const { self, isConnected, leaderOf, groups, announced } = sources
  const describe = ({ replicaId, nodeId, redis, peer }: NodeRecord): ClusterNode => ({
    id: clusterNodeId(catalog.clusterId, replicaId),
    ...(announced?.get(nodeId) ?? redis),
    peerPort: peer.port,
    isConnected: replicaId === self || isConnected(replicaId),
  })
  const nodes = new Map(catalog.nodes.map((node) => [node.replicaId, describe(node)]))
  const shards: ClusterShard[] = []
  for (const { group, slots, replicas } of catalog.groups) {
    const known = leaderOf(group)
    const found = known === null ? undefined : nodes.get(known.leader)
    // Without a reachable leader, report this node, which accepts commands for any group.
    const leader = found?.isConnected === true ? found : nodes.get(self)
    if (leader === undefined) continue
    const others = replicas
      .map((replica) => nodes.get(replica) as ClusterNode)
      .filter((node) => node !== leader)
    const commit = groups.get(group)?.raft.status().commit ?? 0
    const connected = replicas.filter((replica) => nodes.get(replica)?.isConnected === true)
    const reachesMajority = connected.length > replicas.length / 2
    shards.push({ slots, leader, replicas: others, reachesMajority, term: known?.term ?? 0, commit })
  }
  return { self: clusterNodeId(catalog.clusterId, self), nodes: [...nodes.values()], shards }
}

/** The replica ID comes first, because people compare the leading digits. */
function clusterNodeId(clusterId: string, replica: ReplicaId): string {
  return replica.toString(16).padStart(REPLICA_DIGITS, '0') + clusterId
}
