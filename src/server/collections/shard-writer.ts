/**
 * Proposes the row writes of clients to shards, and retries those that a shard rejects because of a conflict or a reservation
 * (collections/shard/guarded-write.ts).
 *
 * Failure model: rejects with a `StorageError`, or with what a plan throws. All but `outcomeUnknown` mean that nothing was written.
 */

import type { ByteString } from '../../base/bytes.ts'
import { encodeRecordBatch, insertedRowsOf } from '../../collections/record-batch.ts'
import { rowsBytes } from '../../collections/rows-codec.ts'
import { ShardStep } from '../../collections/shard/execute-shard.ts'
import {
  type GuardedOutcome,
  parseGuardedOutcome,
  type Refusal,
  type WriteGuards,
} from '../../collections/shard/guarded-write.ts'
import type { Clock } from '../../env/clock.ts'
import type { Random } from '../../env/random.ts'
import { sendCommit } from './commit-router.ts'
import { ConflictLoop } from './conflict-loop.ts'
import type { ShardRouter } from './shard-router.ts'
import { type ShardWrite, WriteBatcher } from './write-batcher.ts'

/**
 * The maximum size of a multi-shard write in one log entry. A larger write is sent shard by shard, to stay well below the
 * limit of a transaction.
 */
const TOGETHER_BYTES_MAX = 64 * 1024 * 1024

export type ShardWriterSources = {
  readonly clock: Clock
  readonly random: Random
  readonly router: Pick<ShardRouter, 'ask' | 'send' | 'throttle' | 'groupOf'>
}

export type ShardResult = Exclude<GuardedOutcome, { readonly kind: Refusal }>

export class ShardWriter {
  readonly #sources: ShardWriterSources
  readonly #batcher: WriteBatcher
  readonly conflicts: ConflictLoop

  constructor(sources: ShardWriterSources) {
    this.#sources = sources
    this.#batcher = new WriteBatcher(sources.clock, (write) => this.#send(write))
    this.conflicts = new ConflictLoop(sources)
  }

  /** Applies `first`. After a refusal, `replan` reads the catalog and the rows again. */
  write(
    first: ShardWrite,
    replan = async (_isSlow: boolean): Promise<ShardWrite> => first,
  ): Promise<ShardResult> {
    let attempts = 0
    return this.conflicts.run<ShardResult>(async (guards, isSlow) => {
      const outcome = await this.propose(attempts++ === 0 ? first : await replan(isSlow), guards)
      return isFinal(outcome) ? { result: outcome } : { refusal: outcome.kind, shard: first.shard }
    })
  }

  /**
   * Applies writes that depend on no read to several shards, in one log entry. Null if nothing was written and the caller must
   * write shard by shard: the shards are in several groups, the write is too large, or a `mustBeNew` guard failed.
   */
  async writeTogether(writes: readonly ShardWrite[]): Promise<readonly ShardResult[] | null> {
    const { router } = this.#sources
    if (writes.length < 2 || encodedBytes(writes) > TOGETHER_BYTES_MAX) return null
    if (new Set(writes.map(({ shard }) => router.groupOf(shard))).size > 1) return null
    this.flushBefore(writes)
    return this.conflicts.run<readonly ShardResult[] | null>(async (guards) => {
      const shards = writes.map((write) => guardedStep(write, guards))
      const outcome = await sendCommit(router, { checks: [], shards, commands: [], tag: null })
      if (outcome.kind === 'committed')
        return { result: outcome.shardReplies.map(parseGuardedOutcome).filter(isFinal) }
      const refusal = outcome.kind === 'shardRefused' ? parseGuardedOutcome(outcome.reply) : null
      if (refusal?.kind === 'reserved') return { refusal: refusal.kind, shard: '' }
      return { result: refusal?.kind === 'dropped' ? [refusal] : null }
    })
  }

  /** Proposes the batched writes to the same shards, so that `writes` do not overtake them. */
  flushBefore(writes: readonly ShardWrite[]): void {
    for (const { shard } of writes) this.#batcher.flush(shard)
  }

  propose({ shard, batches, guards }: ShardWrite, more?: Partial<WriteGuards>): Promise<GuardedOutcome> {
    const write = { shard, batches, guards: Object.assign({}, guards, more) }
    return this.#batcher.propose(write)
  }

  async #send(write: ShardWrite): Promise<GuardedOutcome> {
    const { router } = this.#sources
    return parseGuardedOutcome(await router.ask(write.shard, guardedStep(write, {}).args, true))
  }
}

export function guardedStep(
  { shard, batches, guards }: ShardWrite,
  more: Partial<WriteGuards>,
): { readonly shard: ByteString; readonly args: readonly ByteString[] } {
  const head = [
    ShardStep.guardedWrite,
    insertedRows(batches),
    JSON.stringify(Object.assign({}, guards, more)),
  ]
  return { shard, args: [...head, ...batches.map(encodeRecordBatch)] }
}

function insertedRows(batches: ShardWrite['batches']): string {
  return String(batches.reduce((sum, batch) => sum + insertedRowsOf(batch), 0))
}

function encodedBytes(writes: readonly ShardWrite[]): number {
  const batches = writes.flatMap((write) => write.batches)
  return batches.reduce((sum, batch) => sum + ('rows' in batch ? rowsBytes(batch.rows) : 0), 0)
}

export function isFinal(outcome: GuardedOutcome): outcome is ShardResult {
  return outcome.kind !== 'conflict' && outcome.kind !== 'reserved' && outcome.kind !== 'outdated'
}
