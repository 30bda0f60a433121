/**
 * Executes one insert, upsert, update or delete. A retry of the request returns the original result. Unlike a commit, the write
 * may span groups, and is then atomic only within each shard.
 *
 * Failure model: no row was written unless the error is `outcomeUnknown` or `partlyWritten`.
 */

import { Buffer } from 'node:buffer'
import { storageError } from '../../../base/errors/errors.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import type { Collection } from '../../../collections/catalog/collections.ts'
import type { HybridTime } from '../../../collections/hybrid-time.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import { decodeRows } from '../../../collections/rows-codec.ts'
import type { KeyedInsert } from '../collection-writer.ts'
import type { ShardResult } from '../shard-writer.ts'
import type { ShardWrite } from '../write-batcher.ts'
import { declareGivenKeys } from './auto-ids.ts'
import { type Call, findCollection, type OfCollection } from './call.ts'
import { queueWrite } from './fold-updates.ts'
import { fenceFormerTargets } from './former-targets.ts'
import {
  type Applied,
  asRejection,
  type Changed,
  type Effect,
  formatNote,
  type Mutation,
  noteOf,
  type Planner,
  parseNote,
  Rejection,
  type Write,
} from './mutation.ts'
import { planIfValid, planMutation, taggedContent } from './plan-mutation.ts'
import { isSchemaChange } from './read-rows.ts'
import { explicitTag, inferredTag } from './request-tags.ts'
import { newestVersion, ShardDraft } from './shard-draft.ts'
import { requireUnique } from './unique-rows.ts'

export type Written = Changed & { readonly time: HybridTime; readonly collection: Collection }

/** A rejected write has no effect. */
type Planned = { readonly write: ShardWrite; readonly effect: Effect | null }

/** Runs on the former target of the name that has applied the request, or else on the current one, which `accept` may reject. */
export async function writeOnce(
  call: Call,
  target: OfCollection,
  planner: Planner,
  accept: (current: Collection) => Collection = (current) => current,
): Promise<Written> {
  const catalog = await call.catalog.read()
  const fenced = await fenceFormerTargets(call, catalog, target, (former) => receiptIn(call, former, planner))
  const collection = fenced?.applied?.collection ?? accept(findCollection(catalog, call, target))
  const mutation = planMutation(call, collection, planner)
  const [tagged, content] = taggedContent(call, collection, planner, mutation)
  const found =
    (await explicitTag(call, tagged, content)) ??
    (mutation.infersTag ? await inferredTag(call, tagged, content) : null)
  const tag = found === null || fenced === null ? found : { ...found, catalogVersion: catalog.version }
  await declareGivenKeys(call, collection, mutation)
  const effects = await queueWrite({ call, collection, mutation, tag }, applyToShards)
  const time = effects.reduce((latest, effect) => (effect.time > latest ? effect.time : latest), 0n)
  return { time, collection, ...(await mutation.summarize(effects)) }
}

/** The tag covers the rows as the collection encodes them. Undefined if the request is invalid for that collection. */
async function receiptIn(call: Call, collection: Collection, planner: Planner): Promise<string | undefined> {
  const mutation = planIfValid(call, collection, planner)
  if (mutation === null) return undefined
  return (await explicitTag(call, ...taggedContent(call, collection, planner, mutation)))?.id
}

/** All shards are planned before any is written, so an invalid request changes nothing. */
async function applyToShards(request: Write): Promise<readonly Applied[]> {
  const {
    call,
    collection,
    mutation: { generated, shards },
    tag,
  } = request
  if (generated !== undefined && tag !== null) {
    const planFrom: KeyedInsert['planFrom'] = (first) => {
      const mutation = { ...request.mutation, plan: generated.planFrom(first) }
      return async (number, isRetry) => {
        if (isRetry) await call.catalog.read()
        return (await planShard({ ...request, mutation }, number)).write
      }
    }
    const { time, firstKey } = await call.writer.insertOnce(
      collection,
      { firstKey: await generated.firstKey(), planFrom },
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
        await call.catalog.read()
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
  if (rejected.length > 0) await apply(rejected)
  await apply(others)
  return parts.map(({ time, effect }) => ({ time, ...(effect as Effect) }))
}

async function planShard(request: Write, number: number, isSlow = false): Promise<Planned> {
  const { call, collection, mutation, tag } = request
  const isSerializable =
    mutation.preventsPhantoms === true && !isSlow && call.clusterVersion() >= FEATURE_VERSIONS.transactions
  const draft = new ShardDraft(call, collection, number, isSerializable)
  const effect = await stage(draft, mutation).catch((error: unknown) =>
    isSchemaChange(error) ? null : asRejection(error),
  )
  if (effect === null) return call.catalog.read().then(() => planShard(request, number, isSlow))
  const write = await draft.toWrite()
  if (write === null) return planShard(request, number, isSlow)
  const isRejected = effect instanceof Rejection
  const note = isRejected ? { rejection: effect } : tag && noteOf(effect)
  const guards = {
    // A write that changes nothing takes effect at its read.
    ...(isRejected || write.batches.length > 0 ? write.guards : { keyField: write.guards.keyField }),
    ...(tag !== null && { request: { ...tag, result: isRejected ? 0 : effect.result } }),
    ...(mutation.returnsSequence === true && { returnsSequence: true }),
    ...(note !== null && { note: formatNote(note) }),
  }
  return {
    write: { shard: write.shard, guards, batches: isRejected ? [] : write.batches },
    effect: isRejected ? null : effect,
  }
}

async function stage(draft: ShardDraft, mutation: Mutation): Promise<Effect> {
  const { change, assigned, effect } = await mutation.plan(draft)
  draft.stage(change, assigned)
  await requireUnique(draft)
  return effect
}

/** Throws the rejection that the shard has recorded. */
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
    effect: { result, skipped, ...(rows !== undefined && { rows: decodeRows(Buffer.from(rows, 'base64')) }) },
  }
}

function refuseDropped(): never {
  throw new RequestError('collectionNotFound', 'the collection was dropped while it was written to')
}
