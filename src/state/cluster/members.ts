/** Cluster membership: how nodes join, announce their addresses and leave. */

import { FIRST_RELEASE_VERSIONS } from '../../base/format-versions.ts'
import { CONTROL_GROUP, type GroupId, makeReplicaId, type ReplicaId } from '../../base/ids.ts'
import {
  type Catalog,
  type Decision,
  type GroupRecord,
  type NodeFacts,
  type NodeRecord,
  shareSlots,
  withGroups,
  withoutReplicaMoves,
} from './catalog.ts'
import { retirementsOf } from './replica-moves.ts'
import { dataNodes, fillGroups, groupsOf } from './replicas.ts'

const REPLICATION_FACTOR = 3
/**
 * The maximum number of remembered join tokens of replaced data directories. This suffices, because a join request is
 * delayed only by seconds and disks are rarely replaced.
 */
const DISPLACED_TOKENS_MAX = 64
/**
 * The maximum number of nodes. Every node is a member of the control group, so this is below Raft's membership limit, to
 * allow for joins during removals.
 */
const NODES_MAX = 60
/**
 * The amount by which ID counters advance when the control group continues from a survivor. It exceeds the number of IDs that
 * the lost entries can have assigned.
 */
export const ID_GAP = 2 ** 20

export function found(clusterId: string, node: NodeFacts, groups: readonly GroupId[]): Catalog {
  const bootstrapNode = makeReplicaId(1)
  return {
    clusterId,
    replicationFactor: REPLICATION_FACTOR,
    nextReplicaId: 2,
    nodes: [record(bootstrapNode, node)],
    groups: shareSlots(groups, [bootstrapNode]),
    nextGroup: Math.max(0, ...groups) + 1,
    configuration: 1,
    moves: [],
    nextMove: 1,
    displacedTokens: [],
  }
}

export type Joined = { readonly replicaId: ReplicaId; readonly catalog: Catalog }
/** `mayPass` means that a later retry can succeed. */
export type JoinRefusal = { readonly refusal: string; readonly mayPass: boolean }

/** Why the node cannot join a cluster at this version; null: it can. */
export function versionRefusal(node: NodeFacts, clusterVersion: number): string | null {
  const { min, max } = node.versions ?? FIRST_RELEASE_VERSIONS
  // Skip the check at cluster version 1: replicas of the first release do not perform it, and all replicas must make the same
  // decision.
  if (clusterVersion === 1 || (min <= clusterVersion && clusterVersion <= max)) return null
  const supported = max < clusterVersion ? `up to ${max}` : `from ${min}`
  return `the cluster is at version ${clusterVersion}, but node ${node.nodeId} supports only cluster versions ${supported}; install the release that the other nodes run`
}

/** `reachable` lists the live nodes. */
export function join(
  catalog: Catalog,
  node: NodeFacts,
  reachable: readonly ReplicaId[],
): Joined | JoinRefusal {
  const known = catalog.nodes.find((candidate) => candidate.joinToken === node.joinToken)
  if (known !== undefined) return { replicaId: known.replicaId, catalog }
  if (catalog.displacedTokens.includes(node.joinToken))
    return {
      refusal: `the data directory of node ${node.nodeId} was replaced by another one, or the node was removed; start it on an empty data directory to join again`,
      mayPass: false,
    }
  const replicaId = makeReplicaId(catalog.nextReplicaId)
  const old = catalog.nodes.find((candidate) => candidate.nodeId === node.nodeId)
  // Refuse to replace a live node, which would lose its data. A node that has just died may still look alive, so a retry can
  // succeed.
  if (old !== undefined && reachable.includes(old.replicaId))
    return {
      refusal: `a node ${node.nodeId} is running at ${old.peer.host}:${old.peer.port}, and node IDs must be unique: give this node another node-id, or stop the other node to replace it`,
      mayPass: true,
    }
  if (old !== undefined && node.isGatewayOnly === true && old.isGatewayOnly !== true)
    return {
      refusal: `node ${node.nodeId} holds replicas, and a gateway-only node cannot replace it: use another node-id, or run holdfast cluster remove-node ${node.nodeId} first`,
      mayPass: false,
    }
  if (old === undefined && catalog.nodes.length >= NODES_MAX)
    return {
      refusal: `the cluster has reached its limit of ${catalog.nodes.length} nodes; remove permanently lost nodes with holdfast cluster remove-node`,
      mayPass: false,
    }
  // The same name with a new data directory means that the old member's disk, and its vote, are gone.
  const others = old === undefined ? catalog : without(catalog, old)
  const nodes = [...others.nodes, record(replicaId, node)]
  const joined = { ...others, nextReplicaId: replicaId + 1, nodes }
  return { replicaId, catalog: fillGroups(joined, [replicaId, ...reachable]) }
}

export function announce(catalog: Catalog, replicaId: ReplicaId, node: NodeFacts): Decision {
  const known = catalog.nodes.find((candidate) => candidate.replicaId === replicaId)
  if (known === undefined || known.joinToken !== node.joinToken) {
    return {
      refusal: `replica ${replicaId} does not belong to the cluster; start the node on an empty data directory to join again`,
    }
  }
  const { leaving, isGatewayOnly } = known
  const { isGatewayOnly: _requested, ...facts } = node
  const updated = record(replicaId, isGatewayOnly === true ? { ...facts, isGatewayOnly } : facts)
  const nodes = catalog.nodes.map((one) => (one === known ? { ...updated, leaving } : one))
  return { catalog: { ...catalog, nodes } }
}

/**
 * Starts removing a node, which may be dead. It stops voting as soon as replacements are ready, and is
 * deleted once every group has reported that (`leaveGroup`). `isForced` allows leaving groups
 * under-replicated.
 */
export function removeNode(
  catalog: Catalog,
  nodeId: string,
  isForced: boolean,
  reachable: readonly ReplicaId[],
): Decision {
  const node = catalog.nodes.find((one) => one.nodeId === nodeId)
  if (node === undefined) {
    const known = catalog.nodes.map((one) => one.nodeId).join(', ')
    return { refusal: `there is no node ${JSON.stringify(nodeId)} in the cluster; its nodes are ${known}` }
  }
  if (node.leaving !== null) return { catalog }
  const staying = dataNodes(catalog).filter((one) => one !== node).length
  if (staying === 0) return { refusal: `${nodeId} is the last node of the cluster and cannot be removed` }
  if (staying < catalog.replicationFactor && !isForced && node.isGatewayOnly !== true)
    return {
      refusal: `without ${nodeId} the cluster has ${staying} nodes, and each group needs ${catalog.replicationFactor} replicas: add a node first, or accept fewer replicas with --force (FORCE)`,
    }
  const rest = dropGroups(catalog, ({ founding }) => founding?.by === node.replicaId)
  const retiring = retirementsOf(rest, node.replicaId).filter(({ isRemoved }) => !isRemoved)
  const leaving = [CONTROL_GROUP, ...groupsOf(rest, node.replicaId), ...retiring.map(({ group }) => group)]
  const nodes = rest.nodes.map((one) => (one === node ? { ...one, leaving } : one))
  return { catalog: fillGroups({ ...rest, nodes }, reachable) }
}

/** Records that the node has permanently stopped voting in the group. */
export function leaveGroup(catalog: Catalog, replicaId: ReplicaId, group: GroupId): Catalog {
  const node = catalog.nodes.find((one) => one.replicaId === replicaId)
  if (node === undefined || node.leaving?.includes(group) !== true) return catalog
  const leaving = node.leaving.filter((one) => one !== group)
  if (leaving.length === 0) return without(catalog, node)
  return { ...catalog, nodes: catalog.nodes.map((one) => (one === node ? { ...one, leaving } : one)) }
}

export type Rebootstrap = {
  readonly clusterId: string
  /** The surviving node, and the groups that it holds. */
  readonly replicaId: ReplicaId
  readonly groups: readonly GroupId[]
}

/**
 * Forces a new cluster. The other nodes may still be running, so nothing from the old cluster may rejoin.
 * This catalog may lack the latest changes, so ID counters skip far ahead, and every group present on this
 * node is kept regardless of its recorded state.
 */
export function rebootstrap(catalog: Catalog, { clusterId, replicaId, groups }: Rebootstrap): Catalog {
  const gone = catalog.nodes.filter((one) => one.replicaId !== replicaId)
  const left = catalog.nodes.filter((one) => one.replicaId === replicaId)
  const displacedTokens = [...catalog.displacedTokens, ...gone.map(({ joinToken }) => joinToken)]
  const plain = withoutReplicaMoves(catalog)
  const present = plain.groups.map((one) =>
    groups.includes(one.group) ? { ...one, founding: null, replicas: [replicaId] } : one,
  )
  const soleMember = {
    ...plain,
    clusterId,
    nodes: left.map((one) => ({ ...one, leaving: null })),
    groups: present,
    nextReplicaId: catalog.nextReplicaId + ID_GAP,
    nextGroup: catalog.nextGroup + ID_GAP,
    nextMove: catalog.nextMove + ID_GAP,
    displacedTokens: displacedTokens.slice(-DISPLACED_TOKENS_MAX),
  }
  return dropGroups(soleMember, ({ founding }) => founding !== null)
}

/** Deletes the node and blocks its join token, so that a delayed join from its data directory is rejected. */
export function without(catalog: Catalog, gone: NodeRecord): Catalog {
  const rest = {
    ...catalog,
    nodes: catalog.nodes.filter((one) => one !== gone),
    displacedTokens: [...catalog.displacedTokens, gone.joinToken].slice(-DISPLACED_TOKENS_MAX),
  }
  // Also drop any group that the node was bootstrapping: it may exist on no other node, and holds no data.
  return dropGroups(rest, ({ founding }) => founding?.by === gone.replicaId)
}

/** Deletes groups, and releases the nodes that were waiting to leave them. */
export function dropGroups(catalog: Catalog, isGone: (group: GroupRecord) => boolean): Catalog {
  const gone = catalog.groups.filter(isGone)
  if (gone.length === 0) return catalog
  let next = withGroups(
    catalog,
    catalog.groups.filter((one) => !gone.includes(one)),
  )
  for (const { replicaId } of catalog.nodes)
    for (const { group } of gone) next = leaveGroup(next, replicaId, group)
  return next
}

function record(replicaId: ReplicaId, node: NodeFacts): NodeRecord {
  const { nodeId, joinToken, peer, redis, http, eraft, processId, zone, isGatewayOnly } = node
  return {
    ...{ replicaId, nodeId, joinToken, peer, redis, http, processId, leaving: null },
    ...(eraft === undefined ? {} : { eraft }),
    ...(zone === undefined ? {} : { zone }),
    ...(isGatewayOnly === undefined ? {} : { isGatewayOnly }),
  }
}
