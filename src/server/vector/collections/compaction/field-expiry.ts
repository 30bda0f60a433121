/**
 * Deletes the rows whose `ttl_field` has passed, on the leader of each loaded shard. The delete is a guarded write, so it
 * skips a row that an upsert renewed after it was read.
 *
 * Failure model: a failed delete is retried at the next poll. Reads omit expired rows in the meantime.
 */
import type { Clock, Timer } from '../../../../env/clock.ts'
import type { Logger } from '../../../../env/logger.ts'
import { startPeriodicTask } from '../../../../env/periodic-task.ts'
import { collectionWithId } from '../../../../vector/catalog/collections.ts'
import { expiryFieldOf } from '../../../../vector/catalog/row-life.ts'
import type { Rows } from '../../../../vector/column.ts'
import type { Field } from '../../../../vector/schema.ts'
import { parseShardId } from '../../../../vector/shard/shard-records.ts'
import type { CollectionCatalog } from '../collection-catalog.ts'
import type { CollectionViews } from '../collection-views.ts'
import type { CollectionWriter } from '../collection-writer.ts'
import type { ShardFeed } from '../shard-feed.ts'
import type { ShardFeeds } from '../shard-feeds.ts'
import type { ShardReader } from '../shard-reader.ts'

const POLL_MS = 2_000
const BATCH_ROWS = 16_384
const REACH_MS = 1_000
const NO_ROWS: Rows = { count: 0, columns: new Map() }

export type FieldExpirySources = {
  readonly clock: Clock
  readonly logger: Logger
  readonly catalog: CollectionCatalog
  readonly feeds: ShardFeeds
  readonly views: CollectionViews
  readonly reader: ShardReader
  readonly writer: CollectionWriter
}

export class FieldExpiry {
  readonly #sources: FieldExpirySources
  #task: Timer | null = null
  #isStopped = false

  constructor(sources: FieldExpirySources) {
    this.#sources = sources
  }

  start(): void {
    this.#task = startPeriodicTask(this.#sources.clock, POLL_MS, () => this.#poll())
  }

  stop(): void {
    this.#isStopped = true
    this.#task?.cancel()
  }

  async #poll(): Promise<void> {
    const { feeds, logger } = this.#sources
    for (const feed of feeds.all) {
      const { expiryField } = feed.definition
      if (expiryField === undefined || !feed.group.isLeader) continue
      await this.#expire(feed, expiryField).catch((error: unknown) => {
        if (!this.#isStopped) logger.warning('deleting expired rows failed; retrying', { error })
      })
    }
  }

  async #expire(feed: ShardFeed, field: Field): Promise<void> {
    const { clock, catalog, reader, writer } = this.#sources
    const { collection: id, number } = parseShardId(feed.shard)
    const nowMs = clock.wallMs()
    if ((await this.#expiredKeys(feed, field, nowMs, 1)).count === 0) return
    // Read the current catalog: the local one may be stale, and the property may have been removed since.
    const collection = collectionWithId(await catalog.read(), id)
    if (collection === null || expiryFieldOf(collection)?.id !== field.id) return
    for (let count = BATCH_ROWS; count === BATCH_ROWS; ) {
      const deleted = await writer.modify(collection, [number], async () => {
        const readSequence = await reader.nextSequence(feed.shard)
        const isCurrent = await feed.reached(readSequence, REACH_MS)
        const rows = isCurrent ? await this.#expiredKeys(feed, field, nowMs, BATCH_ROWS) : NO_ROWS
        return { kind: 'delete', rows, readSequence }
      })
      count = deleted.count
    }
  }

  async #expiredKeys(feed: ShardFeed, { name }: Field, nowMs: number, limit: number): Promise<Rows> {
    if (this.#isStopped || !feed.isLoaded) return NO_ROWS
    const values = new Map([['now', Math.floor(nowMs) * 1_000]])
    const choice = { expression: `${name} <= {now}`, values, partitions: null }
    const reply = await this.#sources.views.ask(feed.shard, { kind: 'query', choice, fields: [], limit }, 0)
    return reply.kind === 'rows' ? reply.rows : NO_ROWS
  }
}
