/** A node without a peer listener cannot reach a quorum with other members, so it refuses to start as one of several. */
import { storageError } from '../../base/errors/errors.ts'
import type { Catalog } from '../../cluster/catalog.ts'
import type { Identity } from '../../storage/identity.ts'

/** `catalog` is null if the node has none yet. */
export function requireSoleMember({ nodeId, origin }: Identity, catalog: Catalog | null): void {
  if (catalog === null ? origin === 'created' : catalog.nodes.every((node) => node.nodeId === nodeId)) return
  throw storageError('invalidConfiguration', {
    message: `the data directory belongs to ${nodeId}, a member of a cluster of several nodes`,
    hint: 'Start it with holdfast start, and connect with a Redis or Milvus client.',
  })
}
