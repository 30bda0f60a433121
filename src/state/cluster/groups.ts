/**
 * Adding and removing data groups.
 *
 * A single bootstrap node creates a new group, and no other node may join until it has reported the creation.
 * The group is therefore never created twice, even if that node crashes. It gets slots only once all its
 * replicas have joined, because until then it may exist on only one disk. A group that is being removed first
 * hands over its slots, and is deleted when its leader reports that no request can still be routed to it.
 * Group numbers are never reused.
 */
import { CONTROL_GROUP, type GroupId, makeGroupId, type ReplicaId } from '../../base/ids.ts'
import { allSlotsOf, type Catalog, type Decision, type GroupBootstrap, withGroups } from './catalog.ts'
import { dropGroups } from './members.ts'
import { acceptsSlots, emptyLeavingGroups } from './placement.ts'
import { chooseReplicas } from './replicas.ts'

/** The maximum number of data groups. Each group costs its nodes memory and heartbeats. */
export const DATA_GROUPS_MAX = 256

/**
 * Adds a group without slots; a rebalance assigns them. `reachable` lists live nodes in order of preference,
 * and one of them bootstraps the group. Repeating a `request` adds no second group. Numbers that `number`
 * skips count as used.
 */
export function addGroup(
  catalog: Catalog,
  reachable: readonly ReplicaId[],
  request: number,
  number = catalog.nextGroup,
): Decision {
  if (catalog.groups.some((one) => one.request === request)) return { catalog }
  if (number < catalog.nextGroup)
    return {
      refusal: `group numbers only increase and are never reused; the lowest free one is ${catalog.nextGroup}`,
    }
  if (catalog.groups.length >= DATA_GROUPS_MAX)
    return { refusal: `the cluster has reached its limit of ${catalog.groups.length} data groups` }
  const replicas = chooseReplicas(catalog, reachable)
  const bootstrapNode = reachable.find((replica) => replicas.includes(replica)) ?? replicas[0]
  if (bootstrapNode === undefined) return { refusal: 'all nodes are being removed' }
  const group = makeGroupId(number)
  const founding = { by: bootstrapNode, isMade: false }
  const record = { group, slots: [], replicas, founding, isLeaving: false, request }
  return { catalog: { ...withGroups(catalog, [...catalog.groups, record]), nextGroup: group + 1 } }
}

/** The bootstrap node has created the group, so other replicas may join. */
export function groupMade(catalog: Catalog, group: GroupId): Catalog {
  return withBootstrap(catalog, group, (founding) => ({ ...founding, isMade: true }))
}

/** All assigned replicas have joined, so the group may get slots. */
export function groupBootstrapped(catalog: Catalog, group: GroupId): Catalog {
  return withBootstrap(catalog, group, (founding) => (founding.isMade ? null : founding))
}

function withBootstrap(
  catalog: Catalog,
  group: GroupId,
  change: (founding: GroupBootstrap) => GroupBootstrap | null,
): Catalog {
  const found = catalog.groups.find((one) => one.group === group)
  if (found === undefined || found.founding === null) return catalog
  const founding = change(found.founding)
  if (founding === found.founding) return catalog
  const next = { ...found, founding }
  return { ...catalog, groups: catalog.groups.map((one) => (one === found ? next : one)) }
}

/** Starts moving the group's slots to the other groups. */
export function removeGroup(catalog: Catalog, group: GroupId): Decision {
  const found = catalog.groups.find((one) => one.group === group)
  const known = catalog.groups.map((one) => one.group).join(', ')
  if (found === undefined) return { refusal: `there is no data group ${group}; the data groups are ${known}` }
  if (found.isLeaving) return { catalog }
  // A group that is still being bootstrapped holds no data.
  if (found.founding !== null) return { catalog: dropGroups(catalog, (one) => one === found) }
  if (!catalog.groups.some((one) => one !== found && acceptsSlots(one)))
    return { refusal: `group ${group} cannot be removed: no other group can take its keys` }
  const groups = catalog.groups.map((one) => (one === found ? { ...one, isLeaving: true } : one))
  return { catalog: emptyLeavingGroups({ ...catalog, groups }) }
}

/** Reported by the group's leader. Has no effect while the group has slots or is part of a move. */
export function endGroup(catalog: Catalog, group: GroupId): Catalog {
  return isEmptied(catalog, group) ? dropGroups(catalog, (one) => one.group === group) : catalog
}

/** Whether the group was removed, as opposed to being newer than this catalog. */
export function hasEnded({ groups, nextGroup }: Catalog, group: GroupId): boolean {
  return group !== CONTROL_GROUP && group < nextGroup && groups.every((one) => one.group !== group)
}

/** The group is being removed, and has handed over all its slots. */
export function isEmptied({ groups, moves }: Catalog, group: GroupId): boolean {
  const found = groups.find((one) => one.group === group)
  if (found?.isLeaving !== true || allSlotsOf(found).length > 0) return false
  return moves.every(({ from, to }) => from !== group && to !== group)
}
