/**
 * Keeps two slow disks out of one group when a group is added or a node is removed. Every commit of such a group would wait
 * for one of them. Pure.
 *
 * The catalog does not record which disks are slow. The control group places replicas on the nodes that a command lists as
 * reachable, so the proposer leaves the slow nodes out of that list if the resulting placement is better.
 */
import { CONTROL_GROUP, type ReplicaId } from '../../base/ids.ts'
import type { Catalog } from './catalog.ts'
import { addGroup } from './groups.ts'
import { removeNode } from './members.ts'
import { assignedReplicas } from './replica-moves.ts'

/** No real request has this number, so `addGroup` does not take the trial for a repetition. */
const UNUSED_REQUEST = -1

export type PlacingChange =
  | { readonly kind: 'addGroup' }
  | { readonly kind: 'removeNode'; readonly nodeId: string; readonly isForced: boolean }

/** The `reachable` list for the change's command. Live nodes and the spread over zones matter more than slow disks. */
export function placementNodes(
  catalog: Catalog,
  change: PlacingChange,
  reachable: readonly ReplicaId[],
  slow: readonly ReplicaId[],
): readonly ReplicaId[] {
  if (slow.length < 2) return reachable
  const fast = reachable.filter((node) => !slow.includes(node))
  const [usual, avoiding] = [reachable, fast].map((nodes) => {
    const decision =
      change.kind === 'addGroup'
        ? addGroup(catalog, nodes, UNUSED_REQUEST)
        : removeNode(catalog, change.nodeId, change.isForced, nodes)
    return rate('catalog' in decision ? decision.catalog : catalog, reachable, slow)
  }) as [Rating, Rating]
  const isAsSafe = avoiding.liveReplicas >= usual.liveReplicas && avoiding.zones >= usual.zones
  return isAsSafe && avoiding.slowGroups < usual.slowGroups ? fast : reachable
}

/** Sums over all groups. `slowGroups` counts those with several slow disks. */
type Rating = { liveReplicas: number; zones: number; slowGroups: number }

function rate(catalog: Catalog, reachable: readonly ReplicaId[], slow: readonly ReplicaId[]): Rating {
  const rating = { liveReplicas: 0, zones: 0, slowGroups: 0 }
  for (const group of [CONTROL_GROUP, ...catalog.groups.map((one) => one.group)]) {
    const replicas = assignedReplicas(catalog, group)
    const nodes = catalog.nodes.filter(({ replicaId }) => replicas.includes(replicaId))
    rating.liveReplicas += replicas.filter((node) => reachable.includes(node)).length
    rating.zones += new Set(nodes.map(({ zone }) => zone)).size
    if (replicas.filter((node) => slow.includes(node)).length > 1) rating.slowGroups += 1
  }
  return rating
}
