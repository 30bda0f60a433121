/** Connects a node's collection service to its groups and routers. */

import { CollectionService } from '../vector/collections/collection-service.ts'
import { createLocalViews } from '../vector/collections/collection-views.ts'
import type { DiskPressure } from '../vector/collections/compaction/shard-compaction.ts'
import type { NodeContext } from './node-context.ts'

export function wireCollections(node: NodeContext, disk: DiskPressure): CollectionService {
  const { clock, random, logger, views } = node.world
  return new CollectionService({
    clock,
    random,
    logger,
    disk,
    views: views ?? createLocalViews(),
    availableMemoryBytes: () => node.availableMemoryBytes(),
    transport: node.transport,
    routers: () => node.routers,
    clusterCatalog: () => node.cluster.catalog,
    groupHere: (group) => node.groupHere(group),
    othersWith: (group) =>
      node.cluster.replicasOf(group).filter((replica) => node.transport.isConnected(replica)),
    isHolder: (group) =>
      node.groupHere(group) !== null ||
      node.cluster.replicasOf(group).some((replica) => replica === node.self),
  })
}
