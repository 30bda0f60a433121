/** Connects a node's backup service to its groups and object stores. */
import { CONTROL_GROUP } from '../../base/ids.ts'
import { NO_SCHEDULE } from '../backup/backup-options.ts'
import { BackupService } from '../backup/backup-service.ts'
import { FrozenStates } from '../backup/frozen-states.ts'
import type { NodeContext } from './node-context.ts'

export function wireFrozenStates(node: NodeContext): FrozenStates {
  return new FrozenStates({
    clock: node.world.clock,
    transport: node.transport,
    groupHere: (group) => node.groupHere(group),
    replicasOf: (group) => node.cluster.replicasOf(group),
    isStopping: () => node.isStopping,
    random: node.world.random,
  })
}

export function wireBackups(node: NodeContext, frozen: FrozenStates): BackupService | null {
  const { clock, random, disk, logger, backups } = node.world
  if (backups === undefined) return null
  return new BackupService({
    clock,
    random,
    disk,
    logger,
    world: backups,
    options: node.options.backup ?? NO_SCHEDULE,
    machines: node.machines,
    nodeId: node.identity.nodeId,
    directoryId: node.identity.directoryId,
    isLeader: () => node.groupHere(CONTROL_GROUP)?.isLeader === true,
    freeze: (group) => frozen.freeze(group),
    catalog: () => node.cluster.catalog,
    publishedRestores: () => node.snapshots?.publishedRestores ?? 0,
  })
}
