/**
 * The identity of a node that is restored from a backup (docs/internals/formats/backup.md).
 *
 * Failure model: `identity.restoring` is written first, and is renamed to `identity` once everything else is
 * durable. Startup therefore finds either a complete node or none.
 */
import type { NodeId, ReplicaId } from '../base/ids.ts'
import type { Disk } from '../env/disk.ts'
import type { Random } from '../env/random.ts'
import {
  IDENTITY_FILE,
  type Identity,
  makeFirst,
  provisionalNodeId,
  RESTORING_FILE,
  readIdentity,
  refuseUnlessEmpty,
  writeIdentity,
} from './identity.ts'
import { identityError } from './identity-error.ts'

/**
 * Rejects a non-empty directory unless it holds an unfinished restore, whose leftovers the caller removes.
 */
export async function beginRestoredIdentity(
  disk: Disk,
  random: Random,
  nodeId: NodeId | null,
  replicaId: ReplicaId,
): Promise<Identity> {
  const owner = await readIdentity(disk)
  if (owner !== null) throw identityError.alreadyUsed(owner.nodeId)
  if (!(await disk.exists(RESTORING_FILE))) await refuseUnlessEmpty(disk)
  const first = makeFirst(random, { nodeId, joins: false })
  const identity = { ...first, nodeId: nodeId ?? provisionalNodeId(first.directoryId), replicaId }
  await writeIdentity(disk, identity, RESTORING_FILE)
  return identity
}

/** Commits the restore. A node can start from the directory afterwards. */
export async function finishRestoredIdentity(disk: Disk): Promise<void> {
  await disk.rename(RESTORING_FILE, IDENTITY_FILE)
  await disk.syncDirectory('')
}
