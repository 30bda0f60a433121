/**
 * Deletes this node's replicas that have moved to other nodes, and reports each deletion.
 *
 * Failure model: the local catalog may be old, for example while the WAL is replayed, so a linearizable read confirms every
 * deletion. A replica that still has a leader is a member regardless of the catalog, and is not deleted.
 */
import type { GroupId, ReplicaId } from '../../../base/ids.ts'
import type { GroupHost } from '../../../replica/host/group-host.ts'
import type { Catalog } from '../../../state/cluster/catalog.ts'
import type { ClusterCommand } from '../../../state/cluster/cluster-machine.ts'
import { movesInProgress, retirementsOf } from '../../../state/cluster/replica-moves.ts'
import { stayingNodes } from '../../../state/cluster/replicas.ts'

export type MovedReplicaSources = {
  readonly self: ReplicaId
  readonly host: Pick<GroupHost, 'groups' | 'retire'>
  /** A linearizable read; null if it failed. */
  readonly readCatalog: () => Promise<Catalog | null>
  readonly submit: (command: ClusterCommand) => Promise<boolean>
}

export async function deleteMovedReplicas(sources: MovedReplicaSources, local: Catalog): Promise<void> {
  const { self, host, readCatalog, submit } = sources
  for (const group of movedGroups(sources, local)) {
    const catalog = await readCatalog()
    if (catalog === null) return
    if (!movedGroups(sources, catalog).includes(group) || !(await host.retire(group))) continue
    const retirement = retirementsOf(catalog, self).find((one) => one.group === group)
    if (retirement !== undefined) await submit({ kind: 'replicaDeleted', group, move: retirement.move })
  }
}

/**
 * The groups whose replica on this node has moved away. This includes replicas that the catalog does not list as retiring,
 * because a peer with a stale catalog can cause one to be created.
 */
function movedGroups({ self, host }: MovedReplicaSources, catalog: Catalog): readonly GroupId[] {
  if (catalog.nextReplicaMove === undefined) return []
  if (!stayingNodes(catalog).some(({ replicaId }) => replicaId === self)) return []
  return catalog.groups
    .filter((record) => {
      if (record.replicas.includes(self) || movesInProgress(record).some(({ replica }) => replica === self))
        return false
      const here = host.groups.get(record.group)
      if (here === undefined) return record.retiring?.some(({ replica }) => replica === self) === true
      return !here.isRunning || here.raft.leader === null
    })
    .map(({ group }) => group)
}
