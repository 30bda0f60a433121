/**
 * Executes one insert, upsert, update or delete. A client that loses the reply sends the request again, and the write
 * must not apply twice. The write therefore carries a tag that identifies its request. Each shard stores the result under
 * that tag, as a receipt, and answers a retry from it.
 *
 * Unlike a commit, the write may span Raft groups, and is then atomic only within each shard.
 *
 * Failure model: no row was written unless the error is `outcomeUnknown` or `partlyWritten`.
 */

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { StorageError, storageError } from '../../../base/errors/errors.ts'
import type { Collection } from '../../../collections/catalog/collections.ts'
import { type Effect, type Execution, soleEffect } from '../../../collections/executor/program.ts'
import { Rejection } from '../../../collections/executor/rejection.ts'
import type { HybridTime } from '../../../collections/hybrid-time.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import { decodeRows } from '../../../collections/rows-codec.ts'
import { toBlock } from '../../../collections/values/row-block.ts'
import type { KeyedInsert } from '../collection-writer.ts'
import { type Call, findCollection, newestVersion, type OfCollection } from '../service/call.ts'
import { bindReferences } from '../service/define-references.ts'
import { isSchemaChange } from '../service/read-rows.ts'
import type { ShardResult } from '../shard-writer.ts'
import { declareGivenKeys } from '../statements/auto-ids.ts'
import { readCatalogForWrite } from '../statements/leader-reads.ts'
import { planIfValid, planStatement, taggedContent } from '../statements/replanning.ts'
import type { Planner, StatementResult } from '../statements/row-plan.ts'
import { programOf } from '../statements/row-plan.ts'
import { runStatements, ShardAttempts } from '../statements/run-statements.ts'
import type { ShardAttempt } from '../statements/shard-attempt.ts'
import type { ShardWrite } from '../write-batcher.ts'
import { awaitReplacement, CollectionReplaced } from './await-replacement.ts'
import { type AppliedEffect, queueWrite, type SingleWrite } from './fold-updates.ts'
import { fenceFormerTargets } from './former-targets.ts'
import { formatNote, noteOf, parseNote } from './notes.ts'
import { explicitTag, inferredTag, requestIdOf } from './request-tags.ts'

export type Written = StatementResult & { readonly time: HybridTime; readonly collection: Collection }

/** The write for one shard. `effect` is null if the executor has rejected the statement, as for a duplicate value. */
type Planned = { readonly write: ShardWrite; readonly effect: Effect | null }

/**
 * Plans and applies a write to the collection that `target` names; `accept` can throw to refuse that collection. If the
 * name referred to another collection when an earlier attempt was applied, the write goes there to get its original
 * result.
 */
export async function writeOnce(
  call: Call,
  target: OfCollection,
  planner: Planner,
  accept: (current: Collection) => Collection = (current) => current,
): Promise<Written> {
  const catalog = await readCatalogForWrite(call, [target])
  const fenced = await fenceFormerTargets(call, catalog, target, (former) => receiptIn(call, former, planner))
  const collection = fenced?.applied?.collection ?? accept(findCollection(catalog, call, target))
  const plan = planStatement(call, collection, planner)
  const tagOf =
    requestIdOf(call) !== '' ? explicitTag : plan.infersTag && call.stream !== undefined ? inferredTag : null
  const found = await (tagOf?.(call, ...taggedContent(call, collection, planner, plan)) ?? null)
  const tag = found === null || fenced === null ? found : { ...found, catalogVersion: catalog.version }
  call.tracked?.onWrite(collection, plan.shards)
  await declareGivenKeys(call, collection, plan)
  await bindReferences(call, collection)
  let effects: readonly AppliedEffect[]
  try {
    effects = await queueWrite({ call, collection, plan, tag }, applyToShards)
  } catch (error) {
    if (isFrozen(error) && (await awaitReplacement(call, [collection])))
      return writeOnce(call, target, planner, accept)
    throw await explainPartialWrite(call, collection, error)
  }
  const time = effects.reduce((latest, effect) => (effect.time > latest ? effect.time : latest), 0n)
  const result = { time, collection, ...plan.summarize(effects) }
  return plan.countDeleted === undefined ? result : { ...result, count: await plan.countDeleted(effects) }
}

function isFrozen(error: unknown): boolean {
  return error instanceof StorageError && error.name === 'collectionRebuilding'
}

/**
 * Returns the error to report for a failed write, which is usually `error`. If a restore replaced the table after only
 * some shards had applied the write, no retry can complete it, and the returned error says so.
 */
async function explainPartialWrite(call: Call, collection: Collection, error: unknown): Promise<unknown> {
  if (!(error instanceof StorageError && error.name === 'partlyWritten' && isFrozen(error.cause)))
    return error
  // A failure of the wait must not take the place of `error`, which says that rows were written.
  const isReplaced = await awaitReplacement(call, [collection])
    .then((hasEnded) => hasEnded && newestVersion(call, collection).temporary !== undefined)
    .catch(() => false)
  if (!isReplaced) return error
  return storageError('partlyWritten', {
    message: `collection ${collection.name} was replaced during the write: its previous rows have a part of it, and the restored rows have none`,
    hint: 'Repeat the write as a new request.',
    cause: new CollectionReplaced(),
  })
}

/**
 * Returns the ID under which `collection` would have stored this request's receipt. The ID depends on how that collection
 * encodes the rows, so it is undefined if they are invalid there.
 */
async function receiptIn(call: Call, collection: Collection, planner: Planner): Promise<string | undefined> {
  const plan = planIfValid(call, collection, planner)
  if (plan === null) return undefined
  return (await explicitTag(call, ...taggedContent(call, collection, planner, plan)))?.id
}

/**
 * Applies the write to each of its shards. It plans all of them before it writes any, so an invalid request changes
 * nothing.
 */
async function applyToShards(request: SingleWrite): Promise<readonly AppliedEffect[]> {
  const {
    call,
    collection,
    plan: { sharedFirstKey, shards },
    tag,
  } = request
  if (sharedFirstKey !== undefined && tag !== null) {
    const planFrom: KeyedInsert['planFrom'] = (first) => {
      const plan = {
        ...request.plan,
        operationIn: (attempt: ShardAttempt) => request.plan.operationIn(attempt, first),
      }
      return async (number, isRetry) => {
        if (isRetry) await prepareRetry(request)
        return (await planShard({ ...request, plan }, number)).write
      }
    }
    const { time, firstKey } = await call.writer.insertOnce(
      collection,
      { firstKey: await sharedFirstKey(), planFrom },
      tag,
    )
    return [{ time: time ?? refuseDropped(), result: firstKey }]
  }
  const parts = await Promise.all(
    shards.map(async (number) => ({ number, time: 0n, ...(await planShard(request, number)) })),
  )
  type Part = (typeof parts)[number]
  const apply = (some: readonly Part[]): Promise<unknown> =>
    call.writer.apply(
      some.map(({ write }) => write),
      (result, at) => Object.assign(some[at] as Part, settle(some[at] as Part, result)),
      async (at, isSlow) => {
        if (call.tracked) call.tracked.conflicts += 1
        await prepareRetry(request)
        const { temporary } = newestVersion(call, collection)
        // The shard of a replaced collection would refuse every further plan.
        if (temporary !== undefined && temporary.source === undefined)
          throw storageError('collectionRebuilding')
        return Object.assign(some[at] as Part, await planShard(request, (some[at] as Part).number, isSlow))
          .write
      },
    )
  const rejected = parts.filter(({ effect }) => effect === null)
  // Even an empty change stores its receipt. Otherwise the retry of a delete that matched nothing would delete rows written since.
  const others = parts.filter(
    ({ effect, write }) => effect !== null && (write.batches.length > 0 || tag !== null),
  )
  // Send the rejections first. Each throws, unless its shard has the receipt of an earlier attempt that succeeded.
  if (rejected.length > 0) await apply(rejected)
  await apply(others)
  return parts.map(({ time, effect }) => ({
    time,
    ...(effect ?? assert.fail('a rejected write has neither thrown nor found its receipt')),
  }))
}

/** Reads the catalog again, so that the next plan sees the schema change or the write that made the last plan fail. */
function prepareRetry({ call, collection: { database, name } }: SingleWrite): Promise<unknown> {
  return readCatalogForWrite(call, [{ db_name: database, collection_name: name }])
}

async function planShard(request: SingleWrite, number: number, isSlow = false): Promise<Planned> {
  const { call, collection, plan, tag } = request
  const isSerializable = plan.preventsPhantoms === true && !isSlow
  const attempts = new ShardAttempts()
  const attempt = attempts.on(call, collection, number)
  const run = async (): Promise<Execution> => {
    const operations = [await plan.operationIn(attempt)]
    const program = programOf('write', isSerializable ? 'all' : 'constraints', [{ operations }])
    return runStatements(attempts.all, attempts.link(program))
  }
  const execution = await run().catch((error: unknown) =>
    isSchemaChange(error) ? null : Promise.reject(error as Error),
  )
  if (execution === null) return prepareRetry(request).then(() => planShard(request, number, isSlow))
  const { conclusion, shards } = execution
  const write = conclusion.kind === 'keyTaken' ? null : await attempts.toWrite(shards)
  if (write === null) return planShard(request, number, isSlow)
  const effect =
    conclusion.kind === 'rejected' ? Rejection.from(conclusion.rejection) : soleEffect(conclusion)
  const isRejected = effect instanceof Rejection
  const note = isRejected ? { rejection: effect } : tag && noteOf(attempt.table.schema, effect)
  // A write that changes nothing needs no conflict check. Like a read, it takes effect at the moment when it read the
  // rows.
  const isChecked = isRejected || write.batches.length > 0
  const guards = {
    ...(isChecked ? write.guards : { keyField: write.guards.keyField }),
    ...(tag !== null && { request: { ...tag, result: isRejected ? 0 : effect.result } }),
    ...(plan.countDeleted !== undefined && { returnsSequence: true }),
    ...(note !== null && { note: formatNote(note) }),
  }
  return {
    write: {
      shard: write.shard,
      guards,
      batches: write.batches,
      linked: isChecked ? write.linked : undefined,
    },
    effect: isRejected ? null : effect,
  }
}

/**
 * Converts a shard's reply to the effect of the write. For a retry, the effect comes from the receipt of the first
 * attempt. If the shard has recorded a rejection, this throws it.
 */
function settle(
  { write, effect }: Planned,
  outcome: ShardResult,
): { readonly time: HybridTime; readonly effect: Effect } {
  if (outcome.kind === 'dropped') return refuseDropped()
  const { kind, time, result, note } = outcome
  if (kind === 'applied' && effect !== null && write.guards.returnsSequence !== true) return { time, effect }
  const { skipped = [], rows } = parseNote<{ skipped: number[]; rows: string }>(note)
  return {
    time,
    effect: {
      result,
      skipped,
      ...(rows !== undefined && { rows: toBlock(decodeRows(Buffer.from(rows, 'base64'))) }),
    },
  }
}

function refuseDropped(): never {
  throw new RequestError('collectionNotFound', 'the collection was dropped while it was written to')
}
