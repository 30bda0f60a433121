/**
 * Writes rows of collections: each to its shard, all rows of one shard in one entry of the log.
 *
 * Failure model: rejects with a `StorageError`. All but `outcomeUnknown` and `partlyWritten` mean that nothing was written.
 */
import assert from 'node:assert/strict'
import { StorageError, storageError } from '../../base/errors.ts'
import { countBits } from '../../vector/bitmap.ts'
import type { Collection } from '../../vector/catalog/collections.ts'
import type { Column, Rows } from '../../vector/column.ts'
import { gatherRows } from '../../vector/gather-rows.ts'
import type { HybridTime } from '../../vector/hybrid-time.ts'
import { deletionsOf, encodePiece, type Piece, piecesOf } from '../../vector/piece.ts'
import { type Field, primaryKeyOf } from '../../vector/schema.ts'
import { parseWritten, ShardStep } from '../../vector/shard/execute-shard.ts'
import { shardId } from '../../vector/shard/shard-records.ts'
import { spreadRows } from '../../vector/spread.ts'
import type { ShardRouter } from './shard-router.ts'

export class CollectionWriter {
  readonly #router: ShardRouter

  constructor(router: ShardRouter) {
    this.#router = router
  }

  /**
   * Rows with the same keys are replaced. `partition`: where the collection has no partition key. Resolves when all is
   * durable on a majority; null: the collection was dropped meanwhile.
   */
  async insert(collection: Collection, all: Rows, partition: number): Promise<HybridTime | null> {
    const { shardCount } = collection
    const rows = withoutEmpty(all)
    const keys = columnOf(rows, primaryKeyOf(collection.schema))
    const parts = spreadRows(keys, shardCount).map((own) => (shardCount === 1 ? rows : gatherRows(rows, own)))
    return this.#writeAll(collection, parts, (part) => piecesOfPartitions(collection, part, partition))
  }

  /** `keys`: of any rows, in a column; those that nobody has do not matter. */
  async delete(collection: Collection, keys: Column): Promise<HybridTime | null> {
    const { id } = primaryKeyOf(collection.schema)
    const rows: Rows = { count: keys.length, columns: new Map([[id, keys]]) }
    const parts = spreadRows(keys, collection.shardCount).map((own) => gatherRows(rows, own))
    return this.#writeAll(collection, parts, deletionsOf)
  }

  /** All their rows. */
  async emptyPartitions(collection: Collection, partitions: readonly number[]): Promise<void> {
    const pieces = partitions.map((partition) => encodePiece({ kind: 'droppedPartition', partition }))
    const args = [ShardStep.write, '0', ...pieces]
    await ofAllShards(
      Array.from({ length: collection.shardCount }, (_, number) =>
        this.#router.ask(shardId({ collection: collection.id, number }), args, true),
      ),
    )
  }

  async #writeAll(
    { id }: Collection,
    parts: readonly Rows[],
    cut: (rows: Rows) => readonly Piece[],
  ): Promise<HybridTime | null> {
    const filled = parts.flatMap((rows, number) => (rows.count === 0 ? [] : [{ pieces: cut(rows), number }]))
    const times = await ofAllShards(
      filled.map(async ({ pieces, number }) => {
        const inserted = pieces.reduce(
          (sum, piece) => sum + (piece.kind === 'rows' ? piece.rows.count : 0),
          0,
        )
        const args = [ShardStep.write, String(inserted), ...pieces.map(encodePiece)]
        const written = parseWritten(await this.#router.ask(shardId({ collection: id, number }), args, true))
        return written?.time ?? null
      }),
    )
    if (times.includes(null)) return null
    return (times as readonly HybridTime[]).reduce((latest, time) => (time > latest ? time : latest), 0n)
  }
}

/** Waits for all, also when one has failed: a part that is still under way could undo what its client writes next. */
async function ofAllShards<Written>(writes: readonly Promise<Written>[]): Promise<readonly Written[]> {
  const ends = await Promise.allSettled(writes)
  const written = ends.flatMap((end) => (end.status === 'fulfilled' ? [end.value] : []))
  const errors = ends.flatMap((end): unknown[] => (end.status === 'rejected' ? [end.reason] : []))
  if (errors.length === 0) return written
  for (const error of errors)
    if (!(error instanceof StorageError) || error.name === 'outcomeUnknown') throw error
  const [cause] = errors as [StorageError]
  if (written.length === 0) throw cause
  const message = `${written.length} of ${writes.length} shards have taken their part of the write; another says: ${cause.message}`
  throw storageError('partlyWritten', { message, cause })
}

/** Readers find nothing where a column is missing either, and vectors that are not there would take as much room as others. */
function withoutEmpty({ count, columns }: Rows): Rows {
  const hasValues = ({ validity }: Column): boolean => validity === null || countBits(validity, count) > 0
  return { count, columns: new Map([...columns].filter(([, column]) => hasValues(column))) }
}

function piecesOfPartitions(collection: Collection, rows: Rows, partition: number): readonly Piece[] {
  const key = collection.schema.fields.find(({ isPartitionKey }) => isPartitionKey)
  if (key === undefined) return piecesOf(rows, partition)
  const { partitions } = collection
  return spreadRows(columnOf(rows, key), partitions.length).flatMap((own, at) => {
    const { id } = partitions[at] ?? assert.fail('a partition for each place')
    return own.length === 0 ? [] : piecesOf(gatherRows(rows, own), id)
  })
}

function columnOf(rows: Rows, field: Field): Column {
  return rows.columns.get(field.id) ?? assert.fail(`rows without ${field.name}`)
}
