/**
 * Keeps a feed for each shard of a loaded table whose group has a replica on this node. A catalog change reconciles
 * only its own tables. All shards are reconciled when slots, replicas or leaders change.
 */

import { slotOfShard } from '../../../base/buckets.ts'
import type { ByteString } from '../../../base/bytes.ts'
import type { GroupId } from '../../../base/ids.ts'
import type { Timer } from '../../../env/clock.ts'
import { INDEX_METRICS } from '../../../env/nearest-index.ts'
import { startPeriodicTask } from '../../../env/periodic-task.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import type { Catalog, SlotMove } from '../../../state/cluster/catalog.ts'
import { shardPrefix } from '../../../state/keys/record-keys.ts'
import { graphParameter } from '../../../state/tables/catalog/graph-parameters.ts'
import { isOnDisk, metricOf, searchKindOf } from '../../../state/tables/catalog/index-types.ts'
import { expiryFieldOf, lifeSecondsOf } from '../../../state/tables/catalog/row-life.ts'
import { scalarIndexesOf } from '../../../state/tables/catalog/scalar-indexes.ts'
import { SHARDS_MAX, type Table, type Tables, tableWithId } from '../../../state/tables/catalog/tables.ts'
import { tableLayoutOf } from '../../../state/tables/executor/table.ts'
import { parseShardId, shardId } from '../../../state/tables/shard/shard-records.ts'
import { NOT_STARTED, type Warmth, warmthOf } from '../../common/warmth.ts'
import { ProcedureFault } from '../../views/procedure-module.ts'
import type { Graph, IndexSource, ShardDefinition } from '../../views/view-messages.ts'
import { isInState, isServed } from '../shards/shard-scope.ts'
import { AwaitedLoads } from './awaited-loads.ts'
import { LoadQueue } from './load-queue.ts'
import { ShardFeed } from './shard-feed.ts'
import type { FeedWorld } from './shard-pages.ts'
import { ViewCrashes } from './view-crashes.ts'

const POLL_MS = 100
const CORRUPTION_POLL_MS = 500
/** A restart reconciles every table, which must not block the event loop. */
const TABLES_PER_TURN = 128

export type FeedSources = Omit<FeedWorld, 'loads'> & {
  readonly clusterCatalog: () => Catalog | null
  readonly tables: () => Tables
  readonly groupOf: (shard: ByteString) => GroupId | null
  readonly groupHere: (group: GroupId) => AnyGroup | null
}

/** A shard with a replica on this node, loaded or not. */
type LocalShard = { readonly group: AnyGroup; readonly unwatch: () => void }

export class ShardFeeds {
  readonly crashes: ViewCrashes
  readonly awaited: AwaitedLoads = new AwaitedLoads((shard) => this.feedOf(shard))
  readonly #sources: FeedSources & FeedWorld
  readonly #local = new Map<ByteString, LocalShard>()
  readonly #feeds = new Map<ByteString, ShardFeed>()
  readonly #definitions = new WeakMap<Table, ShardDefinition>()
  readonly #listeners: ((shard: ByteString) => void)[] = []
  /** The cluster catalog, the local replicas and their roles when all shards were last reconciled. */
  #placement: readonly unknown[] = []
  /** The IDs of the tables that are still to be reconciled. */
  readonly #pending = new Set<number>()
  #nextTurn: Timer | null = null
  #timers: readonly Timer[] = []
  #isStopped = false
  #held: ByteString | null = null

  constructor(sources: FeedSources) {
    this.#sources = { ...sources, loads: new LoadQueue(sources.clock) }
    this.crashes = new ViewCrashes(sources.clock)
    sources.views.onLost((cause) => {
      // The call that has caused the restart is refused from now on, so it cannot cause a crash loop.
      const delayMs = cause instanceof ProcedureFault ? 0 : this.crashes.record(cause)
      for (const feed of this.#feeds.values())
        if (delayMs === 0) feed.begin()
        else feed.reloadAfter(delayMs)
    })
  }

  start(): void {
    const { clock, logger } = this.#sources
    this.#sources.indexCopies?.start()
    this.#timers = [
      startPeriodicTask(clock, POLL_MS, () => {
        this.update([])
        this.#sources.loads.poll()
        this.crashes.poll(() =>
          [...this.#feeds.values()].some((feed) => feed.stage.kind === 'loading' || feed.isIndexing),
        )
      }),
      startPeriodicTask(clock, CORRUPTION_POLL_MS, () =>
        this.#reloadCorrupt().catch((error: unknown) => {
          if (!this.#isStopped) logger.warning('checking the spill files failed; retrying', { error })
        }),
      ),
    ]
  }

  /** Null if this node neither has the shard in memory nor is loading it, or only preloads it. */
  feedOf(shard: ByteString): ShardFeed | null {
    if (this.#pending.size > 0) this.#reconcileIfPending(parseShardId(shard).collection)
    const feed = this.#feeds.get(shard)
    return feed === undefined || feed.isIncoming ? null : feed
  }

  /** The feeds of a group's loaded tables, after every known catalog change has reached the feeds. */
  feedsOf(group: GroupId): readonly ShardFeed[] {
    this.update([])
    for (const id of this.#pending) this.#reconcileIfPending(id)
    return [...this.#feeds.values()].filter((feed) => feed.group.id === group && feed.shard !== this.#held)
  }

  /** Changes nothing. While feeds may be missing, as when the catalog is not `isKnown`, one more view counts as loading. */
  warmthOf(group: AnyGroup, isKnown: boolean): Warmth {
    const own = [...this.#feeds.values()].filter((feed) => feed.group === group && !feed.isIncoming)
    const isComplete = isKnown && this.#pending.size === 0 && this.#placement.includes(group)
    return warmthOf([...own.map(({ stage }) => stage), ...(isComplete ? [] : [NOT_STARTED])])
  }

  /** The slot move in progress that includes the shard. */
  moveOf(shard: ByteString): SlotMove | undefined {
    const slot = slotOfShard(shard)
    return this.#sources.clusterCatalog()?.moves.find(({ first, last }) => slot >= first && slot <= last)
  }

  /** Prepares the view of a shard that a local replica is receiving. Null if this node does not know the move or the shard yet. */
  prepare(shard: ByteString, number: number): ShardFeed | null {
    const name = parseShardId(shard)
    this.update([name.collection])
    this.#reconcileIfPending(name.collection)
    const table = tableWithId(this.#sources.tables(), name.collection)
    const move = this.moveOf(shard)
    const target = move?.number === number ? this.#sources.groupHere(move.to) : null
    if (this.#isStopped || target === null || !table?.loaded) return null
    if (!isInState(target.store.scope, shard, 'receiving', number)) return null
    const feed = this.#feeds.get(shard) ?? this.#open(shard, target, table, number)
    if (feed.group !== target) feed.handOver(target, number, () => this.#pending.add(name.collection))
    return feed
  }

  /** Whether the replica serves a shard whose view still follows the shard's former group. */
  awaitsHandover(group: AnyGroup): boolean {
    return [...this.#feeds.values()].some(
      (feed) => feed.successor === group && isServed(group.store.scope, feed.shard),
    )
  }

  /** The feeds that are loading or waiting for memory. */
  get unloaded(): readonly ShardFeed[] {
    return [...this.#feeds.values()].filter(({ isLoaded }) => !isLoaded)
  }

  /** The `unloaded` feeds of a replica, after every known catalog change has reached the feeds. */
  unloadedOf(group: AnyGroup): readonly ShardFeed[] {
    for (const id of this.#pending) this.#reconcileIfPending(id)
    return this.unloaded.filter((feed) => feed.group === group && !feed.isIncoming)
  }

  /** Calls `listener` for a local shard, loaded or not, whose records, definition, replica or leader may have changed. */
  onChange(listener: (shard: ByteString) => void): void {
    this.#listeners.push(listener)
  }

  /** Reports every local shard as changed. */
  notifyAll(): void {
    for (const shard of this.#local.keys()) this.#notify(shard)
  }

  /** Keeps one shard in memory although its table is released. Pass null to unload it. */
  hold(shard: ByteString | null): void {
    const affected = [this.#held, shard].filter((one) => one !== null)
    this.#held = shard
    this.update(affected.map((one) => parseShardId(one).collection))
  }

  /** The shard's group, if this node leads it and the shard is not in memory. */
  leaderOfReleased(shard: ByteString): AnyGroup | null {
    const group = this.#local.get(shard)?.group
    return group?.isLeader === true && !this.#feeds.has(shard) ? group : null
  }

  /** `ids`: the tables that were created, changed or dropped. */
  update(ids: readonly number[]): void {
    // The catalog may still change while the node stops.
    if (this.#isStopped) return
    const catalog = this.#sources.tables()
    const all = this.#hasPlacementChanged() ? catalog.collections.map(({ id }) => id) : []
    for (const id of [...ids, ...all]) this.#pending.add(id)
    this.#nextTurn?.cancel()
    let count = 0
    for (const id of this.#pending) {
      if (++count > TABLES_PER_TURN) break
      this.#reconcileIfPending(id)
    }
    this.#nextTurn = this.#pending.size === 0 ? null : this.#sources.clock.setTimer(0, () => this.update([]))
  }

  stop(): void {
    this.#isStopped = true
    this.#sources.indexCopies?.stop()
    this.#pending.clear()
    this.#nextTurn?.cancel()
    for (const timer of this.#timers) timer.cancel()
    for (const feed of this.#feeds.values()) feed.stop()
    this.#feeds.clear()
    for (const { unwatch } of this.#local.values()) unwatch()
    this.#local.clear()
  }

  /** Reloads the shards with a corrupt spill file, which rewrites the files from the shard's records. */
  async #reloadCorrupt(): Promise<void> {
    if (this.#feeds.size === 0) return
    for (const { shard } of await this.#sources.views.status('corrupt')) this.#feeds.get(shard)?.begin()
  }

  #hasPlacementChanged(): boolean {
    const catalog = this.#sources.clusterCatalog()
    const replicas = (catalog?.groups ?? []).map(({ group }) => this.#sources.groupHere(group))
    const before = this.#placement
    // The term reveals a leadership that was lost and regained between two polls.
    this.#placement = [catalog, ...replicas, ...replicas.map((group) => group?.isLeader && group.raft.term)]
    return this.#placement.some((part, at) => part !== before[at])
  }

  #reconcileIfPending(id: number): void {
    if (!this.#pending.delete(id)) return
    const table = tableWithId(this.#sources.tables(), id)
    for (let number = 0; number < (table?.shardCount ?? SHARDS_MAX); number++)
      this.#reconcile(shardId({ collection: id, number }), table)
  }

  #reconcile(shard: ByteString, table: Table | null): void {
    const owner = table === null ? null : this.#sources.groupOf(shard)
    const group = owner === null ? null : this.#sources.groupHere(owner)
    const feed = this.#feeds.get(shard)
    if (group === null && feed === undefined && !this.#local.has(shard)) return
    this.#watch(shard, group)
    this.#notify(shard)
    const isWanted = table !== null && (table.loaded !== null || shard === this.#held)
    if (feed !== undefined && (!isWanted || !this.#belongs(feed, group))) {
      feed.stop()
      this.#feeds.delete(shard)
    }
    if (!isWanted) return
    if (this.#feeds.has(shard)) feed?.change(this.#definitionOf(table))
    else if (group !== null) this.#open(shard, group, table, null)
  }

  /** `owner` is the local replica of the shard's group in the catalog, which may be ahead of a handover or behind it. */
  #belongs(feed: ShardFeed, owner: AnyGroup | null): boolean {
    if (owner !== null && (feed.group === owner || feed.successor === owner)) return true
    const move = this.moveOf(feed.shard)
    return move?.number === feed.move && feed.group === this.#sources.groupHere(move.to)
  }

  #open(shard: ByteString, group: AnyGroup, table: Table, move: number | null): ShardFeed {
    const restoredNext = table.restoredNext?.[parseShardId(shard).number]
    const feed = new ShardFeed(this.#sources, shard, group, this.#definitionOf(table), restoredNext, move)
    this.#feeds.set(shard, feed)
    return feed
  }

  #watch(shard: ByteString, group: AnyGroup | null): void {
    const known = this.#local.get(shard)
    if (known?.group === group) return
    known?.unwatch()
    this.#local.delete(shard)
    if (group === null) return
    const notify = (): void => this.#notify(shard)
    const unwatch = group.store.watch({ prefix: shardPrefix(shard), onWrites: notify, onInstalled: notify })
    this.#local.set(shard, { group, unwatch })
  }

  #notify(shard: ByteString): void {
    for (const listener of this.#listeners) listener(shard)
  }

  /** Returns the same object until the table changes. */
  #definitionOf(table: Table): ShardDefinition {
    const known = this.#definitions.get(table)
    if (known !== undefined) return known
    const { schema, indexes, properties } = table
    const graphs = indexes.flatMap(({ field: id, parameters }): readonly Graph[] => {
      const field = schema.fields.find((one) => one.id === id)
      if (field === undefined || searchKindOf(field, parameters) !== 'graph') return []
      const metric = INDEX_METRICS.find((one) => one === metricOf(field, parameters))
      const connectivity = graphParameter(parameters, 'M')
      const expansionAdd = graphParameter(parameters, 'efConstruction')
      const settings = {
        ...(connectivity !== null && { connectivity }),
        ...(expansionAdd !== null && { expansionAdd }),
      }
      const isAutomatic = (parameters['index_type'] || 'AUTOINDEX') === 'AUTOINDEX'
      return metric === undefined ? [] : [{ field, metric, settings, isAutomatic }]
    })
    const expiryField = expiryFieldOf(table)
    const diskFields = schema.fields.filter((field) => isOnDisk(table, field)).map(({ id }) => id)
    const source = indexSourceOf(table)
    const definition = {
      layout: tableLayoutOf(table),
      table,
      schema,
      graphs,
      scalarIndexes: scalarIndexesOf(table),
      ...(diskFields.length > 0 && { diskFields }),
      lifeSeconds: lifeSecondsOf(properties),
      ...(expiryField && { expiryField }),
      ...(source && { source }),
    }
    this.#definitions.set(table, definition)
    return definition
  }
}

function indexSourceOf({ temporary, restoredFrom }: Table): IndexSource | null {
  const table = restoredFrom ?? temporary?.source
  if (table === undefined) return null
  const shards = Array.from({ length: SHARDS_MAX }, (_, number) => shardId({ collection: table, number }))
  return { shards, isCopying: restoredFrom === undefined }
}
