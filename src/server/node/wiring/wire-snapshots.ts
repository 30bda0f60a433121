/** Connects a node's snapshot service to its tables, the control group and the object stores. */
import { CONTROL_GROUP } from '../../../base/ids.ts'
import type { LogSource } from '../../backup/archive/log-source.ts'
import { SNAPSHOT_DEFAULTS } from '../../backup/snapshots/snapshot-options.ts'
import { TableSnapshotService } from '../../backup/snapshots/snapshot-service.ts'
import { countRows } from '../../tables/reads/row-counts.ts'
import type { TableService } from '../../tables/service/table-service.ts'
import type { StorageMonitor } from '../../upkeep/space/storage-monitor.ts'
import type { NodeContext } from './node-context.ts'

export function wireTableSnapshots(
  node: NodeContext,
  tables: TableService,
  storage: StorageMonitor,
  logSource: LogSource,
): TableSnapshotService {
  const { clock, random, logger, backups, measurements } = node.world
  const { reader, router } = tables
  return new TableSnapshotService({
    clock,
    random,
    logger,
    latencies: measurements.latencies,
    options: { ...SNAPSHOT_DEFAULTS, ...(node.options.isOffline !== true && node.options.snapshots) },
    world: backups ?? null,
    key: node.options.backup?.key ?? null,
    isKeyMissing: node.options.backup?.isKeyMissing === true,
    tables: tables.catalog,
    members: () => node.cluster.members,
    directories: () => logSource.directories(),
    cuts: node.cuts,
    router,
    countRows: (table, signal) => countRows({ reader, router, signal }, table),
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
