/**
 * The identity of a node that is made from a backup (docs/internals/formats/backup.md).
 *
 * Failure model: `identity.restoring` is there before anything else of the node, and becomes `identity` in one
 * rename when all the rest is durable. So a directory holds a whole node or, for every start, none.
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

/** Refuses a directory with anything in it but an unfinished restore, of which the caller removes what is left. */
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

/** From here on the directory is a node's. */
export async function finishRestoredIdentity(disk: Disk): Promise<void> {
  await disk.rename(RESTORING_FILE, IDENTITY_FILE)
  await disk.syncDirectory('')
}
