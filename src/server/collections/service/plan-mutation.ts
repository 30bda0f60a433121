/** Plans a write so that it survives a schema change between its attempts (docs/internals/design/schema-changes.md). */

import type { Collection } from '../../../collections/catalog/collections.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import { type Field, fieldNamed, namesOf } from '../../../collections/schema.ts'
import type { Call } from './call.ts'
import { type Mutation, type Planner, Rejection } from './mutation.ts'
import { type RequestContent, requestIdOf } from './request-tags.ts'
import type { ShardDraft } from './shard-draft.ts'

/** The mutation encodes its rows again for a draft with a newer schema. */
export function planMutation(call: Call, collection: Collection, planner: Planner): Mutation {
  const first = planOrReject(call, collection, planner)
  const { generated } = first
  let latest = { revision: collection.schema.revision, mutation: first }
  const mutationFor = ({ collection: current }: ShardDraft): Mutation => {
    const { revision } = current.schema
    if (revision !== latest.revision) latest = { revision, mutation: planOrReject(call, current, planner) }
    return latest.mutation
  }
  const planFrom = (key: number): Mutation['plan'] => {
    const plans = new Map<Mutation, Mutation['plan']>()
    return (draft) => {
      const mutation = mutationFor(draft)
      const plan = plans.get(mutation) ?? mutation.generated?.planFrom(key) ?? ((one) => mutation.plan(one))
      plans.set(mutation, plan)
      return plan(draft)
    }
  }
  const adapted: { -readonly [Name in keyof Mutation]: Mutation[Name] } = { ...first }
  adapted.summarize = (effects) => latest.mutation.summarize(effects)
  if (generated === undefined) adapted.plan = (draft) => mutationFor(draft).plan(draft)
  else {
    // All shards must use the same keys, whichever schema each of them sees.
    adapted.generated = { firstKey: generated.firstKey, planFrom }
    adapted.plan = async (draft) => planFrom(await generated.firstKey())(draft)
  }
  return adapted
}

/** What the request tag covers: the rows as they were encoded before any change, so that a retry keeps its tag. */
export function taggedContent(
  call: Call,
  collection: Collection,
  planner: Planner,
  { content }: Mutation,
): [Collection, RequestContent] {
  const { revision, dropped, fields } = collection.schema
  const isSame = revision === undefined || (dropped === undefined && !fields.some(({ original }) => original))
  const mayHaveTag = call.stream !== undefined || requestIdOf(call) !== ''
  if (isSame || !mayHaveTag) return [collection, content]
  const original = originalOf(collection)
  return [original, planIfValid(call, original, planner)?.content ?? content]
}

/** Null if the request is invalid for the collection. */
export function planIfValid(call: Call, collection: Collection, planner: Planner): Mutation | null {
  try {
    return planner(call, collection)
  } catch (error) {
    if (isInvalid(error)) return null
    throw error
  }
}

/** An earlier attempt may have been applied before a change made the request invalid, so the shard must confirm the refusal. */
function planOrReject(call: Call, collection: Collection, planner: Planner): Mutation {
  try {
    return planner(call, collection)
  } catch (error) {
    if (collection.schema.revision === undefined || !isInvalid(error)) throw error
    const earlier = planIfValid(call, originalOf(collection), planner)
    if (earlier === null) throw error
    const { generated, ...rest } = earlier
    // An insert into several shards has no single receipt that could confirm it.
    if (generated !== undefined) throw error
    return { ...rest, plan: () => Promise.reject(new Rejection('parameterInvalid', error.message)) }
  }
}

function isInvalid(error: unknown): error is Error {
  return error instanceof RequestError
    ? error.isInputError
    : (error as { code?: unknown }).code === 'parameterInvalid'
}

const originals = new WeakMap<Collection, Collection>()

/** The collection with a schema that accepts the rows of all its revisions. */
function originalOf(collection: Collection): Collection {
  const known = originals.get(collection)
  if (known !== undefined) return known
  const { fields, dropped = [] } = collection.schema
  const all = [...fields, ...dropped].toSorted((left, right) => left.id - right.id)
  const restored = all.map((field, at): Field => {
    const { requiredSince: _, backfill: _backfill, ...rest } = field
    const { defaultValue, isNullable, backfill } = field.original ?? field
    const mayBeAbsent =
      dropped.includes(field) || (field.original ?? field.hasChangedNullability) !== undefined
    const isReplaced = namesOf(field).some((name) => fieldNamed({ fields: all.slice(at + 1) }, name) !== null)
    return {
      ...rest,
      defaultValue,
      isNullable: isNullable || (mayBeAbsent && defaultValue === null),
      ...(backfill && { backfill }),
      ...(isReplaced && { name: `$${field.id}`, formerNames: [] }),
    }
  })
  const original = { ...collection, schema: { fields: restored } }
  originals.set(collection, original)
  return original
}
