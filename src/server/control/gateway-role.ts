/** The rules for a gateway-only node: it joins only a cluster that records its role, and never bootstraps one. */

import { type StorageError, storageError } from '../../base/errors/errors.ts'
import { FEATURE_VERSIONS } from '../../base/feature-versions.ts'
import type { VersionRange } from '../../base/format-versions.ts'
import type { ReplicaId } from '../../base/ids.ts'
import type { Catalog, NodeFacts } from '../../cluster/catalog.ts'

/**
 * The facts that a gateway-only node announces. It raises its minimum version so that an older cluster refuses the join
 * instead of assigning replicas to it.
 */
export function gatewayFacts({ min, max }: VersionRange): Pick<NodeFacts, 'isGatewayOnly' | 'versions'> {
  return { isGatewayOnly: true, versions: { min: Math.max(min, FEATURE_VERSIONS.balancing), max } }
}

export function gatewayCannotBootstrap(): StorageError {
  return storageError('invalidConfiguration', {
    message: 'a gateway-only node cannot bootstrap a cluster',
    hint: 'Set join to the peer addresses of the data nodes, and do not list gateway-only nodes in members.',
  })
}

/**
 * Throws if the catalog has not recorded this node as gateway-only. A cluster at version 1 checks no versions at a join, and
 * ignores the role.
 */
export function requireGatewayRole({ nodes }: Catalog, self: ReplicaId): void {
  const record = nodes.find(({ replicaId }) => replicaId === self)
  if (record === undefined || record.isGatewayOnly === true) return
  throw storageError('joinRefused', {
    message: `the cluster admitted ${record.nodeId} as a data node; gateway-only requires cluster version ${FEATURE_VERSIONS.balancing}`,
    hint: `Run holdfast cluster remove-node ${record.nodeId}, finish the rolling upgrade, and join again with an empty data directory.`,
  })
}
