/** Reads the record batches of a shard for its feed, in pages of bounded size. */
import type { ByteString } from '../../../base/bytes.ts'
import type { GroupId } from '../../../base/ids.ts'
import type { Write } from '../../../base/machine.ts'
import { holdRequest, MEMORY_COSTS, type MemoryLeases, UNLIMITED_LEASES } from '../../../base/memory-lease.ts'
import { extractBatch, isInsertion } from '../../../collections/record-batch.ts'
import { batchKey, sequenceOfBatch } from '../../../collections/shard/shard-records.ts'
import type { Clock } from '../../../env/clock.ts'
import type { Logger } from '../../../env/logger.ts'
import type { Memory } from '../../../env/memory.ts'
import { bytesOf } from '../../../replica/state/engine-fetch.ts'
import type { FrozenState } from '../../../replica/state/frozen-state.ts'
import type { CollectionViews } from '../collection-views.ts'
import type { LoadQueue } from './load-queue.ts'

const PAGE_BATCHES = 64
/** Small pages are freed by the young generation's collector; large ones stay in memory long after the load. */
export const PAGE_BYTES: number = 1024 * 1024
const PAGE_BATCHES_MIN = 2
/** An upper bound on all sequences. */
const LAST_SEQUENCE = Number.MAX_SAFE_INTEGER

export type FeedWorld = {
  readonly clock: Clock
  readonly logger: Logger
  readonly views: CollectionViews
  readonly loads: LoadQueue
  readonly memory: () => Memory
  readonly workingMemory?: MemoryLeases
}

export type Sequenced = { readonly sequence: number; readonly value: ByteString }
type Page = { readonly batches: readonly Sequenced[]; readonly bytes: number }

/** Yields the stored records until the load is restarted. */
export async function* readPages(
  world: FeedWorld,
  group: GroupId,
  state: FrozenState,
  prefix: ByteString,
  isCurrent: () => boolean,
): AsyncGenerator<Page> {
  const to = prefix + batchKey(LAST_SEQUENCE)
  // Read each page while the view applies the previous one. Lost views are reported through `onLost`.
  let taken: Promise<unknown> = Promise.resolve()
  for (let isMore = true, next = 1, limit = PAGE_BATCHES_MIN; isMore; ) {
    const range = { from: prefix + batchKey(next), to, limit, bytesMax: 4 * PAGE_BYTES }
    const lease = (world.workingMemory ?? UNLIMITED_LEASES).open(MEMORY_COSTS.load)
    try {
      const { records, isLast } = await world.loads.pageReads.run([String(group)], async () => {
        const page = await state.page(range)
        // Take turns with large calls, and have the garbage of earlier pages collected. After a refusal, the load budget decides.
        await Promise.allSettled([holdRequest(lease, bytesOf(page.records))])
        return page
      })
      await taken
      if (!isCurrent()) return
      const batches = records.map(({ key, value }) => ({
        sequence: sequenceOfBatch(key.slice(prefix.length)) as number,
        value,
      }))
      const bytes = records.reduce((sum, { value }) => sum + value.length, 0)
      limit = Math.min(
        PAGE_BATCHES,
        Math.max(PAGE_BATCHES_MIN, Math.floor((PAGE_BYTES * records.length) / (bytes + 1))),
      )
      next = (batches.at(-1)?.sequence ?? next - 1) + 1
      isMore = !isLast
      yield { batches, bytes }
    } finally {
      lease.release()
    }
    taken = world.views.settled()
  }
}

export function extractAll(batches: readonly Sequenced[]): Uint8Array<ArrayBuffer>[] {
  return batches.map(({ sequence, value }) => extractBatch(sequence, value))
}

export function mayDeleteRows(prefix: ByteString, { key, value }: Write): boolean {
  const isBatch = key.startsWith(prefix) && sequenceOfBatch(key.slice(prefix.length)) !== null
  return isBatch && (value === null || !isInsertion(value))
}
