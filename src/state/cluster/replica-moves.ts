/**
 * The catalog's record of replicas that move between nodes (docs/internals/design/replica-placement.md).
 *
 * A move immediately assigns the group to the target node, and lists the source node in `retiring` until the source has
 * deleted its replica. The group's leader reports when Raft has replaced the source, and the source reports when it has
 * deleted its data. Every command carries the move's number, so a repeat or a late report changes nothing.
 */
import { CONTROL_GROUP, type GroupId, type ReplicaId } from '../../base/ids.ts'
import type { Catalog, Decision, GroupRecord, Retiring } from './catalog.ts'
import { controlVoters, dataNodes, withReplicas } from './replicas.ts'

export type ReplicaMove = { readonly group: GroupId; readonly from: ReplicaId; readonly to: ReplicaId }

export function nextReplicaMove(catalog: Catalog): number {
  return catalog.nextReplicaMove ?? 1
}

/** The nodes that should vote in a group, the control group included. */
export function assignedReplicas(catalog: Catalog, group: GroupId): readonly ReplicaId[] {
  if (group === CONTROL_GROUP) return controlVoters(catalog)
  return catalog.groups.find((one) => one.group === group)?.replicas ?? []
}

/**
 * Whether a replica move has removed a data group from the node. Gateways call this for each request, so it returns early if
 * no replica has ever moved.
 */
export function isUnassigned(catalog: Catalog, group: GroupId, node: ReplicaId): boolean {
  if (catalog.nextReplicaMove === undefined) return false
  return catalog.groups.find((one) => one.group === group)?.replicas.includes(node) === false
}

/** Starts a replica move. `number` must be the next move number, so a plan made before another move started is rejected. */
export function moveReplica(catalog: Catalog, number: number, { group, from, to }: ReplicaMove): Decision {
  if (number !== nextReplicaMove(catalog)) return { refusal: `replica move ${number} is out of date` }
  const before = assignedReplicas(catalog, group)
  if (!before.includes(from)) return { refusal: `group ${group} has no replica ${from}` }
  if (before.includes(to) || !dataNodes(catalog).some(({ replicaId }) => replicaId === to))
    return { refusal: `node ${to} cannot receive a replica of group ${group}` }
  const replicas = [...before.filter((one) => one !== from), to].sort((left, right) => left - right)
  const next = { ...catalog, nextReplicaMove: number + 1 }
  // A former voter of the control group stays as a learner, so it has nothing to delete.
  if (group === CONTROL_GROUP) return { catalog: { ...next, controlVoters: replicas } }
  const source = { move: number, replica: from, successor: to, isRemoved: false }
  return {
    catalog: withRetiring(next, group, (record) => [...(record.retiring ?? []), source], replicas),
  }
}

/**
 * Records the leader's report that `voters` is the committed membership, so the source replica is removed. The report is
 * ignored unless `voters` equals the current assignment.
 */
export function replicaRemoved(
  catalog: Catalog,
  group: GroupId,
  move: number,
  voters: readonly ReplicaId[],
): Catalog {
  if (assignedReplicas(catalog, group).join() !== voters.join()) return catalog
  return withRetiring(catalog, group, ({ retiring = [] }) =>
    retiring.map((one) => (one.move === move ? { ...one, isRemoved: true } : one)),
  )
}

export function replicaDeleted(catalog: Catalog, group: GroupId, move: number): Catalog {
  return withRetiring(catalog, group, ({ retiring = [] }) => retiring.filter((one) => one.move !== move))
}

/** The replica moves that have the node as their source, each with its group. */
export function retirementsOf(
  { groups }: Catalog,
  replica: ReplicaId,
): readonly (Retiring & { readonly group: GroupId })[] {
  return groups.flatMap(({ group, retiring = [] }) =>
    retiring.filter((one) => one.replica === replica).map((one) => ({ ...one, group })),
  )
}

/** The group's replica moves whose source node may still be a voter. */
export function movesInProgress({ retiring = [] }: GroupRecord): readonly Retiring[] {
  return retiring.filter(({ isRemoved }) => !isRemoved)
}

/** The nodes that are no longer assigned to the group, but may still vote in it. */
export function departingVoters(catalog: Catalog | null, group: GroupId): readonly ReplicaId[] {
  const record = catalog?.groups.find((one) => one.group === group)
  if (catalog === null || record === undefined) return []
  const leaving = catalog.nodes.filter((node) => node.leaving?.includes(group)).map((node) => node.replicaId)
  return [...movesInProgress(record).map(({ replica }) => replica), ...leaving]
}

export function pauseBalancing(catalog: Catalog, isPaused: boolean): Catalog {
  const { isBalancingPaused: _before, ...rest } = catalog
  return isPaused ? { ...rest, isBalancingPaused: true } : rest
}

function withRetiring(
  catalog: Catalog,
  group: GroupId,
  change: (record: GroupRecord) => readonly Retiring[],
  replicas = assignedReplicas(catalog, group),
): Catalog {
  const groups = catalog.groups.map((one) =>
    one.group === group ? withReplicas(catalog, { ...one, retiring: change(one) }, replicas) : one,
  )
  return { ...catalog, groups }
}
