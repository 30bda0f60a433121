/**
 * The node's side of `db.transaction()` (docs/internals/design/transactions.md). It keeps no state between calls: `preview` runs
 * one statement without writing, and `transact` commits if every result that the callback has seen still holds.
 */

import type { ByteString } from '../../base/bytes.ts'
import { sha256Hex } from '../../base/checksum.ts'
import { FEATURE_VERSIONS } from '../../base/feature-versions.ts'
import { type Collection, collectionNamed } from '../../collections/catalog/collections.ts'
import { constraintsOf } from '../../collections/catalog/constraints.ts'
import type { Rows } from '../../collections/column.ts'
import { DataType, type Field, primaryKeyOf } from '../../collections/schema.ts'
import { hashesOf, type Watches } from '../../collections/shard/watches.ts'
import { crossShardError } from '../../collections/shard-rule.ts'
import {
  declaredSchema,
  hasCompositeKey,
  idFieldOf,
  isKeyField,
  type ShardValues,
  shardKeyOf,
} from '../../collections/sharding.ts'
import { internalCommand } from '../../redis/data-request.ts'
import { claimFor } from '../../server/collections/conflict-loop.ts'
import type {
  CommitRequest,
  CommitResult,
  TransactionOptions,
} from '../../server/collections/service/atomic-commit.ts'
import { authorized } from '../../server/collections/service/authorize.ts'
import {
  type Action,
  databaseOf,
  findCollection,
  type OfCollection,
} from '../../server/collections/service/call.ts'
import {
  CommitPlan,
  type Statement as Planned,
  type RowRequest,
  statementOf,
} from '../../server/collections/service/commit-plan.ts'
import { requireTransactions } from '../../server/collections/service/define-constraints.ts'
import { asRejection, Rejection } from '../../server/collections/service/mutation.ts'
import { guardOf, guardOfDraft, type ReadGuard } from '../../server/collections/service/read-guards.ts'
import { isReadableByKey, type KeyRead } from '../../server/collections/service/shard-draft.ts'
import { routeValues } from '../../server/collections/service/shard-routing.ts'
import { hashesOfField, rowsOfKeys } from '../../server/collections/service/staged-rows.ts'
import type { Id, QueryOptions, Row, RowKey } from '../api.ts'
import { checkOptions, invalidArgument, isPlainObject, STATEMENTS_MAX } from '../arguments.ts'
import type { ErrorFields } from '../holdfast-error.ts'
import { type ResultRows, unpackRows } from '../packed-rows.ts'
import { areKeys, type Layout, STAGED_ROWS_MAX } from '../staged-writes.ts'
import { withEncoding } from '../wire/value-codec.ts'
import { type Check, parseKeyChanges } from './atomic-operations.ts'
import type { OperationContext } from './context.ts'
import { fieldsOf } from './error-fields.ts'
import { valuesOfRead } from './read-options.ts'
import { withoutDropped } from './row-encoding.ts'
import { storedIds } from './row-keys.ts'
import { rowOperations } from './row-operations.ts'
import type { ServiceClient } from './service-client.ts'
import { StagedRun } from './staged-statements.ts'
import { sizeOf } from './value-size.ts'
import { idsOf, objectsOf, type RowChange, requestOf, resultOf } from './write-operations.ts'

const READS = ['get', 'query', 'count'] as const

export type Statement =
  | RowChange
  | readonly [
      method: 'Query',
      collection: string,
      operation: (typeof READS)[number],
      args: readonly unknown[],
    ]

/** What the commit must reproduce: the digest of a statement's result, the first key that it generated, and the seed of its sample. */
export type Observed = {
  readonly digest: string
  readonly firstKey?: number
  readonly seed?: number
  readonly guard?: ReadGuard | undefined
}
/** A write that the client has answered without a preview is `'staged'`. */
export type Statements = readonly (readonly [Statement, Observed | 'staged'])[]
type Commands = readonly (readonly ByteString[])[]
type Drawn = { firstKey?: number; seed?: number }

/** `ids`: the rows that a write changes. `rows`: those of an update, whole. `skipped`: the positions that an insert ignores. */
type Written = {
  readonly key: string
  readonly ids: Id[]
  readonly rows?: Row[]
  readonly skipped: readonly number[]
  /** The hashes of each field that a watch can name. */
  readonly hashes: readonly (readonly [field: number, hashes: readonly (number | null)[]])[]
}

export type Preview = {
  readonly collection: number
  /** The shard key values that the statement can reach. The client and the node each check that a transaction has only one. */
  readonly shardValues?: ShardValues
  readonly observed: Observed
  readonly result?: unknown
  /** An error that depends on the stored rows. */
  readonly error?: ErrorFields
  readonly written?: Written | undefined
  /** Of a partial preview, for each shard. The result is valid unless an omitted change matches them. */
  readonly watches?: readonly Watches[]
  /** Set after a write, unless the client's `layoutVersion` is current. */
  readonly layout?: Layout
}

export type TransactionOperations = {
  /** `rows` and `deleted` are the transaction's earlier changes to the collection, or some of them if it `isPartial`. */
  preview(
    statement: Statement,
    rows: readonly Row[],
    deleted: readonly Id[],
    isPartial?: boolean,
    layoutVersion?: number,
  ): Promise<Preview>
  transact(
    checks: readonly Check[],
    commands: Commands,
    statements: Statements,
    options: TransactionOptions,
  ): Promise<CommitResult>
  /** Commits transactions in turn in one log entry, except the `staleMembers`. If the result `isStale`, none was committed. */
  transactGroup(
    members: readonly (readonly [Commands, Statements, isAborted?: boolean])[],
  ): Promise<CommitResult>
}

export function transactionOperations(context: OperationContext): TransactionOperations {
  const caller = context.collections
  return {
    preview: (...args) => preview(caller, ...args),
    async transact(checks, commands, statements, transaction) {
      checkStatements(statements)
      checkOptions('a transaction', transaction, ['isAborted', 'priority'])
      const { priority } = transaction
      if (
        priority !== undefined &&
        !(isCount(priority?.owner) && isCount(priority.attemptMs) && isCount(priority.ticket ?? 0))
      )
        throw invalidArgument('the priority of a transaction has an owner and a duration')
      const keys = parseKeyChanges(context, checks, commands)
      if ('kind' in keys) return keys
      // A reservation needs the watches of the current results.
      const rows = requestsOf(caller, statements, { usesGuards: priority === undefined })
      const commit = { rows, hasFilter: true, tag: context.requestId, transaction, ...keys }
      return withKeyReservations(context, commit, () => caller.commit(commit, sizeOf([commands, statements])))
    },
    transactGroup: (members) => transactGroup(context, caller, members),
  }
}

async function transactGroup(
  context: OperationContext,
  caller: ServiceClient,
  given: Parameters<TransactionOperations['transactGroup']>[0],
): Promise<CommitResult> {
  if (
    !Array.isArray(given as unknown) ||
    !given.every((one): boolean => Array.isArray(one?.[1]) && one[1].length > 0)
  )
    throw invalidArgument('a group is an array of transactions with their commands and statements')
  checkStatements(given.flatMap(([, statements]) => statements))
  const byMember: CommitRequest['commands'][] = []
  for (const [commands, , isAborted] of given) {
    const keys = parseKeyChanges(context, [], isAborted === true ? [] : commands)
    if ('kind' in keys) return keys
    byMember.push(keys.commands)
  }
  const commands = byMember.flat()
  const members = { commands: byMember, meetsReservation: context.keyReservations.wait(commands) !== null }
  const rows = given.flatMap(([, statements, isAborted], at) =>
    requestsOf(caller, statements, { member: { at, isAborted: isAborted === true }, usesGuards: true }),
  )
  const listMembers: CommitRequest['listMembers'] = () =>
    given.map(([, statements], at) => ({
      commands: byMember[at] ?? [],
      names: statements.map(([[, name]]) => name),
    }))
  return caller.commit(
    {
      checks: [],
      commands,
      rows,
      members,
      listMembers,
      hasFilter: true,
      tag: context.requestId,
      transaction: {},
    },
    sizeOf(given),
  )
}

function checkStatements(statements: Statements): void {
  if (
    !Array.isArray(statements) ||
    statements.length > STATEMENTS_MAX ||
    !statements.every((one): boolean => Array.isArray(one))
  )
    throw invalidArgument(`a transaction has an array of at most ${STATEMENTS_MAX} statements`)
}

function requestsOf(
  caller: ServiceClient,
  statements: Statements,
  { member, usesGuards }: { readonly member?: RowRequest['member']; readonly usesGuards: boolean },
): RowRequest[] {
  const parts: (RowRequest | StagedRun)[] = []
  for (const [statement, observed] of statements) {
    const last = parts.at(-1)
    if (observed !== 'staged') {
      const request = statementRequest(caller, statement, { ...observed })
      parts.push({
        isExpected: (collection, outcome) => digestOf(collection, outcome) === observed?.digest,
        guard: usesGuards && request.read ? observed?.guard : undefined,
        member,
        ...request,
      })
    } else if (!(last instanceof StagedRun && last.add(statement as RowChange)))
      parts.push(new StagedRun(statement as RowChange))
  }
  return parts.map((part) => (part instanceof StagedRun ? part.toRequest(caller, member) : part))
}

/** Waits for the reservations of other transactions. After a conflict, one with a priority reserves the keys that it has read. */
async function withKeyReservations(
  { keys, keyReservations }: OperationContext,
  { checks, commands, transaction }: CommitRequest,
  commit: () => Promise<CommitResult>,
): Promise<CommitResult> {
  const priority = transaction?.priority
  await keyReservations.wait(commands, priority?.owner, priority?.ticket)
  if (priority === undefined) return commit()
  let reserved: typeof checks = []
  try {
    const result = await commit()
    // A user who may only read a key must not delay its writers.
    if (result.isStale || result.kind === 'checksFailed')
      reserved = checks.filter(({ key }) => keys.refusalOf(internalCommand(['set', key, ''])) === null)
    return result
  } finally {
    await keyReservations.reserve(priority.owner, reserved, claimFor(priority.attemptMs), priority.ticket)
  }
}

function preview(
  caller: ServiceClient,
  ...[statement, rows, deleted, isPartial, layoutVersion]: Parameters<TransactionOperations['preview']>
): Promise<Preview> {
  const drawn: Drawn = {}
  const request = statementRequest(caller, statement, drawn)
  const name = request.collection_name
  if (![rows, deleted].every(Array.isArray)) throw invalidArgument('the earlier changes must be arrays')
  if (rows.length + deleted.length === 0 && !isPartial && statement[0] === 'Query' && request.keyRead) {
    const [, , , args] = statement
    return previewGet(caller, request, args)
  }
  const action: Action<OfCollection, Preview> = async (call, target) => {
    requireTransactions(call, 'a transaction')
    const catalog = await call.catalog.read()
    const collection = findCollection(catalog, call, target)
    const isUpgraded = call.clusterVersion() >= FEATURE_VERSIONS.stagedWrites
    const isGuarded = isUpgraded && request.read !== undefined
    const key = idFieldOf(collection.schema)
    const plan = new CommitPlan(isPartial === true || isGuarded)
    let written: Written | undefined
    const output: RowRequest['output'] = (_, changed, effects) => {
      const keepsFields =
        statement[0] === 'Update' || (statement[0] === 'Upsert' && effects[0]?.rows !== undefined)
      const whole = keepsFields &&
        changed.rows !== null && { rows: objectsOf(collection, changed.rows, true) }
      written = {
        key: key.name,
        ids: idsOf(collection, changed.rows),
        skipped: changed.skipped ?? [],
        hashes: watchableHashes(collection, changed.rows),
        ...whole,
      }
      if (statement[0] === 'Insert' && key.isAutoId && effects[0] !== undefined)
        drawn.firstKey = effects[0].result
      return request.output?.(collection, changed, effects)
    }
    const planned = statementOf(call, collection, { ...request, output })
    const sharding = checkedValues(collection, planned.shardValues)
    for (const change of earlierChanges(planned, rows, deleted))
      await plan.run(statementOf(call, collection, requestOf(caller, change, { kind: 'commit' })))
    const outcome = await plan.run(planned).catch(asRejection)
    const guard = isGuarded ? guardOfDraft(plan.drafts, catalog.version) : undefined
    const needsLayout = isUpgraded && !isGuarded && (layoutVersion ?? catalog.version) !== catalog.version
    return {
      collection: collection.id,
      observed: { digest: digestOf(collection, outcome), guard, ...drawn },
      ...sharding,
      ...(needsLayout &&
        isReadableByKey(collection) && {
          layout: { catalogVersion: catalog.version, schema: declaredSchema(collection.schema) },
        }),
      ...(isPartial && { watches: plan.drafts.map(({ watches }) => watches) }),
      ...(outcome instanceof Rejection ? { error: fieldsOf(outcome) } : { result: outcome, written }),
    }
  }
  return caller.run(request.method, name, request.revealsRows ? authorized('Query', action) : action, [
    statement,
    rows,
    deleted,
  ])
}

function checkedValues(
  collection: Collection,
  shardValues: ShardValues,
): Pick<Preview, 'shardValues'> | null {
  if (shardKeyOf(collection.schema) === null) return null
  const error = crossShardError([{ collection, shardValues }], { byBucket: true })
  if (error !== null) throw error
  return { shardValues }
}

/** The client lists deleted rows by ID. In a sharded table, they have the value of the statement. */
function earlierChanges(
  { collection: { schema, name }, shardValues }: Planned,
  rows: readonly Row[],
  deleted: readonly Id[],
): RowChange[] {
  const changes: RowChange[] = rows.length > 0 ? [['Upsert', name, withoutDropped(schema, rows)]] : []
  if (deleted.length === 0) return changes
  if (!hasCompositeKey(schema)) return [...changes, ['Delete', name, deleted]]
  const { name: field, type } = shardKeyOf(schema) as Field
  const keys = (shardValues ?? [])
    .slice(0, 1)
    .flatMap((value) =>
      deleted.map((id) => ({ id, [field]: type === DataType.int64 ? BigInt(value) : value })),
    )
  return [...changes, ['Delete', name, keys]]
}

/** Most previews are lookups by key that see no earlier write. They need no draft, and take the path of a plain read. */
function previewGet(
  caller: ServiceClient,
  request: RowRequest,
  [keys]: readonly unknown[],
): Promise<Preview> {
  const { method, collection_name: name } = request
  const action: Action<Collection, Preview> = async (call, collection) => {
    requireTransactions(call, 'a transaction')
    const { id, schema } = collection
    const { known } = call.catalog
    const { shards, shardValues } = routeValues(collection, valuesOfRead(schema, 'get', [keys]))
    const sharding = checkedValues(collection, shardValues)
    const ids = storedIds(schema, keys as RowKey[])
    const sequence = await call.earlySequences.of(id, shards[0] ?? 0)
    const result = await request.read?.(call, collection)
    const fields = [primaryKeyOf(schema).id]
    const isGuarded =
      call.clusterVersion() >= FEATURE_VERSIONS.stagedWrites &&
      collectionNamed(known, databaseOf(call, request), name) === collection &&
      Array.isArray(ids) &&
      areKeys(schema, ids)
    const guard = isGuarded
      ? guardOf(collection, [
          known.version,
          sequence,
          [{ fields, hashes: hashesOf(rowsOfKeys(schema, ids), fields) }],
        ])
      : undefined
    return { collection: id, observed: { digest: digestOf(collection, result), guard }, result, ...sharding }
  }
  return caller.read(method, name, action, keys)
}

/** A query stores the seed of its sample in `drawn`, unless that has one. */
function statementRequest(caller: ServiceClient, statement: Statement, drawn: Drawn): RowRequest {
  const { firstKey, seed } = drawn
  if (![firstKey, seed].every((value) => value === undefined || isCount(value)))
    throw invalidArgument('a generated key or a seed is a positive integer')
  if (statement?.[0] !== 'Query')
    return {
      output: (collection, changed) => resultOf(statement, collection, changed),
      ...requestOf(caller, statement, { kind: 'transaction', firstKey }),
    }
  const [method, name, operation, args] = statement
  if (!READS.includes(operation) || !Array.isArray(args))
    throw invalidArgument(`a transaction reads with ${READS.join(', ')}`)
  const read: Action<Collection, unknown> = async (call, collection) => {
    const random = { next: () => call.random.next(), u32: () => (drawn.seed ??= call.random.u32()) }
    const operations = rowOperations({
      read: (_method, _name, action) => action({ ...call, random }, collection),
    })
    // Only packed rows can carry former names. `get` takes the flag as its third argument, and `query` as its second.
    const mayPack = args[2] === true && collection.schema.fields.some(({ formerNames }) => formerNames)
    return operations[operation](name, args[0], args[1], mayPack)
  }
  const keyRead = operation === 'get' ? (collection: Collection) => keyReadOf(collection, args) : undefined
  const shardValues = ({ schema }: Collection): ShardValues => valuesOfRead(schema, operation, args)
  return { method, read, keyRead, shardValues, ...caller.targetOf(method, name) }
}

/** It only selects what is prefetched, so it may miss keys and fields. */
function keyReadOf({ schema }: Collection, [keys, options]: readonly unknown[]): KeyRead | null {
  const ids = storedIds(schema, keys as RowKey[])
  const names: unknown = (options as QueryOptions | undefined)?.fields
  if (!Array.isArray(ids) || ids.length > STAGED_ROWS_MAX || !areKeys(schema, ids)) return null
  const fields = schema.fields.filter(
    (field) => !field.bm25 && (!Array.isArray(names) || names.includes(field.name) || isKeyField(field)),
  )
  return { keys: ids, fields: fields.map(({ id }) => id) }
}

function watchableHashes(collection: Collection, rows: Rows | null): Written['hashes'] {
  if (rows === null) return []
  const unique = constraintsOf(collection).unique.flatMap(({ fields }) => fields)
  return collection.schema.fields
    .filter(({ id, type }) => type === DataType.int64 || type === DataType.varChar || unique.includes(id))
    .map((field) => [field.id, hashesOfField(rows, field)])
}

function digestOf({ id, schema }: Collection, outcome: unknown): string {
  // After a rename, lookups by key are packed too, and the rows of a draft are not encoded byte for byte as the view's are.
  const isUnpacked = isPlainObject(outcome) && schema.fields.some(({ formerNames }) => formerNames)
  const result = isUnpacked ? unpackRows(outcome as ResultRows) : outcome
  return withEncoding([id, result instanceof Rejection ? result.message : result], (bytes, length) =>
    sha256Hex(bytes.subarray(0, length)),
  )
}

function isCount(value: unknown): boolean {
  return Number.isSafeInteger(value) && (value as number) >= 0
}
