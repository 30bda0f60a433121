/** Prevents a member whose WAL is missing from starting. */
import { type StorageError, storageError } from '../../base/errors/errors.ts'
import type { Disk } from '../../env/disk.ts'
import type { Identity } from '../../storage/identity.ts'
import { segmentNumber } from '../../storage/log/log-format.ts'
import { LOG_DIRECTORY } from '../../storage/log/open-shared-log.ts'

/** A member without its WAL has lost its votes, and must not rejoin as if it had never voted. */
export function lostLog(identity: Identity): StorageError {
  return storageError('logDamaged', {
    message: `node ${identity.nodeId} is replica ${identity.replicaId} of cluster ${identity.clusterId}, but its WAL is missing`,
    healsByItself: false,
    hint: 'Put the log directory back, or start the node on an empty data directory with --join to rejoin as a new replica.',
  })
}

/**
 * Throws `lostLog` if the WAL has no segment. Call it before the WAL is opened: opening creates a first segment, which
 * the next start would mistake for the old WAL.
 */
export async function refuseLostLog(disk: Disk, identity: Identity): Promise<void> {
  const names = await disk.list(LOG_DIRECTORY)
  if (names.some((name) => segmentNumber(name) !== null)) return
  throw lostLog(identity)
}
