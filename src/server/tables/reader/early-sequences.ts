/**
 * The shard sequence numbers that a strong read requests while its catalog read is still running, so that the two ReadIndex
 * rounds overlap. docs/internals/design/tables/table-names.md shows why the read stays linearizable.
 *
 * Failure model: a failed request fails the read that uses its result. A discarded request has no effect.
 */
import type { Table } from '../../../state/tables/catalog/tables.ts'
import { shardId } from '../../../state/tables/shard/shard-records.ts'
import type { ShardReader } from './shard-reader.ts'

/** Each call has its own instance. */
export class EarlySequences {
  #table = 0
  #sequences: readonly Promise<number>[] | undefined

  request(reader: Pick<ShardReader, 'nextSequence'>, { id }: Table, shards: readonly number[]): void {
    const sequences: Promise<number>[] = []
    for (const number of shards) {
      const sequence = reader.nextSequence(shardId({ collection: id, number }))
      sequence.catch(reportedOnUse)
      sequences[number] = sequence
    }
    this.#table = id
    this.#sequences = sequences
  }

  /** Undefined: the read must request the sequence number itself. */
  of(table: number, shardNumber: number): Promise<number> | undefined {
    return table === this.#table ? this.#sequences?.[shardNumber] : undefined
  }

  discard(): void {
    this.#sequences = undefined
  }
}

function reportedOnUse(): void {}
