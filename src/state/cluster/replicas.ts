/**
 * Which nodes hold the replicas of each group: placement of new groups and of replacement replicas
 * (docs/internals/design/replica-placement.md). `replica-moves.ts` changes an existing placement.
 */
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import type { Catalog, GroupRecord, NodeRecord } from './catalog.ts'

/** The nodes that are not being removed, oldest first. */
export function stayingNodes({ nodes }: Catalog): readonly NodeRecord[] {
  return nodes.filter(({ leaving }) => leaving === null)
}

/** The nodes that may hold replicas: those that are neither gateway-only nor being removed. */
export function dataNodes(catalog: Catalog): readonly NodeRecord[] {
  return stayingNodes(catalog).filter(({ isGatewayOnly }) => isGatewayOnly !== true)
}

/** The voters of the control group: the oldest data nodes, unless the catalog names others. */
export function controlVoters(catalog: Catalog): readonly ReplicaId[] {
  return catalog.controlVoters ?? ascending(dataNodes(catalog).slice(0, catalog.replicationFactor))
}

/** The data groups that the catalog assigns to a node. */
export function groupsOf({ groups }: Catalog, replica: ReplicaId): readonly GroupId[] {
  return groups.filter(({ replicas }) => replicas.includes(replica)).map(({ group }) => group)
}

/** Replicas for a new group. Nodes outside `reachable` are chosen only if there are too few others. */
export function chooseReplicas(catalog: Catalog, reachable: readonly ReplicaId[]): readonly ReplicaId[] {
  return complete(catalog, [], reachable)
}

/**
 * Replaces removed and leaving nodes in every group, and tops up under-replicated groups. Reachable nodes come first: a dead
 * replacement never catches up, so the node that it replaces could never leave.
 */
export function fillGroups(catalog: Catalog, reachable: readonly ReplicaId[]): Catalog {
  let next = catalog
  for (const record of catalog.groups) {
    const filled = withReplicas(next, record, complete(next, record.replicas, reachable))
    next = { ...next, groups: next.groups.map((one) => (one === record ? filled : one)) }
  }
  const voters = catalog.controlVoters
  return voters === undefined ? next : { ...next, controlVoters: complete(next, voters, reachable) }
}

/**
 * Sets a group's replicas. Drops a node from `retiring` if it is assigned to the group again, or is being removed from the
 * cluster.
 */
export function withReplicas(
  catalog: Catalog,
  record: GroupRecord,
  replicas: readonly ReplicaId[],
): GroupRecord {
  const { retiring: before = [], ...rest } = record
  const staying = stayingNodes(catalog).map(({ replicaId }) => replicaId)
  const retiring = before.filter(({ replica }) => staying.includes(replica) && !replicas.includes(replica))
  return retiring.length === 0 ? { ...rest, replicas } : { ...rest, replicas, retiring }
}

/**
 * Keeps the nodes of `present` that are not being removed, and adds nodes up to the replication factor. In order of
 * priority, it prefers nodes that are reachable, are in another zone, hold the fewest groups, and are oldest.
 */
function complete(
  catalog: Catalog,
  present: readonly ReplicaId[],
  reachable: readonly ReplicaId[],
): readonly ReplicaId[] {
  const nodes = dataNodes(catalog)
  const chosen = nodes.filter(({ replicaId }) => present.includes(replicaId))
  const isMissing = ({ replicaId }: NodeRecord): number => (reachable.includes(replicaId) ? 0 : 1)
  const inZone = ({ zone }: NodeRecord): number => chosen.filter((one) => one.zone === zone).length
  const loadOf = ({ replicaId }: NodeRecord): number => groupsOf(catalog, replicaId).length
  while (chosen.length < catalog.replicationFactor) {
    const [best] = nodes
      .filter((node) => !chosen.includes(node))
      .sort(
        (left, right) =>
          isMissing(left) - isMissing(right) || inZone(left) - inZone(right) || loadOf(left) - loadOf(right),
      )
    if (best === undefined) break
    chosen.push(best)
  }
  return ascending(chosen)
}

function ascending(nodes: readonly NodeRecord[]): readonly ReplicaId[] {
  return nodes.map(({ replicaId }) => replicaId).sort((left, right) => left - right)
}
