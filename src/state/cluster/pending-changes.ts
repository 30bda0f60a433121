import type { ReplicaId } from '../../base/ids.ts'
import type { Catalog } from './catalog.ts'
import { movesInProgress } from './replica-moves.ts'

/** Unfinished changes of nodes, groups and replicas, as text for operators. Slot migrations are in `moves`. */
export function pendingChanges({ nodes, groups }: Catalog): readonly string[] {
  const nameOf = (replica: ReplicaId): string =>
    nodes.find(({ replicaId }) => replicaId === replica)?.nodeId ?? `replica-${replica}`
  return [
    ...nodes.flatMap(({ nodeId, leaving }) =>
      leaving === null
        ? []
        : [`node ${nodeId} is being removed: groups ${leaving.join(', ')} still depend on it`],
    ),
    ...groups.flatMap(({ group, founding, isLeaving }) => {
      if (founding !== null) return [`group ${group} is being created`]
      return isLeaving ? [`group ${group} is being removed`] : []
    }),
    ...groups.flatMap((record) =>
      movesInProgress(record).map(
        ({ replica, successor }) =>
          `replica of group ${record.group} is moving from ${nameOf(replica)} to ${nameOf(successor)}`,
      ),
    ),
  ]
}
