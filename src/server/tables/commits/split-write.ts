/**
 * Applies a single write that the gateway has planned to its shards. The shards in one Raft group form one frame, and are written atomically. A write
 * that spans groups has a frame for each, and is atomic only within each of them.
 *
 * Failure model: no row was written unless the error is `outcomeUnknown` or `partlyWritten`.
 */

import { StorageError, storageError } from '../../../base/errors/errors.ts'
import { randomHex } from '../../../env/random.ts'
import { type Table, tableWithId } from '../../../state/tables/catalog/tables.ts'
import type { HybridTime } from '../../../state/tables/common/hybrid-time.ts'
import type { MemberOutcome } from '../../../state/tables/executor/execute-round.ts'
import type { Effect, Program } from '../../../state/tables/executor/program.ts'
import { Rejection } from '../../../state/tables/executor/rejection.ts'
import { tableLayoutOf } from '../../../state/tables/executor/table.ts'
import { TABLE, worded } from '../../../state/tables/refusals/explain.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import type { RequestTag } from '../../../state/tables/shard/request-receipts.ts'
import { type Call, newestVersion } from '../call/call.ts'
import type { Frame, FrameReply, Sending } from '../frames/frame.ts'
import { effectOfReceipt } from '../frames/notes.ts'
import { isSchemaChange } from '../reads/read-rows.ts'
import { reserveIds } from '../statements/auto-ids.ts'
import { fitsVersion, tagOf } from '../statements/replanning.ts'
import { givenBytesOf, runStatements, ShardAttempts } from '../statements/run-statements.ts'
import type { ShardAttempt } from '../store/shard-attempt.ts'
import { awaitReplacement, explainPartialWrite, isFrozen } from './await-replacement.ts'
import { decodedEffect } from './member-results.ts'
import { planAgain } from './plan-again.ts'
import { type PlannedStatement, statementOf } from './resolve-statements.ts'

/** A larger write to several shards is sent shard by shard, to stay well below the limit of a transaction. */
const TOGETHER_BYTES_MAX = 64 * 1024 * 1024

type AppliedEffect = Effect & { readonly time: HybridTime }

/** The statement's operations in some of its shards. */
type Part = {
  readonly numbers: readonly number[]
  readonly attempts: ShardAttempts
  readonly program: Program
}

/**
 * Returns the output of the write. Returns null if a restore has replaced its table
 * before any row was written, so that the caller can resolve the name again.
 */
export async function writeByGroup(
  planned: PlannedStatement,
  catalogVersion: number,
): Promise<{ readonly output: unknown } | null> {
  const { call, table, request, plan } = planned
  const tag = request.planner && (await tagOf(call, table, request.planner, plan))
  call.tracked?.onWrite(table, plan.shards)
  const write = new SplitWrite(planned, tag ? { ...tag, catalogVersion } : null)
  let effects: readonly AppliedEffect[]
  try {
    effects = await write.apply()
  } catch (error) {
    if (isFrozen(error) && (await awaitReplacement(call, plan.related?.map((one) => one.table) ?? [table])))
      return null
    throw await explainPartialWrite(call, table, error)
  }
  const time = effects.reduce((latest, effect) => (effect.time > latest ? effect.time : latest), 0n)
  const result = { time, ...write.planned.plan.summarize(effects) }
  if (plan.countDeleted !== undefined) result.count = await plan.countDeleted(call.reader, effects)
  return { output: request.output?.(table, result) }
}

class SplitWrite {
  /** The statement as it was planned last. */
  planned: PlannedStatement
  readonly #call: Call
  readonly #table: Table
  readonly #tag: RequestTag | null
  /** The effect in each shard that has applied its part. */
  readonly #effects = new Map<number, AppliedEffect>()
  /** The gateway's own tag. It recognises a frame that is forwarded again if the client's tag could not. */
  #ownTag: RequestTag | null = null
  /** The shards that an attempt without a known outcome may have written. The doubt outlasts a split of their part. */
  readonly #inDoubt = new Set<number>()
  /** Set if generated keys decide the shard of each row. */
  #firstKey: number | undefined
  /** The shard that records `#firstKey`, if a retry must find it. */
  #deciding: number | undefined

  constructor(planned: PlannedStatement, tag: RequestTag | null) {
    this.planned = planned
    this.#call = planned.call
    this.#table = planned.table
    this.#tag = tag
  }

  /** Resolves with the effects in the order of the plan's shards. A shard to which no generated key leads has none. */
  async apply(): Promise<readonly AppliedEffect[]> {
    const { shards, sharedKeys } = this.planned.plan
    if (sharedKeys === undefined)
      await (shards.length === 1 ? this.#applyWhole(shards) : this.#applyAll(shards))
    else {
      const firstKey = await reserveIds(this.#call, this.#table, sharedKeys.count, sharedKeys.preferred)
      this.#firstKey = firstKey
      if (this.#tag === null) await this.#applyAll(sharedKeys.shardsFrom(firstKey))
      else await this.#insertOnce(firstKey, this.#tag, sharedKeys.shardsFrom)
    }
    return shards.flatMap((number) => this.#effects.get(number) ?? [])
  }

  /**
   * Inserts from `firstKey`, unless an earlier attempt of the same request chose another first key. The keys determine each row's
   * shard, so one shard, which the request tag selects, records the first key before or with the others.
   */
  async #insertOnce(
    firstKey: number,
    { id }: RequestTag,
    shardsFrom: (firstKey: number) => readonly number[],
  ): Promise<void> {
    const deciding = Number.parseInt(id.slice(-4), 16) % this.planned.plan.shards.length
    this.#deciding = deciding
    const filled = shardsFrom(firstKey)
    const groups = this.#byGroup([...new Set([deciding, ...filled])])
    const parts = await Promise.all(groups.map((numbers) => this.#prepare(numbers)))
    if (parts.length === 1) await this.#applyPart(parts[0] as Part)
    else await Promise.all(parts.map((part) => this.#isRejected(part)))
    if (!this.#effects.has(deciding)) await this.#applyWhole([deciding])
    this.#firstKey = (this.#effects.get(deciding) as AppliedEffect).result
    const isRetry = this.#firstKey !== firstKey
    const others = shardsFrom(this.#firstKey).filter(
      (number) => number !== deciding && (isRetry || !this.#effects.has(number)),
    )
    if (isRetry || filled.includes(deciding))
      await ofAllShards([Promise.resolve(), ...this.#startAll(await this.#partsOf(others, isRetry))])
    else await this.#applyAll(others).catch(rejectWithoutRetry)
  }

  /** Validates all parts before it writes any, so that an invalid request changes nothing. */
  async #applyAll(numbers: readonly number[], isTogether = true): Promise<void> {
    const groups = isTogether ? this.#byGroup(numbers) : numbers.map((number) => [number])
    const parts = await Promise.all(groups.map((own) => this.#prepare(own)))
    const areRejected = parts.length > 1 ? await Promise.all(parts.map((part) => this.#isRejected(part))) : []
    // Send the rejected parts first. Each throws, unless its shards have the receipts of an earlier attempt that succeeded.
    const first = this.#startAll(parts.filter((_, at) => areRejected[at] === true))
    await ofAllShards(first)
    await ofAllShards([...first, ...this.#startAll(parts.filter((_, at) => areRejected[at] !== true))])
  }

  #partsOf(numbers: readonly number[], isRetry: boolean): Promise<Part[]> {
    return Promise.all(this.#byGroup(numbers).map((own) => this.#prepare(own))).catch((cause: unknown) => {
      // The deciding shard has applied its part.
      throw storageError(isRetry ? 'outcomeUnknown' : 'partlyWritten', { cause })
    })
  }

  /** Returns a promise for each shard of the parts. */
  #startAll(parts: readonly Part[]): Promise<void>[] {
    return parts.flatMap((part) => {
      const applied = this.#applyWhole(part.numbers, part)
      return part.numbers.map(() => applied)
    })
  }

  async #applyWhole(numbers: readonly number[], part?: Part): Promise<void> {
    const settled = await this.#applyPart(part ?? (await this.#prepare(numbers)))
    if (settled.length === numbers.length) return
    // A single shard is split only from the shards of its parents and children.
    if (numbers.length === 1) throw storageError('crossGroup')
    const rest = this.#applyAll(
      numbers.filter((number) => !settled.includes(number)),
      settled.length > 0,
    )
    await ofAllShards(numbers.map((number) => (settled.includes(number) ? Promise.resolve() : rest)))
  }

  #byGroup(numbers: readonly number[]): number[][] {
    const { shards } = tableLayoutOf(this.#table)
    return [...Map.groupBy(numbers, (number) => this.#call.router.groupOf(shards[number] as string)).values()]
  }

  async #prepare(numbers: readonly number[]): Promise<Part> {
    const attempts = new ShardAttempts()
    const [call, { request, table, plan }] = [this.#call, this.planned]
    const current = newestVersion(call, table)
    // The name of a related table may have moved since the last attempt.
    if (plan.related !== undefined || !fitsVersion(plan, table, current))
      this.planned = statementOf(call, current, request)
    const operations = await attempts.operationsOf(
      call,
      this.planned.table,
      this.planned.plan,
      numbers,
      this.#firstKey,
    )
    return {
      numbers,
      attempts,
      program: attempts.link<Program>({ goal: 'write', statements: [{ operations }] }),
    }
  }

  /** Runs the part on the current rows without writing it. Throws if it is invalid. */
  async #isRejected({ attempts, program }: Part): Promise<boolean> {
    try {
      return (await runStatements(attempts.all, program)).conclusion.kind === 'rejected'
    } catch (error) {
      // The queue finds the part outdated too, and it is then planned again.
      if (isSchemaChange(error)) return false
      throw error
    }
  }

  /** Resolves with the shards that now have their effects: all, those that an earlier attempt has written, or none if it must be split. */
  #applyPart(first: Part): Promise<readonly number[]> {
    const call = this.#call
    const sending = { mayHaveApplied: first.numbers.some((number) => this.#inDoubt.has(number)) }
    const attempt = async (_: Sending, isRetry: boolean): Promise<readonly number[] | null> => {
      const part = isRetry ? await this.#prepareAgain(first.numbers) : first
      const frame = this.#frameOf(part)
      if (part.numbers.length > 1 && frame.bytes > TOGETHER_BYTES_MAX) return []
      call.tracked?.onProgram(part.attempts.all, part.program)
      const reply = await call.queues.submit(frame, call, sending)
      if (sending.mayHaveApplied) for (const number of part.numbers) this.#inDoubt.add(number)
      return this.#settle(part, reply)
    }
    return planAgain(call, attempt, sending)
  }

  async #prepareAgain(numbers: readonly number[]): Promise<Part> {
    const current = tableWithId(await this.#call.catalog.read(), this.#table.id)
    if (current === null)
      throw new RequestError('collectionNotFound', worded`the ${TABLE} was dropped while it was written to`)
    const part = await this.#prepare(numbers)
    // The shard of a replaced table would refuse every further plan.
    if (
      current.temporary !== undefined &&
      current.temporary.source === undefined &&
      this.#table.temporary === undefined
    )
      throw storageError('collectionRebuilding')
    return part
  }

  #frameOf({ numbers, attempts, program }: Part): Frame {
    const call = this.#call
    if (this.#tag?.delivery !== null && call.queues.forwards((attempts.all[0] as ShardAttempt).shard))
      this.#ownTag ??= { id: randomHex(call.random, 16), delivery: null }
    const receiptsOf = ({ draft, number }: ShardAttempt): RequestTag[] => {
      if (draft >= numbers.length) return []
      const tag = this.#tag
      if (number !== (this.#deciding ?? number))
        return [{ id: `${tag?.id}-${this.#firstKey}`, delivery: null }]
      return [this.#ownTag, tag].filter((one) => one !== null)
    }
    return {
      kind: 'write',
      catalogVersion: call.catalog.known.version,
      shards: attempts.frameShards([program], (attempt) => ({
        receipts: receiptsOf(attempt),
        mayHold: false,
      })),
      members: [program],
      keys: null,
      bytes: givenBytesOf(program),
      returnsSequence: this.planned.plan.countDeleted !== undefined,
    }
  }

  /** Stores the effects of a reply, and returns their shards. Returns null if the part must be planned again. */
  #settle({ numbers, attempts }: Part, reply: FrameReply): readonly number[] | null {
    if (reply.kind === 'frozen') throw storageError('collectionRebuilding')
    if (reply.kind === 'split') return []
    if (reply.kind === 'keysFailed')
      throw new RequestError(
        'parameterTooLarge',
        `the write changed nothing: ${reply.failure.kind === 'error' ? reply.failure.text : reply.failure.kind}`,
      )
    if (reply.kind !== 'applied' && reply.kind !== 'repeated') return null
    const outcome = reply.kind === 'applied' ? (reply.outcomes[0] as MemberOutcome) : null
    if (outcome?.kind === 'rejected') throw Rejection.from(outcome.rejection)
    const { tracked } = this.#call
    if (tracked !== undefined && reply.kind === 'applied' && outcome?.kind === 'done') {
      tracked.conflicts += reply.refusals
      tracked.onExamined(attempts.all, outcome.examined)
    }
    return numbers.filter((number, at) => {
      const receipt = reply.receipts[at] ?? null
      const isOwn = outcome?.kind === 'done' && this.planned.plan.countDeleted === undefined
      const effect = isOwn ? outcome.effects[0]?.[at] : receipt && effectOfReceipt(receipt)
      if (effect) this.#effects.set(number, { time: receipt?.time ?? 0n, ...decodedEffect(effect) })
      return Boolean(effect)
    })
  }
}

/** Waits for all shards even if one fails: a part still in flight could overwrite the client's next write. */
export async function ofAllShards(writes: readonly Promise<unknown>[]): Promise<void> {
  const ends = await Promise.allSettled(writes)
  const errors = ends.flatMap((end): unknown[] => (end.status === 'rejected' ? [end.reason] : []))
  if (errors.length === 0) return
  for (const error of errors) if (!isRefusal(error)) throw error
  // A dropped table keeps no part of the write.
  for (const error of errors)
    if (error instanceof RequestError && error.kind === 'collectionNotFound') throw error
  const [cause] = errors as [Error]
  if (errors.length === writes.length) throw cause
  const message = `${writes.length - errors.length} of ${writes.length} shards applied their part of the write; another failed: ${cause.message}`
  throw storageError('partlyWritten', { message, cause })
}

/**
 * Rethrows a refusal as an error that SDKs do not retry. An automatic retry on the same connection would store a second
 * deduplication record with other keys (state/tables/shard/request-receipts.ts).
 */
function rejectWithoutRetry(error: unknown): never {
  if (!(error instanceof StorageError) || !isRefusal(error)) throw error
  throw new RequestError(
    'internal',
    `${error.code} ${error.name}: no row was written: ${error.message} ${error.hint}`,
  )
}

/** Whether the error guarantees that its shards wrote nothing. */
function isRefusal(error: unknown): boolean {
  return (
    error instanceof RequestError ||
    (error instanceof StorageError && !['outcomeUnknown', 'partlyWritten'].includes(error.name))
  )
}
