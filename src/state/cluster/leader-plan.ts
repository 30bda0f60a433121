/**
 * Decides which leadership transfer evens out the leader counts of the whole cluster. Pure.
 *
 * A node that leads many groups may share no group with a node that leads few, so the search follows chains of transfers
 * through other nodes. It returns the last transfer of a chain, which raises no node's leader count above the current
 * maximum.
 */
import { CONTROL_GROUP, type GroupId, type ReplicaId } from '../../base/ids.ts'
import type { GroupView } from './balance-plan.ts'

export type LeaderTransfer = { readonly group: GroupId; readonly from: ReplicaId; readonly to: ReplicaId }

/**
 * `mayLead` says whether a node may be offered leadership of a group. Returns null if no chain of transfers improves the
 * balance.
 */
export function planLeaderTransfer(
  groups: ReadonlyMap<GroupId, Pick<GroupView, 'leader' | 'successors'>>,
  mayLead: (node: ReplicaId, group: GroupId) => boolean,
): LeaderTransfer | null {
  const dataGroups = [...groups].filter(([group]) => group !== CONTROL_GROUP)
  const led = Map.groupBy(dataGroups, ([, { leader }]) => leader)
  const countOf = (node: ReplicaId): number => led.get(node)?.length ?? 0
  for (const busiest of [...led.keys()].sort((left, right) => countOf(right) - countOf(left))) {
    // A set visits what is added during iteration, which makes this a breadth-first search.
    const reached = new Set([busiest])
    for (const from of reached) {
      const transfers = (led.get(from) ?? [])
        .flatMap(([group, { successors }]) => successors.map((to) => ({ group, from, to })))
        .filter(({ group, to }) => mayLead(to, group))
        .sort((left, right) => countOf(left.to) - countOf(right.to))
      const [best] = transfers
      if (best !== undefined && countOf(best.to) <= countOf(busiest) - 2) return best
      for (const { to } of transfers) reached.add(to)
    }
  }
  return null
}
