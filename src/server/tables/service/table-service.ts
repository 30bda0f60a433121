/** A node's table subsystem: the local catalog, the in-memory views, the shard readers and the commit queues. */

import type { ByteString } from '../../../base/bytes.ts'
import { CONTROL_GROUP, type GroupId, type ReplicaId } from '../../../base/ids.ts'
import type { MemoryLeases } from '../../../base/memory-lease.ts'
import type { Clock, Timer } from '../../../env/clock.ts'
import { Latches } from '../../../env/latches.ts'
import type { Logger } from '../../../env/logger.ts'
import type { Memory } from '../../../env/memory.ts'
import { startPeriodicTask } from '../../../env/periodic-task.ts'
import type { Random } from '../../../env/random.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import type { Transport } from '../../../replica/transport/transport.ts'
import type { Catalog } from '../../../state/cluster/catalog.ts'
import { tableWithId } from '../../../state/tables/catalog/tables.ts'
import { parseShardId } from '../../../state/tables/shard/shard-records.ts'
import { CrossSlotCalls } from '../../control/cross-slot-calls.ts'
import type { Routers } from '../../routing/routers.ts'
import type { TableViews } from '../../views/table-views.ts'
import { NodeCatalog } from '../catalog/table-catalog.ts'
import { CompactionScheduler } from '../compaction/compaction-scheduler.ts'
import { DroppedTables } from '../compaction/dropped-tables.ts'
import { FieldExpiry } from '../compaction/field-expiry.ts'
import type { DiskPressure } from '../compaction/shard-compaction.ts'
import { ShardFeeds } from '../feeds/shard-feeds.ts'
import { WarmthProbe } from '../feeds/warmth/warmth-probe.ts'
import { AbandonedIndexes } from '../index-copies/abandoned-indexes.ts'
import type { IndexCopies } from '../index-copies/index-copies.ts'
import { RebuildTurns } from '../index-copies/rebuild-turns.ts'
import { OutboxRelay } from '../outbox/outbox-relay.ts'
import { OutboxSweeper } from '../outbox/outbox-sweeper.ts'
import { CommitQueues } from '../queue/commit-queues.ts'
import { ReadSnapshots } from '../reader/read-snapshots.ts'
import { RecentReads } from '../reader/recent-reads.ts'
import { ShardReader } from '../reader/shard-reader.ts'
import { StoredCounts } from '../reader/stored-counts.ts'
import { readPositions } from '../shards/mark-copy.ts'
import { ShardHolders } from '../shards/shard-holders.ts'
import { ShardRouter } from '../shards/shard-router.ts'

const CATALOG_RETRY_MS = 200

export type TableServiceSources = {
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
  readonly views: TableViews
  readonly disk: DiskPressure
  readonly transport: Transport
  readonly self: () => ReplicaId | null
  readonly routers: () => Routers | null
  readonly clusterCatalog: () => Catalog | null
  readonly groupHere: (group: GroupId) => AnyGroup | null
  /** The reachable replicas of the group, excluding this node. */
  readonly othersWith: (group: GroupId) => readonly ReplicaId[]
  /** This node has a replica of the group, or should have one. */
  readonly isHolder: (group: GroupId) => boolean
  readonly memory: () => Memory
  readonly workingMemory: MemoryLeases
  readonly indexCopies: IndexCopies | null
  /** See `QueueSources.awaitsUploads`. */
  readonly awaitsUploads?: boolean
  /** See `RestoreIndexes.isRestoring`. */
  readonly isRestoring: (table: number) => boolean
}

export class TableService {
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
  readonly views: TableViews
  readonly catalog: NodeCatalog
  readonly router: ShardRouter
  readonly outbox: OutboxRelay
  readonly outboxSweeper: OutboxSweeper
  readonly crossSlotCalls: CrossSlotCalls
  readonly recentReads: RecentReads
  readonly queues: CommitQueues
  readonly catalogChanges: Latches = new Latches()
  readonly feeds: ShardFeeds
  readonly reader: ShardReader
  readonly openSnapshot: ShardReader['openSnapshot'] = (...args) => this.reader.openSnapshot(...args)
  readonly warmth: WarmthProbe
  readonly clusterVersion: () => number
  readonly #dropped: DroppedTables
  readonly #merges: CompactionScheduler
  readonly #expiry: FieldExpiry
  readonly #storedCounts: StoredCounts
  readonly #readSnapshots: ReadSnapshots
  readonly #rebuilds: RebuildTurns
  readonly #abandoned: AbandonedIndexes
  #catalogRetry: Timer | null = null

  constructor(sources: TableServiceSources) {
    const { clock, random, logger, views, routers, groupHere } = sources
    this.clock = clock
    this.logger = logger
    this.views = views
    this.random = random
    this.catalog = new NodeCatalog({
      router: () => routers()?.cluster ?? null,
      onChange: (ids) => this.feeds.update(ids),
      replica: () => groupHere(CONTROL_GROUP),
      ...(sources.awaitsUploads === true && {
        isLeaseInDoubt: () => sources.groupHere(CONTROL_GROUP)?.isLeaseInDoubt !== false,
      }),
      readPositions: (change) => readPositions(this.router, this.catalog.known, change),
    })
    this.router = new ShardRouter({
      clock,
      router: () => routers()?.keys ?? null,
      catalog: sources.clusterCatalog,
      delayOf: (shard) => this.feeds.feedOf(shard)?.pace.delay() ?? null,
    })
    this.crossSlotCalls = new CrossSlotCalls(sources)
    this.recentReads = new RecentReads(clock)
    this.clusterVersion = () => routers()?.keys.clusterVersion ?? 1
    this.outbox = new OutboxRelay(this.router)
    this.outboxSweeper = new OutboxSweeper({
      ...sources,
      relay: this.outbox,
    })
    this.feeds = new ShardFeeds({
      ...sources,
      tables: () => this.catalog.known,
      groupOf: (shard) => this.router.groupOf(shard),
    })
    this.#storedCounts = this.#createStoredCounts(sources)
    this.#readSnapshots = new ReadSnapshots(this)
    this.reader = this.#createReader(sources)
    const { router, feeds, catalog, reader } = this
    this.queues = new CommitQueues({
      ...sources,
      router,
      feeds,
      catalog,
      reader,
      outbox: this.outbox,
      clusterVersion: this.clusterVersion,
    })
    this.#expiry = new FieldExpiry({ ...sources, feeds, catalog, reader, queues: this.queues })
    this.#merges = new CompactionScheduler({ ...sources, router, feeds, catalog, queues: this.queues })
    this.#rebuilds = new RebuildTurns({ ...sources, votersOf: (shard) => this.#votersOf(shard) })
    this.warmth = new WarmthProbe({ ...sources, feeds })
    this.#abandoned = new AbandonedIndexes({
      ...sources,
      tables: () => this.catalog.known,
      groupOf: (shard) => this.router.groupOf(shard),
      isMoving: (shard) => feeds.moveOf(shard) !== undefined,
    })
    this.#dropped = new DroppedTables({
      ...sources,
      catalog: this.catalog,
      router: this.router,
      isLeader: () => groupHere(CONTROL_GROUP)?.isLeader === true,
    })
  }

  #votersOf(shard: ByteString): readonly ReplicaId[] {
    return this.feeds.feedOf(shard)?.group.raft.status().membership.voters ?? []
  }

  #createStoredCounts({ clock, views, groupHere }: TableServiceSources): StoredCounts {
    const replicaOf = (shard: ByteString): AnyGroup | null => {
      const group = this.router.groupOf(shard)
      return group === null ? null : groupHere(group)
    }
    return new StoredCounts({ clock, views, tables: () => this.catalog.known, replicaOf })
  }

  #createReader(sources: TableServiceSources): ShardReader {
    const { clock, logger, transport, views } = sources
    const holders = new ShardHolders(transport, (shard) => {
      const group = this.router.groupOf(shard)
      return group === null ? [] : sources.othersWith(group)
    })
    return new ShardReader({
      clock,
      clusterVersion: this.clusterVersion,
      logger,
      transport,
      views,
      self: sources.self,
      feeds: this.feeds,
      router: this.router,
      storedCounts: this.#storedCounts,
      readSnapshots: this.#readSnapshots,
      workingMemory: sources.workingMemory,
      isLoaded: (shard) => {
        const table = tableWithId(this.catalog.known, parseShardId(shard).collection)
        return table !== null && table.loaded !== null
      },
      tableNameOf: (shard) => tableWithId(this.catalog.known, parseShardId(shard).collection)?.name ?? '',
      holdersOf: (shard) => holders.of(shard),
      watchHolder: (holder, shard, request) => holders.watch(holder, shard, request),
    })
  }

  /** Call when a group has applied entries. Those of the control group may change the catalog. */
  onApplied(group: GroupId): void {
    if (group === CONTROL_GROUP) this.catalog.refresh()
  }

  /** A second call does nothing. */
  start(): void {
    if (this.#catalogRetry !== null) return
    this.catalog.refresh()
    this.#catalogRetry = startPeriodicTask(this.clock, CATALOG_RETRY_MS, () => this.catalog.retryRefresh())
    this.feeds.start()
    this.#dropped.start()
    this.#merges.start()
    this.#rebuilds.start()
    this.#expiry.start()
    this.outboxSweeper.start()
    this.#abandoned.start()
  }

  stop(): void {
    this.#catalogRetry?.cancel()
    this.queues.stop()
    this.reader.stop()
    this.#readSnapshots.stop()
    this.feeds.stop()
    this.#dropped.stop()
    this.#merges.stop()
    this.#rebuilds.stop()
    this.#expiry.stop()
    this.outboxSweeper.stop()
    this.#storedCounts.stop()
    this.#abandoned.stop()
  }
}
