/**
 * Splits a single write that the gateway has planned by Raft group. The shards in one group form one frame, and are written
 * atomically. A write that spans groups has a frame for each, and is atomic only within each of them.
 *
 * Failure model: an attempt may fail after some shards have applied their parts. The caller must therefore report the error that
 * `explain` returns. No row was written unless that is `outcomeUnknown` or `partlyWritten`.
 */

import { StorageError, storageError } from '../../../base/errors/errors.ts'
import { type Table, type Tables, tableWithId } from '../../../state/tables/catalog/tables.ts'
import type { HybridTime } from '../../../state/tables/common/hybrid-time.ts'
import type { Effect, Program } from '../../../state/tables/executor/program.ts'
import { Rejection } from '../../../state/tables/executor/rejection.ts'
import { tableLayoutOf } from '../../../state/tables/executor/table.ts'
import { TABLE, worded } from '../../../state/tables/refusals/explain.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import type { RequestTag } from '../../../state/tables/shard/request-receipts.ts'
import type { Sending } from '../frames/frame.ts'
import { effectOfReceipt } from '../frames/notes.ts'
import { reserveIds } from '../statements/auto-ids.ts'
import { givenBytesOf, runStatements, ShardAttempts } from '../statements/run-statements.ts'
import type { ShardAttempt } from '../store/shard-attempt.ts'
import { refuseReplaced } from './await-replacement.ts'
import { decodedEffect, type EndedFrame } from './member-results.ts'
import type { Routed } from './plan-members.ts'
import { type PlannedStatement, statementOf } from './resolve-statements.ts'

/** A larger write to several shards is sent shard by shard, to stay well below the limit of a transaction. */
const TOGETHER_BYTES_MAX = 64 * 1024 * 1024

/** The statement's operations in the shards `numbers`. */
type Part = Routed & { readonly numbers: readonly number[]; readonly members: readonly [Program] }
/** Sends a part as a frame. Resolves with null if the write must be planned again. */
type Send = (part: Part) => Promise<EndedFrame | null>
export type WriteOutput = { readonly output: unknown }

/** The progress of a write in one table, across the attempts of its request. */
export class SplitWrite {
  readonly table: Table
  readonly #send: Send
  readonly #tagId: string | null
  /** The statement as it was planned last. */
  #planned: PlannedStatement
  /** The effect in each shard that has applied its part. */
  readonly #effects = new Map<number, Effect & { readonly time: HybridTime }>()
  /** The shards that could not share a frame, because it was too large or one of them had moved. Each gets its own. */
  readonly #alone = new Set<number>()
  #hasSeveralParts = false
  /** Set if generated keys decide the shard of each row. */
  #reservedKey: number | undefined
  /**
   * A retry must use the first key of the original request, because the keys determine each row's shard. This shard, which the
   * request tag selects, therefore records that key before or with the others.
   */
  readonly #deciding: number | undefined

  /** `tagId` identifies the request in the retries of its client. */
  constructor(planned: PlannedStatement, tagId: string | null, send: Send) {
    const { shards, sharedKeys } = planned.plan
    this.table = planned.table
    this.#planned = planned
    this.#tagId = tagId
    this.#send = send
    if (sharedKeys !== undefined && tagId !== null)
      this.#deciding = Number.parseInt(tagId.slice(-4), 16) % shards.length
  }

  get hasBegun(): boolean {
    return this.#effects.size > 0
  }

  /** Writes the shards that have not applied their parts. Returns null if the write must be planned again for some of them. */
  async attempt(planned: PlannedStatement): Promise<WriteOutput | null> {
    const { call, table, request, plan } = planned
    const { sharedKeys } = plan
    this.#planned = planned
    if (sharedKeys)
      this.#reservedKey ??= await reserveIds(call, table, sharedKeys.count, sharedKeys.preferred)
    for (let pending = this.#pending(); pending.length > 0; pending = this.#pending()) {
      const parts = await this.#nextParts(pending)
      if ((await settleAll(parts.map((part) => this.#apply(part)))).includes(false)) return null
    }
    // A shard to which no generated key leads has no effect.
    const effects = plan.shards.flatMap((number) => this.#effects.get(number) ?? [])
    const time = effects.reduce((latest, effect) => (effect.time > latest ? effect.time : latest), 0n)
    const result = { time, ...plan.summarize(effects) }
    if (plan.countDeleted !== undefined) result.count = await plan.countDeleted(call.reader, effects)
    return { output: request.output?.(table, result) }
  }

  /** As `attempt`, for a write that `hasBegun`. It must complete in the same table, even if the name now refers to another. */
  resume(catalog: Tables): Promise<WriteOutput | null> {
    const current = tableWithId(catalog, this.table.id)
    if (current === null)
      throw new RequestError('collectionNotFound', worded`the ${TABLE} was dropped while it was written to`)
    refuseReplaced(catalog, this.table)
    return this.attempt(statementOf(this.#planned.call, current, this.#planned.request))
  }

  /** Returns the error to report for a write whose last attempt has thrown `error`. */
  explain(error: unknown, { mayHaveApplied }: Sending): unknown {
    if (!isRefusal(error)) return error
    // A rejection proves only that its own part was not applied.
    if (mayHaveApplied && this.#hasSeveralParts) return storageError('outcomeUnknown', { cause: error })
    const { size } = this.#effects
    if (size !== 1 || !this.#hasDecidedWithoutRows())
      return afterPartialWrite(error, size, size + this.#pending().length)
    if (!(error instanceof StorageError)) return error
    // SDKs must not retry. An automatic retry on the same connection would store a second deduplication record with other keys
    // (state/tables/shard/request-receipts.ts).
    const message = `${error.code} ${error.name}: no row was written: ${error.message} ${error.hint}`
    return new RequestError('internal', message)
  }

  /** The first key that the deciding shard has recorded, or else the one that this gateway has reserved. */
  get #firstKey(): number | undefined {
    return this.#effects.get(this.#deciding ?? -1)?.result ?? this.#reservedKey
  }

  /** The shards that get rows. */
  #filled(): readonly number[] {
    const { shards, sharedKeys } = this.#planned.plan
    const firstKey = this.#firstKey
    return firstKey === undefined ? shards : (sharedKeys?.shardsFrom(firstKey) ?? shards)
  }

  #pending(): number[] {
    const all =
      this.#deciding === undefined ? this.#filled() : [...new Set([this.#deciding, ...this.#filled()])]
    return all.filter((number) => !this.#effects.has(number))
  }

  /** If the recorded key is not this gateway's, an earlier attempt of the request may have written any shard. */
  #hasDecidedWithoutRows(): boolean {
    const deciding = this.#deciding
    return (
      deciding !== undefined && this.#firstKey === this.#reservedKey && !this.#filled().includes(deciding)
    )
  }

  /** Returns the parts to send now. It validates all parts before any is written, so that an invalid request changes nothing. */
  async #nextParts(pending: readonly number[]): Promise<readonly Part[]> {
    const { router } = this.#planned.call
    const { shards } = tableLayoutOf(this.table)
    const groups = Map.groupBy(pending, (one) =>
      this.#alone.has(one) ? shards[one] : router.groupOf(shards[one] as string),
    )
    const parts = await Promise.all(groups.values().map((numbers) => this.#prepare(numbers)))
    if (parts.length === 1 || this.hasBegun) return parts
    this.#hasSeveralParts = true
    const areRejected = await Promise.all(parts.map(isRejected))
    if (this.#deciding !== undefined) return [await this.#prepare([this.#deciding])]
    // Send the rejected parts first. Each throws, unless its shards have the receipts of an earlier attempt that succeeded.
    return areRejected.includes(true) ? parts.filter((_, at) => areRejected[at]) : parts
  }

  async #prepare(numbers: readonly number[]): Promise<Part> {
    const { call, table, plan } = this.#planned
    const firstKey = this.#firstKey
    const attempts = new ShardAttempts()
    const operations = await attempts.operationsOf(call, table, plan, numbers, firstKey)
    const program = attempts.link<Program>({ goal: 'write', statements: [{ operations }] })
    const receiptsOf = (
      { draft, number }: ShardAttempt,
      tags: readonly RequestTag[],
    ): readonly RequestTag[] => {
      if (draft >= numbers.length) return []
      return number === (this.#deciding ?? number)
        ? tags
        : [{ id: `${this.#tagId}-${firstKey}`, delivery: null }]
    }
    return { numbers, attempts, statements: [[this.#planned]], members: [program], receiptsOf }
  }

  /** Sends the part, and stores the effects of the shards that have applied it. Returns false if it must be planned again. */
  async #apply(part: Part): Promise<boolean> {
    const { numbers, members } = part
    if (numbers.length === 1 || givenBytesOf(members[0]) <= TOGETHER_BYTES_MAX) {
      const ended = await this.#send(part)
      if (ended === null) return false
      this.#storeEffects(numbers, ended)
      if (numbers.some((number) => this.#effects.has(number))) return true
    }
    // A single shard is split only from the shards of its parents and children.
    if (numbers.length === 1) throw storageError('crossGroup')
    for (const number of numbers) this.#alone.add(number)
    return true
  }

  /** The reply to a retry has effects only for the shards that the earlier attempt has written. */
  #storeEffects(numbers: readonly number[], { reply, attempts }: EndedFrame): void {
    if (reply.kind === 'split') return
    if (reply.kind === 'keysFailed')
      throw new RequestError(
        'parameterTooLarge',
        `the write changed nothing: ${reply.failure.kind === 'error' ? reply.failure.text : reply.failure.kind}`,
      )
    const { call, plan } = this.#planned
    const outcome = reply.kind === 'applied' ? reply.outcomes[0] : undefined
    if (outcome?.kind === 'rejected') throw Rejection.from(outcome.rejection)
    if (outcome?.kind === 'done') call.tracked?.onExamined(attempts, outcome.examined)
    const isOwn = outcome?.kind === 'done' && plan.countDeleted === undefined
    for (const [at, number] of numbers.entries()) {
      const receipt = reply.receipts[at]
      const effect = isOwn ? outcome.effects[0]?.[at] : receipt && effectOfReceipt(receipt)
      if (effect) this.#effects.set(number, { time: receipt?.time ?? 0n, ...decodedEffect(effect) })
    }
  }
}

/** Runs the part on the current rows without writing it. Throws if it is invalid. */
async function isRejected({ attempts, members: [program] }: Part): Promise<boolean> {
  return (await runStatements(attempts.all, program)).conclusion.kind === 'rejected'
}

/** Waits for a change that each shard applies on its own, and reports `partlyWritten` if only some have. */
export async function ofAllShards(writes: readonly Promise<unknown>[]): Promise<void> {
  let applied = 0
  await settleAll(writes.map((write) => write.then(() => ++applied))).catch((cause: unknown) => {
    throw afterPartialWrite(cause, applied, writes.length)
  })
}

/** Waits for all shards even if one fails: a part still in flight could overwrite the client's next write. */
async function settleAll<Result>(writes: readonly Promise<Result>[]): Promise<Result[]> {
  const ends = await Promise.allSettled(writes)
  const errors = ends.flatMap((end): unknown[] => (end.status === 'rejected' ? [end.reason] : []))
  if (errors.length === 0) return ends.map((end) => (end as PromiseFulfilledResult<Result>).value)
  throw errors.find((error) => !isRefusal(error)) ?? errors.find(isDropped) ?? errors[0]
}

/** Returns the error to report for a write that has failed with `cause`, after `applied` of its `total` shards have their parts. */
function afterPartialWrite(cause: unknown, applied: number, total: number): unknown {
  // A dropped table keeps no part of the write.
  if (applied === 0 || !isRefusal(cause) || isDropped(cause)) return cause
  const message = `${applied} of ${total} shards applied their part of the write; another failed: ${cause.message}`
  return storageError('partlyWritten', { message, cause })
}

function isDropped(error: unknown): boolean {
  return error instanceof RequestError && error.kind === 'collectionNotFound'
}

/** Whether the error guarantees that its shards wrote nothing. */
function isRefusal(error: unknown): error is Error {
  return (
    error instanceof RequestError ||
    (error instanceof StorageError && !['outcomeUnknown', 'partlyWritten'].includes(error.name))
  )
}
