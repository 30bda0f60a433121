/**
 * Proposes the parts of a row write to its shards. Inserts and deletes by key reach the shards of one group in
 * one log entry; otherwise each shard gets a command of its own.
 *
 * Failure model: rejects with a `StorageError` or a `RequestError`. No row was written unless it is
 * `outcomeUnknown` or `partlyWritten`.
 */

import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import { StorageError, storageError } from '../../base/errors/errors.ts'
import type { Collection } from '../../collections/catalog/collections.ts'
import type { HybridTime } from '../../collections/hybrid-time.ts'
import { encodeRecordBatch } from '../../collections/record-batch.ts'
import { RequestError } from '../../collections/request/request-error.ts'
import { ShardStep } from '../../collections/shard/execute-shard.ts'
import type { RequestTag } from '../../collections/shard/request-receipts.ts'
import { shardId } from '../../collections/shard/shard-records.ts'
import { Latches } from '../../env/latches.ts'
import type { ConflictLoop } from './conflict-loop.ts'
import { type ShardResult, ShardWriter, type ShardWriterSources } from './shard-writer.ts'
import type { ShardWrite } from './write-batcher.ts'

/** An insert into several shards. `planFrom` returns the planner of each shard's write, for keys that start at `firstKey`. */
export type KeyedInsert = {
  readonly firstKey: number
  readonly planFrom: (firstKey: number) => (shard: number, isRetry: boolean) => Promise<ShardWrite>
}
type Part = ShardWrite & { readonly replan: () => Promise<ShardWrite> }

/** Every method resolves once the write is durable on a majority. A null time means that the collection was dropped. */
export class CollectionWriter {
  /** The shards in which a commit has met a reservation, and the time until which their commits are not pipelined. */
  readonly contendedShards: Map<ByteString, number> = new Map()
  /** Orders the catalog changes that writes make, by collection. */
  readonly catalogChanges: Latches = new Latches()
  readonly #sources: ShardWriterSources
  readonly #shards: ShardWriter

  constructor(sources: ShardWriterSources) {
    this.#sources = sources
    this.#shards = new ShardWriter(sources)
  }

  get conflicts(): ConflictLoop {
    return this.#shards.conflicts
  }

  flushBefore(writes: readonly ShardWrite[]): void {
    this.#shards.flushBefore(writes)
  }

  /** Makes one attempt. */
  propose(write: ShardWrite): ReturnType<ShardWriter['propose']> {
    return this.#shards.propose(write)
  }

  /**
   * Applies one write to each of several shards, and passes each result through `settle`, which may reject it. `replan` plans
   * the write at a position again.
   */
  async apply<Result>(
    writes: readonly ShardWrite[],
    settle: (result: ShardResult, at: number) => Result,
    replan?: (at: number, isSlow: boolean) => Promise<ShardWrite>,
  ): Promise<readonly Result[]> {
    const isBlind = writes.every(({ guards }) => guards.unchangedSince === undefined)
    const together = isBlind && writes.length > 1 ? await this.#shards.writeTogether(writes) : null
    if (together !== null) return together.map(settle)
    return ofAllShards(
      writes.map(async (write, at) =>
        settle(await this.#shards.write(write, replan && ((isSlow) => replan(at, isSlow))), at),
      ),
    )
  }

  /**
   * Inserts from `firstKey`, unless an earlier attempt of the same request chose another first key. The keys determine
   * each row's shard, so one shard, selected by the request tag, records the first key before the other shards are written.
   */
  async insertOnce(
    collection: Collection,
    { firstKey, planFrom }: KeyedInsert,
    tag: RequestTag,
  ): Promise<{ readonly time: HybridTime | null; readonly firstKey: number }> {
    const deciding = Number.parseInt(tag.id.slice(-4), 16) % collection.shardCount
    const split = (first: number): Promise<Part[]> => {
      const plan = planFrom(first)
      const partOf = async (number: number, isRetry = false): Promise<Part> => {
        const write = await plan(number, isRetry)
        const own = number === deciding ? tag : { id: `${tag.id}-${first}`, delivery: null }
        const guards = { ...write.guards, request: { ...own, result: first } }
        return { ...write, guards, replan: () => partOf(number, true) }
      }
      return Promise.all(Array.from({ length: collection.shardCount }, (_, number) => partOf(number)))
    }
    const proposed = await split(firstKey)
    const write = proposed[deciding] ?? assert.fail('every shard has a write')
    const rest = proposed.toSpliced(deciding, 1).filter(hasBatches)
    const together = await this.#shards.writeTogether([
      { ...write, guards: { ...write.guards, mustBeNew: true } },
      ...rest,
    ])
    if (together !== null) return { time: latestTime(together), firstKey }
    const decided = await this.#shards.write(write, write.replan)
    if (decided.kind === 'dropped') return { time: null, firstKey }
    const writes =
      decided.result === firstKey
        ? proposed
        : await split(decided.result).catch((cause: unknown) => {
            // The deciding shard has applied an earlier attempt.
            throw storageError('outcomeUnknown', { cause })
          })
    const others = writes.toSpliced(deciding, 1)
    const isReceiptOnly = decided.kind === 'applied' && write.batches.length === 0
    const time = isReceiptOnly
      ? await this.#writeAll(others).catch(rejectWithoutRetry)
      : await this.#writeAll(others, [decided])
    return { time, firstKey: decided.result }
  }

  /** Deletes all rows of the partitions. */
  async emptyPartitions(collection: Collection, partitions: readonly number[]): Promise<void> {
    const batches = partitions.map((partition) => encodeRecordBatch({ kind: 'droppedPartition', partition }))
    const args: readonly ByteString[] = [ShardStep.write, '0', ...batches]
    await ofAllShards(
      Array.from({ length: collection.shardCount }, (_, number) =>
        this.#sources.router.ask(shardId({ collection: collection.id, number }), args, true),
      ),
    )
  }

  /** `earlier`: the results of shards that have already applied their part of the request. */
  async #writeAll(writes: readonly Part[], earlier: readonly ShardResult[] = []): Promise<HybridTime | null> {
    const needed = writes.filter(hasBatches)
    const together = earlier.length === 0 ? await this.#shards.writeTogether(needed) : null
    if (together !== null) return latestTime(together)
    const pending = needed.map((write) => this.#shards.write(write, write.replan))
    return latestTime(await ofAllShards([...earlier.map(async (result) => result), ...pending]))
  }
}

function hasBatches({ batches }: ShardWrite): boolean {
  return batches.length > 0
}

function latestTime(results: readonly ShardResult[]): HybridTime | null {
  let latest = 0n
  for (const result of results) {
    if (result.kind === 'dropped') return null
    if (result.time > latest) latest = result.time
  }
  return latest
}

/** Waits for all shards even if one fails: a part still in flight could overwrite the client's next write. */
async function ofAllShards<Written>(writes: readonly Promise<Written>[]): Promise<readonly Written[]> {
  if (writes.length === 1) return Promise.all(writes)
  const ends = await Promise.allSettled(writes)
  const written = ends.flatMap((end) => (end.status === 'fulfilled' ? [end.value] : []))
  const errors = ends.flatMap((end): unknown[] => (end.status === 'rejected' ? [end.reason] : []))
  if (errors.length === 0) return written
  for (const error of errors) if (!isRefusal(error)) throw error
  // A dropped collection keeps no part of the write.
  for (const error of errors)
    if (error instanceof RequestError && error.kind === 'collectionNotFound') throw error
  const [cause] = errors as [Error]
  if (written.length === 0) throw cause
  const message = `${written.length} of ${writes.length} shards applied their part of the write; another failed: ${cause.message}`
  throw storageError('partlyWritten', { message, cause })
}

/**
 * Rethrows a refusal as an error that SDKs do not retry. An automatic retry on the same connection would store a second
 * deduplication record with other keys (collections/shard/request-receipts.ts).
 */
function rejectWithoutRetry(error: unknown): never {
  if (!(error instanceof StorageError) || !isRefusal(error) || error.name === 'partlyWritten') throw error
  throw new RequestError(
    'internal',
    `${error.code} ${error.name}: no row was written: ${error.message} ${error.hint}`,
  )
}

/** Whether the error guarantees that its shard wrote nothing. */
function isRefusal(error: unknown): boolean {
  return error instanceof RequestError || (error instanceof StorageError && error.name !== 'outcomeUnknown')
}
