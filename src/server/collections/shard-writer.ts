/**
 * Proposes the row writes of clients to shards, and retries those that a shard rejects because of a conflict or a reservation
 * (collections/shard/guarded-write.ts).
 *
 * Failure model: rejects with a `StorageError`, or with what a plan throws. All but `outcomeUnknown` mean that nothing was written.
 */

import type { ByteString } from '../../base/bytes.ts'
import { storageError } from '../../base/errors/errors.ts'
import { encodeRecordBatch, insertedRowsOf } from '../../collections/record-batch.ts'
import { RequestError } from '../../collections/request/request-error.ts'
import { rowsBytes } from '../../collections/rows-codec.ts'
import { HAS_RECEIPT, parseHeadReply, ShardStep } from '../../collections/shard/execute-shard.ts'
import {
  type GuardedOutcome,
  parseGuardedOutcome,
  type Refusal,
  type WriteGuards,
} from '../../collections/shard/guarded-write.ts'
import type { Clock } from '../../env/clock.ts'
import type { Random } from '../../env/random.ts'
import { TRANSACTION_BYTES_MAX } from '../../redis/transactions/client-transaction.ts'
import { sendCommit } from './commit-router.ts'
import { ConflictLoop, type RetryGuards } from './conflict-loop.ts'
import { bytesOfCommand, type ShardRouter } from './shard-router.ts'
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
    let last: ShardWrite | undefined
    return this.conflicts.run<ShardResult>(async (guards, isSlow) => {
      if (guards.reserve !== undefined && last?.linked?.length) {
        const isReserved = await reserveShards(this.#sources.router, [last, ...last.linked], guards)
        if (!isReserved) return { refusal: 'reserved', shard: first.shard }
      }
      last = last === undefined ? first : await replan(isSlow)
      const outcome = await this.propose(last, guards)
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

  propose(
    { shard, batches, guards, linked }: ShardWrite,
    more?: Partial<WriteGuards>,
  ): Promise<GuardedOutcome> {
    const withMore = (own: WriteGuards): WriteGuards => Object.assign({}, own, more)
    return this.#batcher.propose({
      shard,
      batches,
      guards: withMore(guards),
      linked: linked?.map((one) => ({ ...one, guards: withMore(one.guards) })),
    })
  }

  /** Sends a write with those of its related shards as one atomic commit. Returns the outcome in its own shard. */
  async #sendLinked(write: ShardWrite, linked: readonly ShardWrite[]): Promise<GuardedOutcome> {
    const { router } = this.#sources
    const { shard, guards } = write
    // Only the first shard has the receipt. It must refuse a retry, because the others would apply the cascade again.
    const mustBeNew = guards.request !== undefined && linked.some(({ batches }) => batches.length > 0)
    const shards = [
      guardedStep(write, mustBeNew ? { mustBeNew } : {}),
      ...linked.map((one) => guardedStep(one, {})),
    ]
    if (bytesOfCommand([], shards) > TRANSACTION_BYTES_MAX)
      throw new RequestError(
        'parameterTooLarge',
        `the write and the rows that its references change exceed ${TRANSACTION_BYTES_MAX} bytes, so it changed nothing; split it, or delete or update the children first`,
      )
    const outcome = await sendCommit(router, { checks: [], commands: [], shards, tag: null })
    if (outcome.kind === 'committed') return parseGuardedOutcome(outcome.shardReplies[0] as ByteString)
    if (outcome.kind === 'split') throw storageError('crossGroup')
    if (outcome.kind !== 'shardRefused')
      throw new RequestError(
        'parameterTooLarge',
        `the write changed nothing: ${outcome.kind === 'error' ? outcome.text : outcome.kind}`,
      )

    // The refusal does not name its shard. A dropped child only ends its reference, and a receipt decides the outcome.
    const refusal = parseGuardedOutcome(outcome.reply)
    if (refusal.kind === 'dropped')
      return parseHeadReply(await router.ask(shard, [ShardStep.head], false)) === null
        ? refusal
        : { kind: 'outdated' }
    if (refusal.kind !== 'conflict' || !mustBeNew) return refusal
    const receipt = await router.ask(shard, [ShardStep.fence, guards.request?.id ?? '', '0'], true)
    return receipt.startsWith(HAS_RECEIPT) ? this.#send({ shard, guards, batches: [] }) : refusal
  }

  async #send(write: ShardWrite): Promise<GuardedOutcome> {
    if (write.linked?.length) return this.#sendLinked(write, write.linked)
    const { router } = this.#sources
    return parseGuardedOutcome(await router.ask(write.shard, guardedStep(write, {}).args, true))
  }
}

/**
 * Reserves the shards of a write that keeps conflicting. This takes a log entry of its own, because a refused commit stores
 * nothing. Returns false if another writer holds a reservation.
 */
export async function reserveShards(
  router: ShardWriterSources['router'],
  writes: readonly ShardWrite[],
  retry: RetryGuards,
): Promise<boolean> {
  if (writes.length === 0) return true
  const shards = writes.map(({ shard, guards: { keyField } }) =>
    guardedStep({ shard, batches: [], guards: { keyField, holds: 'all' } }, retry),
  )
  const outcome = await sendCommit(router, { checks: [], commands: [], shards, tag: null })
  return outcome.kind !== 'shardRefused' || parseGuardedOutcome(outcome.reply).kind !== 'reserved'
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
