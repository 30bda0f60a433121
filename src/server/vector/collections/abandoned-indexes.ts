/**
 * Removes the indexes on this node's disk that nobody here will search any more: of collections that were dropped, and of shards whose
 * group has gone to other nodes. Those of a collection that is released stay: it may be loaded again. What goes with a segment is
 * removed by whoever has it in memory (segment-indexes.ts).
 *
 * Failure model: files that could not be removed are found again at the next look.
 */

import type { ByteString } from '../../../base/bytes.ts'
import type { GroupId } from '../../../base/ids.ts'
import type { Clock, Timer } from '../../../env/clock.ts'
import type { Logger } from '../../../env/logger.ts'
import { startPeriodicTask } from '../../../env/periodic-task.ts'
import { type Collections, collectionWithId } from '../../../vector/catalog/collections.ts'
import { parseShardId } from '../../../vector/shard/shard-records.ts'
import type { CollectionViews } from './collection-views.ts'

const POLL_MS = 5_000

export type AbandonedIndexSources = {
  readonly clock: Clock
  readonly logger: Logger
  readonly views: CollectionViews
  readonly collections: () => Collections
  /** Null: nobody has its slot, or this node does not know who. */
  readonly groupOf: (shard: ByteString) => GroupId | null
  /** This node has a replica of the group, or should have one. */
  readonly isHolder: (group: GroupId) => boolean
}

export class AbandonedIndexes {
  readonly #sources: AbandonedIndexSources
  #timer: Timer | null = null

  constructor(sources: AbandonedIndexSources) {
    this.#sources = sources
  }

  start(): void {
    const { clock, logger, views } = this.#sources
    this.#timer = startPeriodicTask(clock, POLL_MS, () =>
      views
        .removeIndexes((shard) => this.#isAbandoned(shard))
        .catch((error: unknown) => logger.warning('removing unused index files failed; retrying', { error })),
    )
  }

  stop(): void {
    this.#timer?.cancel()
  }

  #isAbandoned(shard: ByteString): boolean {
    const { collections, groupOf, isHolder } = this.#sources
    const known = collections()
    const { collection: id } = parseShardId(shard)
    // Of a collection that this node has not heard of yet.
    if (id >= known.nextId) return false
    if (collectionWithId(known, id) === null) return true
    const group = groupOf(shard)
    return group !== null && !isHolder(group)
  }
}
