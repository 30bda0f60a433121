/** Detects corruption that a single node cannot repair, so that it can fall back to a backup (runtime/restore/backup-fallback.ts). */

import { type StorageError, storageError } from '../../../base/errors/errors.ts'
import type { Timer } from '../../../env/clock.ts'
import type { Disk } from '../../../env/disk.ts'
import type { Logger } from '../../../env/logger.ts'
import { startPeriodicTask } from '../../../env/periodic-task.ts'
import { countKnownMembers } from '../../control/known-peers.ts'
import type { LocalNode } from '../../control/local-node.ts'
import type { StorageStatus } from '../../upkeep/storage-status.ts'

const POLL_MS = 500

type WatchedNode = Pick<LocalNode, 'world' | 'cluster' | 'host' | 'fail'>

export function isCorruption({ name }: { readonly name: string }): boolean {
  return name === 'logDamaged' || name === 'engineDamaged'
}

/**
 * Whether this node is the only member of its cluster. Reads `peers.json`, because the catalog may be corrupt. False if the
 * file is missing or unreadable.
 */
export async function isSoleMember(world: {
  readonly disk: Disk
  readonly logger: Logger
}): Promise<boolean> {
  const members = await countKnownMembers(world.disk).catch((error: unknown) => {
    world.logger.warning('the members of the cluster could not be read', { error })
    return 0
  })
  return members === 1
}

/** Fails the only member of a cluster when it has corruption that it cannot repair. */
export function watchSoleCorruption(node: WatchedNode, storage: () => StorageStatus): Timer {
  return startPeriodicTask(node.world.clock, POLL_MS, async () => {
    const corruption = await findSoleCorruption(node, storage())
    if (corruption !== null) node.fail(corruption)
  })
}

/** The corruption that the node cannot repair. Null if it has none, or has peers. */
export async function findSoleCorruption(
  node: WatchedNode,
  storage: StorageStatus,
): Promise<StorageError | null> {
  const corruption = findCorruption(node, storage)
  const isSole = corruption !== null && node.cluster.members.length <= 1 && (await isSoleMember(node.world))
  return isSole ? corruption : null
}

function findCorruption({ host }: WatchedNode, { troubles }: StorageStatus): StorageError | null {
  // A replica with a corrupt WAL waits for peers to repair it. The storage status may report that as self-healing even if there
  // are no peers, so check the replicas directly.
  const waiting = [...(host?.groups.values() ?? [])].find(({ raft }) => raft.isRepairing)
  if (waiting !== undefined)
    return storageError('logDamaged', { message: `the WAL of group ${waiting.id} is corrupt` })
  const fault = troubles.find((one) => isCorruption(one) && !one.healsByItself)
  return fault === undefined ? null : storageError(fault.name, { message: `${fault.part}: ${fault.message}` })
}
