/**
 * What one attempt of a call assumes about a shard: a version of its table, and the sequence from which it reads. If either is
 * outdated by the time that a write is applied, the call starts a new attempt.
 */

import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import type { MemoryLease } from '../../../base/memory-lease.ts'
import { type Table, tableWithId } from '../../../state/tables/catalog/tables.ts'
import { type TableLayout, tableLayoutOf } from '../../../state/tables/executor/table.ts'
import type { KeyRange } from '../../../state/tables/shard/given-keys.ts'
import { type Call, newestVersion, type ReadContext, type TableParts } from '../call/call.ts'
import { LeasedReader } from '../call/leased-reader.ts'
import { EarlySequences } from '../reader/early-sequences.ts'

export function readContextOf(
  { clock, catalog, reader }: Pick<TableParts, 'clock' | 'catalog' | 'reader'>,
  lease: MemoryLease,
): ReadContext {
  return {
    clock,
    catalog,
    lease,
    reader: new LeasedReader(reader, lease, { origin: undefined }),
    earlySequences: new EarlySequences(),
  }
}

/** The part of an attempt that the planning of a read uses. */
export type PlannedShard = Pick<ShardAttempt, 'table' | 'number' | 'draft'>

export class ShardAttempt<Context extends ReadContext = Call> {
  readonly call: Context
  readonly table: Table
  readonly layout: TableLayout
  readonly number: number
  readonly shard: ByteString
  /** Its position among the shards of its program. */
  readonly draft: number
  /** The keys that the caller chose, and those that the gateway generated. The shard checks that they never collide. */
  readonly givenKeys: KeyRange[] = []
  readonly generatedKeys: KeyRange[] = []
  /** Every read sees the record batches below this. Null until `begin` has resolved, and in a write that reads nothing. */
  sequence: number | null = null
  /** A member may read its rows, even if none of the frame's operations says so. */
  isRead = false
  /** The program may look up parents in this shard. */
  isParent = false
  /** A write keeps the fields that it does not know, so it depends on the shard even if it reads no row. */
  keepsNewFields = false
  #begun: Promise<number> | null = null

  constructor(call: Context, table: Table, number: number, draft = 0) {
    this.call = call
    this.table = table
    this.layout = tableLayoutOf(table)
    this.number = number
    this.shard = this.layout.shards[number] ?? assert.fail('the table has no such shard')
    this.draft = draft
  }

  /** Obtains `sequence` through ReadIndex. */
  begin(): Promise<number> {
    if (this.sequence !== null) return Promise.resolve(this.sequence)
    const { earlySequences, reader } = this.call
    this.#begun ??= (earlySequences.of(this.layout.id, this.number) ?? reader.nextSequence(this.shard)).then(
      (sequence) => (this.sequence = sequence),
    )
    return this.#begun
  }

  /** Takes the place of `begin` in a round, whose command the shard refuses unless the sequence was current. */
  assume(sequence: number): void {
    this.sequence = sequence
  }

  /** Whether a field was added or changed. A catalog that is read after the sequence has every field of the earlier batches. */
  async isOutdated(): Promise<boolean> {
    assert(this.sequence !== null, 'the catalog must be read after the sequence')
    const { id, nextFieldId, schema } = this.table
    const current = tableWithId(await this.call.catalog.read(), id) ?? this.table
    return current.nextFieldId > nextFieldId || current.schema.revision !== schema.revision
  }
}

/** An attempt on the newest version of the table that the node knows. */
export function attemptOn(call: Call, table: Table, number: number, draft = 0): ShardAttempt {
  return new ShardAttempt(call, newestVersion(call, table), number, draft)
}
