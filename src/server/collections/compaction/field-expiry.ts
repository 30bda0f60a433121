/**
 * Deletes the rows whose `ttl_field` has passed, on the leader of each loaded shard. The delete is a guarded write, so it
 * skips a row that an upsert renewed after it was read.
 *
 * Failure model: a failed delete is retried at the next poll. Reads omit expired rows in the meantime.
 */

import type { ByteString } from '../../../base/bytes.ts'
import { collectionWithId } from '../../../collections/catalog/collections.ts'
import { constraintsOf } from '../../../collections/catalog/constraints.ts'
import { expiryFieldOf } from '../../../collections/catalog/row-life.ts'
import type { Rows } from '../../../collections/column.ts'
import { deletionsOf } from '../../../collections/record-batch.ts'
import { type Field, primaryKeyOf } from '../../../collections/schema.ts'
import { parseShardId } from '../../../collections/shard/shard-records.ts'
import type { Clock, Timer } from '../../../env/clock.ts'
import type { Logger } from '../../../env/logger.ts'
import { startPeriodicTask } from '../../../env/periodic-task.ts'
import type { CollectionCatalog } from '../collection-catalog.ts'
import type { CollectionViews } from '../collection-views.ts'
import type { CollectionWriter } from '../collection-writer.ts'
import type { ShardFeed } from '../feeds/shard-feed.ts'
import type { ShardFeeds } from '../feeds/shard-feeds.ts'
import type { ShardReader } from '../shard-reader.ts'
import type { RowChoice } from '../view-messages.ts'
import type { ShardWrite } from '../write-batcher.ts'
import { ShardSchedule } from './shard-schedule.ts'

const POLL_MS = 2_000
/** A shard in which no row expires within one of these times is not visited for that long, unless it changes. */
const HORIZONS_MS = [3_600_000, 60_000, 0]
export const EXPIRY_BATCH_ROWS = 16_384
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
  readonly #schedule = new ShardSchedule()
  #task: Timer | null = null
  #isStopped = false

  constructor(sources: FieldExpirySources) {
    this.#sources = sources
    sources.feeds.onChange((shard) => this.#schedule.add(shard))
  }

  start(): void {
    const { clock } = this.#sources
    this.#task = startPeriodicTask(clock, POLL_MS, () =>
      this.#schedule.run(clock.wallMs(), (shards) => this.#visit(shards)),
    )
  }

  stop(): void {
    this.#isStopped = true
    this.#task?.cancel()
  }

  async #visit(shards: readonly ByteString[]): Promise<void> {
    const { feeds, logger } = this.#sources
    for (const feed of shards.flatMap((shard) => feeds.feedOf(shard) ?? [])) {
      const { expiryField } = feed.definition
      if (expiryField === undefined || !feed.group.isLeader) continue
      await this.#expire(feed, expiryField).catch((error: unknown) => {
        this.#schedule.add(feed.shard)
        if (!this.#isStopped) logger.warning('deleting expired rows failed; retrying', { error })
      })
    }
  }

  async #expire(feed: ShardFeed, field: Field): Promise<void> {
    const { clock, catalog, reader, writer } = this.#sources
    const { collection: id } = parseShardId(feed.shard)
    const nowMs = clock.wallMs()
    for (const horizonMs of HORIZONS_MS) {
      if (!feed.isLoaded) return this.#schedule.add(feed.shard)
      const untilMs = nowMs + horizonMs
      if ((await this.#expiredKeys(feed, field, untilMs, 1)).count === 0)
        return this.#schedule.addAt(feed.shard, untilMs)
    }
    this.#schedule.add(feed.shard)
    // Read the current catalog: the local one may be stale, and the property may have been removed since.
    const collection = collectionWithId(await catalog.read(), id)
    if (collection === null || expiryFieldOf(collection)?.id !== field.id) return
    if ((collection.stagingId ?? collection.temporary) !== undefined) return
    const { revision } = constraintsOf(collection)
    const keyField = primaryKeyOf(collection.schema).id
    let count = 0
    const plan = async (): Promise<ShardWrite> => {
      const unchangedSince = await reader.nextSequence(feed.shard)
      const isCurrent = await feed.reached(unchangedSince, REACH_MS)
      const rows = isCurrent ? await this.#expiredKeys(feed, field, nowMs, EXPIRY_BATCH_ROWS) : NO_ROWS
      count = rows.count
      return {
        shard: feed.shard,
        batches: deletionsOf(rows),
        guards: { keyField, unchangedSince, ...(revision > 0 && { constraintRevision: revision }) },
      }
    }
    for (let isMore = true; isMore; isMore = count === EXPIRY_BATCH_ROWS) {
      const write = await plan()
      if (count > 0) await writer.apply([write], () => {}, plan)
    }
  }

  async #expiredKeys(feed: ShardFeed, field: Field, nowMs: number, limit: number): Promise<Rows> {
    if (this.#isStopped || !feed.isLoaded) return NO_ROWS
    const choice = expiredChoice(field, nowMs)
    const reply = await this.#sources.views.ask(feed.shard, { kind: 'query', choice, fields: [], limit }, 0)
    return reply.kind === 'rows' ? reply.rows : NO_ROWS
  }
}

export function expiredChoice({ name }: Field, nowMs: number): RowChoice {
  const values = new Map([['now', Math.floor(nowMs) * 1_000]])
  return { expression: `${name} <= {now}`, values, partitions: null }
}
