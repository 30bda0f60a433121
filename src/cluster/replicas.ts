/**
 * Which nodes have a part in which group.
 *
 * A replica stays where it is until its node is removed from the cluster. What spreads the load over the nodes are slots, which
 * go from group to group, and new groups, which begin where the fewest are. So no node ever gets a group back that it had
 * given up, and its number is enough to tell its votes apart (docs/internals/design/0017-groups-on-some-of-the-nodes.md).
 */
import type { GroupId, ReplicaId } from '../base/ids.ts'
import type { Catalog, NodeRecord } from './catalog.ts'

/** Those that are not being removed, oldest first. */
export function stayingNodes({ nodes }: Catalog): readonly NodeRecord[] {
  return nodes.filter(({ leaving }) => leaving === null)
}

/** Who votes in the control group: the oldest nodes. */
export function controlVoters(catalog: Catalog): readonly ReplicaId[] {
  return stayingNodes(catalog)
    .slice(0, catalog.replicationFactor)
    .map(({ replicaId }) => replicaId)
}

/** The groups of keys in which the catalog gives a node a part; the control group is not among them. */
export function groupsOf({ groups }: Catalog, replica: ReplicaId): readonly GroupId[] {
  return groups.filter(({ replicas }) => replicas.includes(replica)).map(({ group }) => group)
}

/** Replicas for a new group: where the fewest groups are. `reachable`: others only if these are too few. */
export function chooseReplicas(catalog: Catalog, reachable: readonly ReplicaId[]): readonly ReplicaId[] {
  return ascending(ranked(catalog, reachable).slice(0, catalog.replicationFactor))
}

/**
 * Nodes that are being removed, or are gone, are replaced in all groups; a group that has too few replicas gets more.
 * `reachable`: as above. A dead one could not take over, and whom it is to replace would never get away.
 */
export function fillGroups(catalog: Catalog, reachable: readonly ReplicaId[]): Catalog {
  let next = catalog
  for (const { group, replicas } of catalog.groups) {
    const nodes = ranked(next, reachable)
    const staying = nodes.filter(({ replicaId }) => replicas.includes(replicaId))
    const others = nodes.filter((node) => !staying.includes(node))
    const missing = Math.max(0, catalog.replicationFactor - staying.length)
    const filled = ascending([...staying, ...others.slice(0, missing)])
    if (filled.length === replicas.length && filled.every((replica, at) => replica === replicas[at])) continue
    const groups = next.groups.map((one) => (one.group === group ? { ...one, replicas: filled } : one))
    next = { ...next, groups }
  }
  return next
}

/** Staying nodes, best first: reachable ones, those with the fewest groups, the oldest. */
function ranked(catalog: Catalog, reachable: readonly ReplicaId[]): readonly NodeRecord[] {
  const loadOf = ({ replicaId }: NodeRecord): number => groupsOf(catalog, replicaId).length
  const isMissing = ({ replicaId }: NodeRecord): number => (reachable.includes(replicaId) ? 0 : 1)
  return stayingNodes(catalog).toSorted(
    (left, right) => isMissing(left) - isMissing(right) || loadOf(left) - loadOf(right),
  )
}

function ascending(nodes: readonly NodeRecord[]): readonly ReplicaId[] {
  return nodes.map(({ replicaId }) => replicaId).sort((left, right) => left - right)
}
