/** The catalog's part of a recovery from quorum loss (docs/internals/design/quorum-recovery.md). */
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import { isFenced, mergeFences, NO_FENCE, type NodeFence } from '../../base/node-fence.ts'
import type { Catalog, SlotMove } from './catalog.ts'
import { dropGroups, ID_GAP, without } from './members.ts'
import { emptyLeavingGroups, reassignSlots } from './placement.ts'
import { nextReplicaMove } from './replica-moves.ts'
import { fillGroups, withReplicas } from './replicas.ts'

/** Corrections that make the catalog agree with the slots that the groups actually hold. */
export type SlotCorrections = {
  readonly reassigned: readonly { readonly first: number; readonly last: number; readonly to: GroupId }[]
  /** The numbers of moves whose source no longer owns the slots. */
  readonly droppedMoves: readonly number[]
  /** Moves that the groups have begun, and whose entries the control group has lost. */
  readonly adoptedMoves: readonly SlotMove[]
}

export type Recovery = SlotCorrections & {
  readonly fence: NodeFence
  /** The nodes that the operator named. */
  readonly lostNodes: readonly string[]
  /** The control group itself is recovered, so its catalog may lack the latest changes. */
  readonly isControlLost: boolean
  /** The replica from which each lost data group continues. */
  readonly survivors: readonly { readonly group: GroupId; readonly replica: ReplicaId }[]
  /** Groups without slots that have no replica left. */
  readonly droppedGroups: readonly GroupId[]
}

/**
 * Removes the fenced nodes at once, and assigns their replicas to other nodes. The leaders then restore the redundancy as after
 * any other change of the assignment. A repeated or late command changes nothing.
 */
export function recover(catalog: Catalog, recovery: Recovery): Catalog {
  const known = catalog.recovery?.fence ?? NO_FENCE
  if (recovery.fence.attempt <= known.attempt) return catalog
  const fence = mergeFences(known, recovery.fence)
  const gap = recovery.isControlLost ? ID_GAP : 0
  let next: Catalog = {
    ...catalog,
    recovery: { fence, lostNodes: recovery.lostNodes },
    nextReplicaId: Math.max(catalog.nextReplicaId, fence.below),
    nextGroup: catalog.nextGroup + gap,
    nextMove: catalog.nextMove + gap,
  }
  next = correctSlots(next, recovery)
  for (const node of catalog.nodes) if (isFenced(fence, node.replicaId)) next = without(next, node)
  next = dropGroups(next, ({ group }) => recovery.droppedGroups.includes(group))
  for (const { group, replica } of recovery.survivors) next = keepSurvivor(next, group, replica)
  return emptyLeavingGroups(
    fillGroups(
      next,
      next.nodes.map(({ replicaId }) => replicaId),
    ),
  )
}

function correctSlots(
  catalog: Catalog,
  { reassigned, droppedMoves, adoptedMoves }: SlotCorrections,
): Catalog {
  const kept = catalog.moves.filter(({ number }) => !droppedMoves.includes(number))
  const moves = [...kept, ...adoptedMoves].sort((left, right) => left.number - right.number)
  return reassigned.reduce<Catalog>((next, { first, last, to }) => reassignSlots(next, first, last, to), {
    ...catalog,
    moves,
  })
}

/**
 * Assigns the group to its survivor, and cancels the removal of that node. The survivor may be the source of a replica move, and
 * would otherwise delete the only copy of the group.
 */
function keepSurvivor(catalog: Catalog, group: GroupId, survivor: ReplicaId): Catalog {
  const record = catalog.groups.find((one) => one.group === group)
  if (record === undefined) return catalog
  const nodes = catalog.nodes.map((node) => (node.replicaId === survivor ? { ...node, leaving: null } : node))
  const others = record.replicas.filter(
    (replica) => replica !== survivor && nodes.some(({ replicaId }) => replicaId === replica),
  )
  // A node that has to make way deletes its replica like the source of any replica move.
  const firstMove = nextReplicaMove(catalog)
  const displaced = others
    .splice(catalog.replicationFactor - 1)
    .map((replica, at) => ({ move: firstMove + at, replica, successor: survivor, isRemoved: false }))
  const next = {
    ...catalog,
    nodes,
    ...(displaced.length > 0 && { nextReplicaMove: firstMove + displaced.length }),
  }
  const kept = withReplicas(
    next,
    { ...record, retiring: [...(record.retiring ?? []), ...displaced] },
    [survivor, ...others].sort((left, right) => left - right),
  )
  return { ...next, groups: next.groups.map((one) => (one === record ? kept : one)) }
}
