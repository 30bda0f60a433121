/** Connects a node's backup service and log archiver to its groups and object stores. */

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { sha256Hex } from '../../../base/checksum.ts'
import { CONTROL_GROUP } from '../../../base/ids.ts'
import type { KeySession } from '../../../redis/call-handler.ts'
import { type HistoryReply } from '../../../state/machines/backup-history-machine.ts'
import { AVAILABLE_BYTES_MIN, heldBytesMax, LogHold } from '../../backup/archive/log-hold.ts'
import { LogSource } from '../../backup/archive/log-source.ts'
import { readLastBackup } from '../../backup/create/last-backup.ts'
import type { DirectoryReport } from '../../backup/format/directory-reports.ts'
import { ManifestCache } from '../../backup/format/manifest-cache.ts'
import { ChangeTracker } from '../../backup/freeze/change-tracker.ts'
import { FrozenStates } from '../../backup/freeze/frozen-states.ts'
import { SoleWriter } from '../../backup/handover/sole-writer.ts'
import { Archiver } from '../../backup/service/archiver.ts'
import { HistoryOwner } from '../../backup/service/backup-history-owner.ts'
import { NO_SCHEDULE } from '../../backup/service/backup-options.ts'
import { BackupService } from '../../backup/service/backup-service.ts'
import type { QueueMonitor } from '../../monitoring/queue-monitor.ts'
import { submitControl } from '../../routing/submit-control.ts'
import type { TableService } from '../../tables/service/table-service.ts'
import type { SpaceService } from '../../upkeep/space/space-service.ts'
import type { NodeContext } from './node-context.ts'
import { wireMoves } from './wire-control.ts'

export function wireFrozenStates(node: NodeContext): FrozenStates {
  const { backup, memory } = node.options
  return new FrozenStates({
    clock: node.world.clock,
    transport: node.transport,
    groupHere: (group) => node.groupHere(group),
    replicasOf: (group) => node.cluster.replicasOf(group),
    isStopping: () => node.isStopping,
    streams: node.byteStreams,
    charge: (bytes) => node.workingMemory.charge(bytes),
    tracker: backup?.to
      ? new ChangeTracker(node.world, {
          memoryLimitBytes: memory?.measure().limitBytes ?? Number.POSITIVE_INFINITY,
          backupIntervalMs: backup.intervalMs,
        })
      : null,
  })
}

function wireHistory(node: NodeContext, source: () => LogSource, manifests: ManifestCache): HistoryOwner {
  const { clock, random, disk, logger } = node.world
  return new HistoryOwner({
    clock,
    random,
    disk,
    logger,
    manifests,
    encryption: node.options.backup,
    clusterId: () => node.clusterId as string,
    holdsLease: node.options.backup?.takeover !== undefined,
    submit: async (command) =>
      ((await submitControl(node.routers, command, command.kind === 'changeHistory')) as HistoryReply).record,
    hasDiverged: async (request) => {
      const { kind } = await source().fetch(request)
      const exists =
        request.group === CONTROL_GROUP ||
        node.cluster.catalog?.groups.some(({ group }) => group === request.group) !== false
      return kind === 'unavailable' && exists ? null : kind === 'diverged'
    },
    members: () => node.cluster.members,
    recovery: () => node.fence.current.attempt,
    areGroupsAvailable: async () => {
      const groups = node.cluster.catalog?.groups.filter(({ founding }) => founding === null) ?? []
      const outcomes = await Promise.all(
        groups.map(({ group }) => source().fetch({ kind: 'fetch', group, after: null, bytesMax: 0 })),
      )
      return outcomes.every(({ kind }) => kind === 'entries')
    },
    directories: async () => {
      const own = await reportDirectory(node)
      return own === null ? [] : [own, ...(await source().peerDirectories())]
    },
  })
}

async function reportDirectory({
  world,
  identity,
  options,
  self,
}: NodeContext): Promise<DirectoryReport | null> {
  const { backups, disk } = world
  if (backups?.fileIds === undefined) return null
  return {
    replica: self as number,
    id: identity.directoryId,
    fileIds: await backups.fileIds(),
    // Pods in different namespaces can have the same host name and path, but advertise different hosts.
    site: sha256Hex(Buffer.from(`${options.advertiseHost} ${backups.site}`)).slice(0, 16),
    lastBackup: (await readLastBackup(disk))?.name ?? null,
  }
}

export function wireBackups(
  node: NodeContext,
  frozen: FrozenStates,
  source: () => LogSource,
): BackupService | null {
  const { clock, random, disk, logger, backups } = node.world
  if (backups === undefined) return null
  const manifests = new ManifestCache()
  return new BackupService({
    clock,
    random,
    disk,
    logger,
    world: backups,
    options: node.options.backup ?? NO_SCHEDULE,
    history: wireHistory(node, source, manifests),
    manifests,
    machines: node.machines,
    nodeId: node.identity.nodeId,
    directoryId: node.identity.directoryId,
    isLeader: () => node.groupHere(CONTROL_GROUP)?.isLeader === true,
    cuts: node.cuts,
    freeze: (group, signal) => frozen.freeze(group, signal),
    catalog: () => node.cluster.catalog,
    clusterVersion: () => node.upgrade.clusterVersion,
    publishedRestores: () => node.snapshots?.publishedRestores ?? 0,
    indexOffers: () => node.indexesToSave(),
    archiveStatus: () => node.writer?.archiveStatus() ?? node.archiver?.status(),
  })
}

/**
 * Every node serves its log to the archiver. Only a node with `archive-interval` set retains entries until they are
 * archived, and can become the archiver.
 */
export function wireArchive(
  node: NodeContext,
  space: SpaceService,
  backups: BackupService | null,
): LogSource {
  const { clock, logger, backups: world } = node.world
  const options = node.options.backup ?? NO_SCHEDULE
  const { to, archive } = options
  const hasSpace = (): boolean =>
    space.monitor.budget.latest === null || space.availableBytes >= AVAILABLE_BYTES_MIN
  const limitBytes = node.options.memory?.measure().limitBytes ?? Number.POSITIVE_INFINITY
  const hold = new LogHold({
    clock,
    groups: () => node.host?.groups.values() ?? [],
    mayHold: hasSpace,
    bytesMax: () => archive?.heldBytesMax ?? heldBytesMax(limitBytes, node.workingMemory.entryBytesMax()),
  })
  const source = new LogSource({
    clock,
    hold,
    transport: node.transport,
    groupHere: (group) => node.groupHere(group),
    replicasOf: (group) => node.cluster.replicasOf(group),
    members: () => node.cluster.members,
    directory: () =>
      reportDirectory(node).catch((error: unknown) => {
        logger.warning('inspecting the data directory failed', { error })
        return null
      }),
  })
  if (to === null || archive === undefined || world === undefined || backups === null) return source
  // A node without a volume archives its entries before it commits them.
  if (options.takeover !== undefined) return source
  node.logRetention = hold
  node.archiver = new Archiver({
    clock,
    logger,
    world,
    options: { ...options, to, archive },
    source,
    cuts: node.cuts,
    hold,
    backups,
    control: () => node.groupHere(CONTROL_GROUP),
    history: backups.history,
    blocker: () => (node.transport.isTimeUncertain ? "this node's clock disagrees with its peers'" : null),
  })
  return source
}

/** Null without `restore-if-empty`. */
export function wireWriter(
  node: NodeContext,
  backups: BackupService | null,
  tables: TableService,
  queues: QueueMonitor,
  openKeySession: () => KeySession,
): SoleWriter | null {
  const { takeover, archive } = node.options.backup ?? NO_SCHEDULE
  if (takeover === undefined) return null
  assert(archive !== undefined && backups !== null, "the holder of the writer's lease archives its log")
  return new SoleWriter({
    node,
    takeover,
    backups,
    intervalMs: archive.intervalMs,
    replayObjectsMax: archive.replayObjectsMax,
    nextRowId: async () => (await tables.catalog.read()).nextRowId,
    loadTables: () => {
      tables.start()
      // The first backup waits for a slot move that the restored state has in progress.
      node.moves ??= wireMoves(node, tables.warmth)
      return () => [...node.dataGroups()].map((group) => tables.feeds.warmthOf(group, tables.catalog.isRead))
    },
    jobs: () => ({ ...node.world, keys: openKeySession(), queues: queues.tracked }),
  })
}
