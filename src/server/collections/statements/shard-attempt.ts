/**
 * A call reads rows without locking them, so the rows or the schema may change before its write is applied. An attempt
 * records what the call has assumed about one shard: a version of the table, and the sequence at which it read. `toWrite`
 * turns those into guards. If one fails, the shard refuses the write, and the call starts a new attempt.
 */

import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import { type Collection, collectionWithId } from '../../../collections/catalog/collections.ts'
import { constraintsOf } from '../../../collections/catalog/constraints.ts'
import type { ShardOutput } from '../../../collections/executor/program.ts'
import { type Table, tableOf } from '../../../collections/executor/table.ts'
import { parseHeadReply, ShardStep } from '../../../collections/shard/execute-shard.ts'
import { coverRanges, type KeyRange } from '../../../collections/shard/given-keys.ts'
import type { WriteGuards } from '../../../collections/shard/guarded-write.ts'
import { type Call, newestVersion } from '../service/call.ts'
import type { ShardWrite } from '../write-batcher.ts'
import { readAfterRound } from './leader-reads.ts'

/** The part of an attempt that the planning of a read uses. */
export type PlannedShard = Pick<ShardAttempt, 'collection' | 'number' | 'draft'>

export class ShardAttempt {
  readonly call: Call
  readonly collection: Collection
  readonly table: Table
  readonly number: number
  readonly shard: ByteString
  /** Its position among the shards of its program. */
  readonly draft: number
  /** The keys that the caller chose, and those that the gateway generated. The shard checks that they never collide. */
  readonly givenKeys: KeyRange[] = []
  readonly generatedKeys: KeyRange[] = []
  /** Every read sees the record batches below this. Null until `begin` has resolved, and in a write that reads nothing. */
  sequence: number | null = null
  /** A view has confirmed that no stored row is newer than `table`. */
  isConfirmed = false
  /** The program may look up parents in this shard. */
  isParent = false
  #begun: Promise<number> | null = null
  #isOutdated: Promise<boolean> | null = null

  constructor(call: Call, collection: Collection, number: number, draft = 0) {
    this.call = call
    this.collection = collection
    this.table = tableOf(collection)
    this.number = number
    this.shard = this.table.shards[number] ?? assert.fail('the table has no such shard')
    this.draft = draft
  }

  /** Whether the node has learnt of a new constraint since the attempt began. */
  get lacksConstraint(): boolean {
    const { call, collection } = this
    return constraintsOf(newestVersion(call, collection)).revision > constraintsOf(collection).revision
  }

  /** Obtains `sequence` through ReadIndex. The shard checks the attempt's watches from there. */
  begin(): Promise<number> {
    this.#begun ??= this.#readSequence().then((sequence) => (this.sequence = sequence))
    return this.#begun
  }

  /** Uses the ReadIndex round that the call has started together with its catalog read, if there is one. */
  #readSequence(): Promise<number> {
    const { call, shard } = this
    const { reader, earlySequences, leaderRounds } = call
    if (leaderRounds.size === 0)
      return earlySequences.of(this.table.id, this.number) ?? reader.nextSequence(shard)
    return readAfterRound(call, shard, ShardStep.head).then((head) =>
      head === null ? reader.nextSequence(shard) : (parseHeadReply(head)?.next ?? 1),
    )
  }

  /** Whether a field was added or changed. A catalog that is read after the sequence has every field of the earlier batches. */
  isOutdated(): Promise<boolean> {
    assert(this.sequence !== null, 'the catalog must be read after the sequence')
    const { id, nextFieldId, schema } = this.collection
    this.#isOutdated ??= this.call.catalog.read().then((catalog) => {
      const current = collectionWithId(catalog, id) ?? this.collection
      return current.nextFieldId > nextFieldId || current.schema.revision !== schema.revision
    })
    return this.#isOutdated
  }

  /** Builds the guarded write. Returns null if the schema has changed, because the rows could erase a new field's values. */
  async toWrite({ watches, narrowed, batches }: ShardOutput): Promise<ShardWrite | null> {
    const { shard, sequence, givenKeys, generatedKeys } = this
    assert(sequence !== null || watches.length === 0, 'watches need the sequence from which they apply')
    if (sequence !== null && !this.isConfirmed && (await this.isOutdated())) return null
    const { revision } = constraintsOf(this.collection)
    const guards: { -readonly [Name in keyof WriteGuards]: WriteGuards[Name] } = {
      keyField: this.table.key.id,
    }
    if (sequence !== null) guards.unchangedSince = sequence
    if (watches.length > 0) guards.watches = watches
    if (narrowed !== null) guards.narrowed = narrowed
    if (revision > 0) guards.constraintRevision = revision
    // A delete that was planned before the reference existed ignores children, so it must not follow this write.
    if (this.isParent) guards.enforcesRevision = 'withDeletes'
    if (givenKeys.length > 0) guards.givenKeys = coverRanges(givenKeys)
    if (generatedKeys.length > 0) guards.generatedKeys = generatedKeys
    return { shard, guards, batches }
  }
}

/** An attempt on the newest version of the collection that the node knows. */
export function attemptOn(call: Call, collection: Collection, number: number, draft = 0): ShardAttempt {
  return new ShardAttempt(call, newestVersion(call, collection), number, draft)
}
