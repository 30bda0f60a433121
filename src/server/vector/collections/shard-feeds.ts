/**
 * Keeps a feed for each shard of a loaded collection whose group has a replica on this node. Reconciles
 * periodically, because collections, groups and slots change.
 */

import type { ByteString } from '../../../base/bytes.ts'
import type { GroupId } from '../../../base/ids.ts'
import type { Timer } from '../../../env/clock.ts'
import { INDEX_METRICS } from '../../../env/nearest-index.ts'
import { startPeriodicTask } from '../../../env/periodic-task.ts'
import type { AnyGroup } from '../../../replica/group-factory.ts'
import type { Collection, Collections } from '../../../vector/catalog/collections.ts'
import { isOnDisk, metricOf, searchKindOf } from '../../../vector/catalog/index-types.ts'
import { expiryFieldOf, lifeSecondsOf } from '../../../vector/catalog/row-life.ts'
import { scalarIndexesOf } from '../../../vector/catalog/scalar-indexes.ts'
import { shardId } from '../../../vector/shard/shard-records.ts'
import { type FeedWorld, ShardFeed } from './shard-feed.ts'
import type { Graph, ShardDefinition } from './view-messages.ts'

const POLL_MS = 100
const CORRUPTION_POLL_MS = 500

export type FeedSources = FeedWorld & {
  readonly collections: () => Collections
  readonly groupOf: (shard: ByteString) => GroupId | null
  readonly groupHere: (group: GroupId) => AnyGroup | null
}

type Wanted = {
  readonly group: AnyGroup
  readonly definition: ShardDefinition
  readonly restoredNext: number
}

export class ShardFeeds {
  readonly #sources: FeedSources
  readonly #feeds = new Map<ByteString, ShardFeed>()
  readonly #definitions = new WeakMap<Collection, ShardDefinition>()
  #timers: readonly Timer[] = []
  #isStopped = false
  #held: ByteString | null = null

  constructor(sources: FeedSources) {
    this.#sources = sources
    sources.views.onLost(() => {
      for (const feed of this.#feeds.values()) feed.begin()
    })
  }

  start(): void {
    const { clock, logger } = this.#sources
    this.#timers = [
      startPeriodicTask(clock, POLL_MS, () => this.keep()),
      startPeriodicTask(clock, CORRUPTION_POLL_MS, () =>
        this.#reloadCorrupt().catch((error: unknown) => {
          if (!this.#isStopped) logger.warning('checking the vector files failed; retrying', { error })
        }),
      ),
    ]
  }

  /** Null if this node neither has the shard in memory nor is loading it. */
  feedOf(shard: ByteString): ShardFeed | null {
    return this.#feeds.get(shard) ?? null
  }

  get all(): readonly ShardFeed[] {
    return [...this.#feeds.values()]
  }

  /** Keeps one shard in memory although its collection is released. Pass null to unload it. */
  hold(shard: ByteString | null): void {
    this.#held = shard
    this.keep()
  }

  /** The shards of released collections whose group this node leads. */
  releasedShardsLed(): readonly { readonly shard: ByteString; readonly group: AnyGroup }[] {
    const { collections, groupOf, groupHere } = this.#sources
    return collections()
      .collections.filter(({ loaded }) => loaded === null)
      .flatMap(({ id, shardCount }) =>
        Array.from({ length: shardCount }, (_, number) => shardId({ collection: id, number })),
      )
      .flatMap((shard) => {
        const owner = groupOf(shard)
        const group = owner === null ? null : groupHere(owner)
        return group?.isLeader === true ? [{ shard, group }] : []
      })
  }

  keep(): void {
    // The catalog may still change while the node stops.
    if (this.#isStopped) return
    const wanted = this.#wanted()
    for (const [shard, feed] of this.#feeds) {
      if (wanted.get(shard)?.group === feed.group) continue
      feed.stop()
      this.#feeds.delete(shard)
    }
    for (const [shard, { group, definition, restoredNext }] of wanted) {
      const feed = this.#feeds.get(shard)
      if (feed === undefined)
        this.#feeds.set(shard, new ShardFeed(this.#sources, shard, group, definition, restoredNext))
      else feed.change(definition)
    }
  }

  stop(): void {
    this.#isStopped = true
    for (const timer of this.#timers) timer.cancel()
    for (const feed of this.#feeds.values()) feed.stop()
    this.#feeds.clear()
  }

  /** Reloads the shards with a corrupt vector file, which rewrites the files from the shard's records. */
  async #reloadCorrupt(): Promise<void> {
    if (this.all.every(({ definition }) => definition.diskFields === undefined)) return
    for (const { shard, isCorrupt } of await this.#sources.views.status())
      if (isCorrupt) this.#feeds.get(shard)?.begin()
  }

  #wanted(): ReadonlyMap<ByteString, Wanted> {
    const wanted = new Map<ByteString, Wanted>()
    for (const collection of this.#sources.collections().collections) {
      const { id, shardCount, loaded } = collection
      if (loaded === null && this.#held === null) continue
      const definition = this.#definitionOf(collection)
      for (let number = 0; number < shardCount; number++) {
        const shard = shardId({ collection: id, number })
        if (loaded === null && shard !== this.#held) continue
        const owner = this.#sources.groupOf(shard)
        const group = owner === null ? null : this.#sources.groupHere(owner)
        if (group !== null)
          wanted.set(shard, { group, definition, restoredNext: collection.restoredNext?.[number] ?? 0 })
      }
    }
    return wanted
  }

  /** Returns the same object until the collection changes. */
  #definitionOf(collection: Collection): ShardDefinition {
    const known = this.#definitions.get(collection)
    if (known !== undefined) return known
    const { schema, indexes, properties } = collection
    const graphs = indexes.flatMap(({ field: id, parameters }): readonly Graph[] => {
      const field = schema.fields.find((one) => one.id === id)
      if (field === undefined || searchKindOf(field, parameters) !== 'graph') return []
      const metric = INDEX_METRICS.find((one) => one === metricOf(field, parameters))
      return metric === undefined ? [] : [{ field, metric }]
    })
    const expiryField = expiryFieldOf(collection)
    const diskFields = schema.fields.filter((field) => isOnDisk(collection, field)).map(({ id }) => id)
    const definition = {
      schema,
      graphs,
      scalarIndexes: scalarIndexesOf(collection),
      ...(diskFields.length > 0 && { diskFields }),
      lifeSeconds: lifeSecondsOf(properties),
      ...(expiryField && { expiryField }),
    }
    this.#definitions.set(collection, definition)
    return definition
  }
}
