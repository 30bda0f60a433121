/** Connects a node's snapshot service to its collections, the control group and the object stores. */
import { CONTROL_GROUP } from '../../../base/ids.ts'
import type { LogSource } from '../../backup/archive/log-source.ts'
import { SNAPSHOT_DEFAULTS } from '../../backup/snapshots/snapshot-options.ts'
import { CollectionSnapshotService } from '../../backup/snapshots/snapshot-service.ts'
import type { CollectionService } from '../../tables/collection-service.ts'
import { countRows } from '../../tables/service/row-counts.ts'
import type { StorageMonitor } from '../../upkeep/space/storage-monitor.ts'
import type { NodeContext } from './node-context.ts'

export function wireCollectionSnapshots(
  node: NodeContext,
  collections: CollectionService,
  storage: StorageMonitor,
  logSource: LogSource,
): CollectionSnapshotService {
  const { clock, random, logger, backups, measurements } = node.world
  const { reader, router, clusterVersion } = collections
  return new CollectionSnapshotService({
    clock,
    random,
    logger,
    latencies: measurements.latencies,
    options: { ...SNAPSHOT_DEFAULTS, ...(node.options.isOffline !== true && node.options.snapshots) },
    world: backups ?? null,
    key: node.options.backup?.key ?? null,
    isKeyMissing: node.options.backup?.isKeyMissing === true,
    collections: collections.catalog,
    members: () => node.cluster.members,
    directories: () => logSource.directories(),
    cuts: node.cuts,
    router,
    clusterVersion,
    countRows: (collection, signal) => countRows({ reader, router, signal }, collection),
    cluster: () => node.cluster.catalog,
    storage,
    indexCopies: node.indexCopies,
    indexOffers: (shard) => node.indexesToSave(shard),
    isHeld: (shard) => {
      const group = router.groupOf(shard)
      return group !== null && node.groupHere(group) !== null
    },
    controlRouter: () => node.routers?.cluster ?? null,
    controlGroup: () => node.groupHere(CONTROL_GROUP),
  })
}
