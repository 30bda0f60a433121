/** Resolves the row statements of a commit or transaction, and runs them on drafts (docs/internals/design/transactions.md). */

import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import type { Collection } from '../../../collections/catalog/collections.ts'
import { constraintsOf } from '../../../collections/catalog/constraints.ts'
import { parseShardId, shardId } from '../../../collections/shard/shard-records.ts'
import type { ShardValues } from '../../../collections/sharding.ts'
import { sleep } from '../../../env/clock.ts'
import { SCHEMA_CHANGED } from '../view-messages.ts'
import { authorized } from './authorize.ts'
import { type Action, type Call, findCollection, type OfCollection } from './call.ts'
import { type Fenced, fenceFormerTargets } from './former-targets.ts'
import { asRejection, type Changed, type Effect, type Mutation, type Planner, Rejection } from './mutation.ts'
import { planMutation } from './plan-mutation.ts'
import { holdsInDraft, holdsInStore, isGuard, type ReadGuard } from './read-guards.ts'
import { refusalError } from './read-rows.ts'
import { isReadableByKey, type KeyRead, ShardDraft } from './shard-draft.ts'
import { type Route, routeValues } from './shard-routing.ts'
import type { Key } from './staged-rows.ts'
import { requireUnique, requireUniqueThroughout } from './unique-rows.ts'

/** A transaction in a group. If it `isAborted`, only its results are validated. Its statements share this object. */
type Member = { readonly at: number; readonly isAborted: boolean }

/** A statement with neither `planner` nor `read` changes no rows, but its collection is still resolved and authorized. */
export type RowRequest = OfCollection & {
  /** The method whose privilege the statement needs. */
  readonly method: string
  /** It also needs that of `Query`. */
  readonly revealsRows?: boolean
  readonly planner?: Planner | undefined
  readonly read?: Action<Collection, unknown>
  /** The result of a write, as plain data. */
  readonly output?: (collection: Collection, changed: Changed, effects: readonly Effect[]) => unknown
  /** In a transaction: whether this result or `Rejection` is the one that the application has seen. */
  readonly isExpected?: (collection: Collection, outcome: unknown) => boolean
  /** The `ReadGuard` of a read, as the client has sent it. */
  readonly guard?: unknown
  /** The values that a read of a sharded table can reach. */
  readonly shardValues?: (collection: Collection) => ShardValues
  /** What a read will look up by key. */
  readonly keyRead?: ((collection: Collection) => KeyRead | null) | undefined
  readonly member?: Member | undefined
}

export type Statement = Route & {
  readonly request: RowRequest
  readonly call: Call
  readonly collection: Collection
  readonly mutation: Mutation | undefined
}

export type Resolved = { readonly statements: readonly Statement[]; readonly catalogVersion: number } & Fenced

/** `isStale`: a statement of a transaction has another result now, or a group would differ from its members run in turn. */
export type Verdict = {
  readonly results?: readonly unknown[]
  readonly rejection?: Rejection
  readonly isStale?: true
  /** The transactions of a group that have written nothing, because a result differs. */
  readonly staleMembers?: readonly number[]
}

/** Stages the changes of a statement that has done its reads, and returns its result. */
type Finish = () => unknown

const NO_ROUTE: Route = { shards: [], shardValues: [] }
/** The statements that run in one turn of the event loop. */
const TURN_STATEMENTS = 256
/** Later statements are not prefetched, which bounds the time until the first one runs. */
const PREFETCHED_STATEMENTS_MAX = 1_024

/** Authorizes the statements. Null if a name may have moved between two lookups. `receipt` is needed to fence former targets. */
export async function resolveStatements(
  outer: Call,
  requests: readonly RowRequest[],
  receipt: string | null,
): Promise<Resolved | null> {
  if (requests.length === 0) return { statements: [], catalogVersion: 0, applied: undefined }
  const targets = new Map<string, number>()
  const versions = new Set<number>()
  const fences = new Map<string, Promise<Fenced | null>>()
  const nameOf = ({ db_name, collection_name }: RowRequest): string => `${db_name}.${collection_name}`
  type Found = Pick<Statement, 'call' | 'collection'> | null
  const find: Action<RowRequest, Found> = async (call, request) => {
    const catalog = await call.catalog.read()
    const name = nameOf(request)
    versions.add(catalog.version)
    if (receipt !== null && !fences.has(name))
      fences.set(
        name,
        fenceFormerTargets(call, catalog, request, async () => receipt),
      )
    if (receipt !== null && (await fences.get(name))?.applied !== undefined) return null
    const collection = findCollection(catalog, call, request)
    if ((targets.get(name) ?? collection.id) !== collection.id) return null
    targets.set(name, collection.id)
    return { call, collection }
  }
  const lookups = new Map<string, Promise<Found>>()
  const found = await Promise.all(
    requests.map((request) => {
      const { method, revealsRows } = request
      const key = `${method} ${revealsRows} ${nameOf(request)}`
      const action = revealsRows ? authorized('Query', find) : find
      const lookup = lookups.get(key) ?? authorized(method, action)(outer, request)
      lookups.set(key, lookup)
      return lookup
    }),
  )
  const moved =
    receipt === null ? [] : (await Promise.all(fences.values())).filter((fenced) => fenced !== null)
  const applied = moved.find((fenced) => fenced.applied !== undefined)?.applied
  const catalogVersion = Math.min(...versions)
  if (applied !== undefined) return { statements: [], catalogVersion, applied }
  // The fences and all writes must have one catalog version.
  if (!found.every((one) => one !== null) || (moved.length > 0 && versions.size > 1)) return null
  const statements = found.map(({ call, collection }, at) =>
    statementOf(call, collection, requests[at] as RowRequest),
  )
  return { statements, catalogVersion, applied }
}

export function statementOf(call: Call, collection: Collection, request: RowRequest): Statement {
  const mutation = request.planner && planMutation(call, collection, request.planner)
  const { shards, shardValues } =
    mutation ?? (request.read ? routeValues(collection, request.shardValues?.(collection) ?? null) : NO_ROUTE)
  return { request, call, collection, mutation, shards, shardValues }
}

/** Whether two names refer to one collection. */
function hasSynonyms(all: readonly Statement[]): boolean {
  const statements = all.filter(({ mutation }) => mutation?.shards.length)
  const names = new Set(statements.map(({ request }) => request.collection_name))
  return new Set(statements.map(({ collection }) => collection.id)).size < names.size
}

export class CommitPlan {
  readonly #drafts = new Map<ByteString, ShardDraft>()
  readonly #isSerializable: boolean
  /** The guards of the reads that no stored write has affected. */
  readonly #guards = new Map<Statement, ReadGuard>()
  readonly #prepared = new Map<Statement, Promise<Finish>>()
  #executed = 0

  constructor(isSerializable: boolean) {
    this.#isSerializable = isSerializable
  }

  /** In the order of the statements. Every attempt has the same shards, however far it gets. */
  get drafts(): readonly ShardDraft[] {
    return [...this.#drafts.values()]
  }

  /** Creates the drafts of all statements. */
  open(statements: readonly Statement[]): readonly ShardDraft[] {
    for (const one of statements) for (const number of one.shards) this.#draftOf(one, number)
    return this.drafts
  }

  /** Runs all statements, and then checks the unique constraints. */
  async runAll(statements: readonly Statement[], isGroup: boolean = false): Promise<Verdict> {
    this.open(statements)
    // In an atomic commit, the filter of a delete matches the rows as they were before the commit.
    const isEarly = ({ request, mutation }: Statement): boolean =>
      request.method === 'Delete' && request.isExpected === undefined && mutation?.footprint !== null
    const early = statements.filter(isEarly)
    if (isGroup && (early.length > 0 || hasSynonyms(statements))) return { isStale: true }
    if (early.length > 0) await Promise.all(early.map((statement) => this.run(statement)))
    await this.#prefetch(statements.slice(0, PREFETCHED_STATEMENTS_MAX))
    const verdict = await (statements[0]?.request.member === undefined
      ? this.#runInOrder(statements.filter((statement) => !isEarly(statement)))
      : this.#runMembers(statements))
    if (verdict.isStale || verdict.rejection) return verdict
    const constrained = this.drafts.filter(({ collection }) => constraintsOf(collection).unique.length > 0)
    const check = isGroup ? requireUniqueThroughout : requireUnique
    const checked = await Promise.all(constrained.map((draft) => check(draft).catch(asRejection)))
    const rejection = checked.find((one) => one instanceof Rejection)
    return rejection === undefined ? verdict : { rejection }
  }

  async #runInOrder(statements: readonly Statement[]): Promise<Verdict> {
    const results: unknown[] = []
    let isStale = false
    for (const statement of statements) {
      if (this.#skips(statement)) continue
      if (++this.#executed % TURN_STATEMENTS === 0) await sleep(statement.call.clock, 0)
      const { isExpected, output, member } = statement.request
      const outcome = await this.run(statement).catch(asRejection)
      if (isExpected !== undefined) isStale ||= !isExpected(statement.collection, outcome)
      else if (outcome instanceof Rejection) return { rejection: outcome }
      else if (output !== undefined) results.push(outcome)
      // A transaction outside a group continues, so that a reservation can cover all of its rows.
      if (isStale && member !== undefined) break
    }
    if (isStale) return { isStale }
    return results.length > 0 ? { results } : {}
  }

  /** Runs the transactions of a group in turn. Each sees the changes of the earlier ones that were not stale. */
  async #runMembers(statements: readonly Statement[]): Promise<Verdict> {
    const staleMembers: number[] = []
    for (const [member, own] of Map.groupBy(statements, ({ request }) => request.member as Member)) {
      const savepoints = this.drafts.map(({ staged }) => ({ staged, length: staged.length }))
      const { isStale } = await this.#runInOrder(own)
      if (isStale) staleMembers.push(member.at)
      if (isStale || member.isAborted) for (const { staged, length } of savepoints) staged.truncate(length)
    }
    return staleMembers.length > 0 ? { staleMembers } : {}
  }

  /** If the guard of a read holds, the draft takes over its watches instead of executing it. */
  #skips(statement: Statement): boolean {
    const guard = this.#guards.get(statement)
    if (guard === undefined) return false
    const [draft, [, , watches]] = [this.#draftOf(statement), guard]
    if (!holdsInDraft(guard, draft)) return false
    draft.inherit(watches)
    return true
  }

  /** A statement that throws has staged nothing. */
  async run(statement: Statement): Promise<unknown> {
    return await (await (this.#prepared.get(statement) ?? this.prepare(statement)))()
  }

  /** Executes the statement without staging its changes. */
  async prepare(statement: Statement): Promise<Finish> {
    const { request, call, collection, mutation } = statement
    if (request.read !== undefined) {
      const result = await request.read({ ...call, reader: this.#readerOf(statement) }, collection)
      return () => result
    }
    if (mutation === undefined) return () => request.output?.(collection, { count: 0, rows: null }, [])
    const drafts = mutation.shards.map((number) => this.#draftOf(statement, number))
    const outcomes = await Promise.all(drafts.map((draft) => mutation.plan(draft).catch(asRejection)))
    const plans = outcomes.map((outcome) => {
      if (outcome instanceof Rejection) throw outcome
      return outcome
    })
    return async () => {
      for (const [at, { change, assigned }] of plans.entries()) drafts[at]?.stage(change, assigned)
      const effects = plans.map(({ effect }) => effect)
      return request.output?.(collection, await mutation.summarize(effects), effects)
    }
  }

  /**
   * Checks the guards, and then sends the views one message with the lookups by key and the other reads that no earlier statement
   * can affect. If one of those fails, `run` meets the error.
   */
  async #prefetch(statements: readonly Statement[]): Promise<void> {
    const reading = statements.filter(
      ({ request, mutation, collection, shards }) =>
        (request.read ?? mutation?.keyRead) && shards.length === 1 && isReadableByKey(collection),
    )
    if (reading.length === 0) return
    const byDraft = Map.groupBy(reading, (statement) => this.#draftOf(statement))
    await Promise.all([...byDraft.keys()].map((draft) => draft.begin()))
    const lookups = [...byDraft].flatMap(([draft, own]) => this.#lookUp(draft, own) ?? [])
    const written = new Set<number>()
    for (const statement of statements.slice(0, TURN_STATEMENTS)) {
      const { request, collection } = statement
      if (request.read === undefined) written.add(collection.id)
      else if (!request.keyRead && !written.has(collection.id) && !this.#guards.has(statement))
        this.#prepared.set(statement, this.prepare(statement))
    }
    await Promise.allSettled([...lookups, ...this.#prepared.values()])
  }

  #lookUp(draft: ShardDraft, statements: readonly Statement[]): Promise<void> | null {
    const [keys, fields] = [new Set<Key>(), new Set<number>()]
    for (const statement of statements) {
      const { request, mutation, collection } = statement
      const { guard } = request
      const holds = isGuard(guard, collection) && holdsInStore(guard, draft)
      if (holds) this.#guards.set(statement, guard)
      const read = request.keyRead?.(collection) ?? mutation?.keyRead?.()
      // A guard can still fail because of an earlier statement, so the fields of every read are included.
      for (const field of read?.fields ?? []) fields.add(field)
      if (!holds) for (const key of read?.keys ?? []) keys.add(key)
    }
    return keys.size === 0 ? null : draft.prefetch({ keys: [...keys], fields: [...fields] })
  }

  /** Serves queries and counts from the drafts. */
  #readerOf(statement: Statement): Call['reader'] {
    // A read that can match no row must not add a shard to the commit.
    if (statement.shards.length === 0) return statement.call.reader
    const unused = (): never => assert.fail('a statement reads only through its drafts')
    const ask: Call['reader']['ask'] = async (shard, request) => {
      const draft = this.#draftOf(statement, parseShardId(shard).number)
      if (draft.collection.schema.revision !== statement.collection.schema.revision)
        throw refusalError(SCHEMA_CHANGED)
      if (request.kind === 'count') return { kind: 'count', count: await draft.count(request.choice) }
      assert(request.kind === 'query' || request.kind === 'keys', 'a transaction cannot search')
      return { kind: 'rows', rows: await draft.read(request) }
    }
    return { ask, askAt: unused, nextSequence: unused, countDeleted: unused }
  }

  #draftOf({ call, collection, shards }: Statement, number = shards[0] as number): ShardDraft {
    const shard = shardId({ collection: collection.id, number })
    const draft = this.#drafts.get(shard) ?? new ShardDraft(call, collection, number, this.#isSerializable)
    this.#drafts.set(shard, draft)
    return draft
  }
}
