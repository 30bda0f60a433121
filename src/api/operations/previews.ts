/** Runs one statement of a transaction without writing (docs/internals/design/collections/transactions.md#previews). */

import { FEATURE_VERSIONS } from '../../base/feature-versions.ts'
import { type Collection, collectionNamed } from '../../collections/catalog/collections.ts'
import { digestOf } from '../../collections/executor/digest.ts'
import { hasExpectedResult } from '../../collections/executor/execute.ts'
import type { Effect, ProgramStatement } from '../../collections/executor/program.ts'
import { Rejection } from '../../collections/executor/rejection.ts'
import { tableOf } from '../../collections/executor/table.ts'
import { DataType, type Field } from '../../collections/schema.ts'
import { crossShardError } from '../../collections/shard-rule.ts'
import {
  declaredSchema,
  hasCompositeKey,
  idFieldOf,
  type ShardValues,
  shardKeyOf,
} from '../../collections/sharding.ts'
import { cellsIn, hashOfCell, type Key } from '../../collections/values/cells.ts'
import { type RowBlock, valuesIn } from '../../collections/values/row-block.ts'
import { comparedIn } from '../../server/collections/commits/commit-plan.ts'
import { guardOf } from '../../server/collections/commits/read-guards.ts'
import { type PlannedStatement, statementOf } from '../../server/collections/commits/resolve-statements.ts'
import {
  type Action,
  type Call,
  databaseOf,
  newestVersion,
  type OfCollection,
} from '../../server/collections/service/call.ts'
import { requireTransactions } from '../../server/collections/service/define-constraints.ts'
import { refusalError } from '../../server/collections/service/read-rows.ts'
import type { StatementResult } from '../../server/collections/statements/row-plan.ts'
import {
  programOf,
  runStatements,
  ShardAttempts,
} from '../../server/collections/statements/run-statements.ts'
import type { ShardAttempt } from '../../server/collections/statements/shard-attempt.ts'
import { SCHEMA_CHANGED } from '../../server/collections/view-messages.ts'
import { invalidArgument } from '../arguments.ts'
import type { ErrorFields } from '../holdfast-error.ts'
import type { Layout } from '../staged-writes.ts'
import type { Id, Row } from '../value-types.ts'
import { partsOf } from '../write-arguments.ts'
import { fieldsOf } from './error-fields.ts'
import { forwardRead } from './reads/forward-read.ts'
import type { ReadPreview } from './reads/plan-forwarded.ts'
import { withoutDropped } from './row-encoding.ts'
import type { ReadClient } from './service-client.ts'
import {
  type Drawn,
  type Observed,
  readArgumentsOf,
  type Statement,
  statementRequest,
} from './transaction-statements.ts'
import { version7Digest } from './version-7-digests.ts'
import { idsOf, objectsOf, type RowChange, requestOf } from './write-operations.ts'

/** `ids`: the rows that a write changes. `rows`: those of an update, whole. `skipped`: the positions that an insert ignores. */
type Written = {
  readonly key: string
  readonly ids: Id[]
  readonly rows?: Row[]
  readonly skipped: readonly number[]
  /** The hashes of each field that a watch can name. */
  readonly hashes: readonly (readonly [field: number, hashes: readonly (number | null)[]])[]
}

export type Preview = ReadPreview & {
  readonly observed: Observed
  /** An error that depends on the stored rows. */
  readonly error?: ErrorFields
  readonly written?: Written | undefined
  /** Set after a write, unless the client's `layoutVersion` is current. */
  readonly layout?: Layout
}

export type PreviewOperations = {
  /**
   * `rows` and `deleted` are the transaction's earlier changes to the collection, or some of them if it `isPartial`. An update that
   * `omitsRows`, or such an insert, reports only the IDs that it writes.
   */
  preview(
    statement: Statement,
    rows: readonly Row[],
    deleted: readonly Id[],
    isPartial?: boolean,
    layoutVersion?: number,
    omitsRows?: boolean,
  ): Promise<Preview>
}

type PreviewRequest = {
  readonly statement: Statement

  readonly rows: readonly Row[]
  readonly deleted: readonly Id[]
  readonly isPartial: boolean
  readonly layoutVersion: number | undefined
  readonly omitsRows: boolean
}

export function previewOperations(caller: ReadClient): PreviewOperations {
  return {
    preview: (statement, rows, deleted, isPartial, layoutVersion, omitsRows) =>
      preview(caller, {
        statement,
        rows,
        deleted,
        isPartial: isPartial === true,
        layoutVersion,
        omitsRows: omitsRows === true && (statement?.[0] === 'Update' || statement?.[0] === 'Insert'),
      }),
  }
}

function preview(caller: ReadClient, given: PreviewRequest): Promise<Preview> {
  const { statement, rows, deleted, omitsRows } = given
  const drawn: Drawn = {}
  const request = statementRequest(caller, statement, drawn, { kind: 'preview', omitsRows })
  if (!Array.isArray(rows) || !Array.isArray(deleted))
    throw invalidArgument('the earlier changes must be arrays')
  const planHere: Action<Collection, Preview> = async (call, collection) => {
    requireTransactions(call, 'a transaction')
    const planned = statementOf(call, newestVersion(call, collection), request)
    const earlier = earlierChanges(planned, rows, deleted).map((change) =>
      statementOf(call, planned.collection, requestOf(caller, change, { kind: 'commit' })),
    )
    for (;;) {
      const result = await runPreview(planned, earlier, given, drawn)
      if (result !== null) return result
    }
  }
  const read: typeof planHere = (call, collection) => {
    // Only the gateway plans writes, which include the transaction's earlier changes.
    const isPlainRead = statement[0] === 'Query' && rows.length + deleted.length === 0
    if (
      !caller.forwardsReads ||
      !isPlainRead ||
      statement[2] === 'aggregate' ||
      !isNamedBy(call, request, collection)
    )
      return planHere(call, collection)
    const watches = given.isPartial ? 'all' : 'ifCostly'
    return forwardRead(call, collection, [...readArgumentsOf(statement[2], statement[3]), watches], planHere)
  }
  const selection = statement[0] === 'Query' ? statement[3][0] : statement[2]
  return caller.read(request.method, request.collection_name, read, given, selection, request.revealsRows)
}

/** Null if a generated key was taken. */
async function runPreview(
  planned: PlannedStatement,
  earlier: readonly PlannedStatement[],
  { statement, isPartial, layoutVersion, omitsRows }: PreviewRequest,
  drawn: Drawn,
): Promise<Preview | null> {
  const { call, collection, request, plan } = planned
  const { known } = call.catalog
  const sharding = checkedValues(collection, plan.shardValues)
  const attempts = new ShardAttempts()
  const statements: ProgramStatement[] = []
  for (const one of [...earlier, planned]) {
    const operations = attempts.operationsOf(call, collection, one.plan)
    statements.push({ operations: Array.isArray(operations) ? operations : await operations })
  }
  const version = call.clusterVersion()
  const isRead = statement[0] === 'Query'
  const isOlder = version < FEATURE_VERSIONS.executor
  // The transaction's own rows may derive from stored rows that the read does not watch.
  const mayGuard =
    isRead && earlier.length === 0 && attempts.all.length === 1 && version >= FEATURE_VERSIONS.stagedWrites
  const program = programOf('read', isPartial ? 'all' : mayGuard ? 'ifCostly' : 'constraints', statements)
  // An older digest covers the bytes of a view's reply, so its statement runs on the gateway, as it will in the commit.
  const { conclusion, shards } = await runStatements(
    attempts.all,
    program,
    isOlder ? hasExpectedResult : undefined,
  )
  if (conclusion.kind === 'keyTaken') return null
  if (attempts.all.some(({ table }) => table.schema.revision !== collection.schema.revision))
    throw refusalError(SCHEMA_CHANGED)
  const outcome =
    conclusion.kind === 'done'
      ? (conclusion.effects.at(-1) as Effect[])
      : Rejection.from(conclusion.rejection)
  const compared = outcome instanceof Rejection ? undefined : comparedIn(planned, collection)
  const observed: Mutable<Observed> = {
    digest: isOlder ? version7Digest(planned, outcome) : digestOf(tableOf(collection), compared, outcome),
    ...drawn,
  }
  const reply: Mutable<Preview> = { collection: collection.id, observed, ...sharding }
  if (mayGuard && shards[0] !== undefined && isNamedBy(call, request, collection, known))
    observed.guard = guardOf(attempts.all[0] as ShardAttempt, shards[0], known.version)
  if (isPartial) reply.watches = shards.map(({ watches }) => watches)
  const needsLayout =
    (layoutVersion ?? known.version) !== known.version && version >= FEATURE_VERSIONS.stagedWrites
  if (!isRead && needsLayout && isReadableByKey(collection))
    reply.layout = { catalogVersion: known.version, schema: declaredSchema(collection.schema) }
  if (outcome instanceof Rejection) return { error: fieldsOf(outcome), ...reply }
  const result = plan.summarize(outcome)
  reply.result = request.output?.(collection, result)
  if (statement[0] !== 'Query') reply.written = writtenBy(statement, collection, result, omitsRows)
  const mayInsert =
    statement[0] === 'Insert' || (statement[0] === 'Upsert' && partsOf(statement).options.by !== undefined)
  if (mayInsert && idFieldOf(collection.schema).isAutoId && outcome[0] !== undefined)
    observed.firstKey = outcome[0].result
  return reply
}

/** A guard records the version of the catalog, so it is valid only if the statement's name has this collection there. */
function isNamedBy(
  call: Call,
  target: OfCollection,
  collection: Collection,
  catalog = call.catalog.known,
): boolean {
  return collectionNamed(catalog, databaseOf(call, target), target.collection_name) === collection
}

type Mutable<Record> = { -readonly [Name in keyof Record]: Record[Name] }

function writtenBy(
  change: RowChange,
  collection: Collection,
  { rows, skipped = [] }: StatementResult,
  omitsRows: boolean,
): Written {
  const { method, options } = partsOf(change)
  const written = {
    key: idFieldOf(collection.schema).name,
    ids: idsOf(collection, rows),
    skipped,
    hashes: rows === null || omitsRows ? [] : watchableHashes(collection, rows),
  }
  const keepsFields = method === 'Update' || (options.strictFields ?? options.by) !== undefined
  return keepsFields && rows !== null && !omitsRows
    ? { rows: objectsOf(collection, rows, true), ...written }
    : written
}

function watchableHashes(collection: Collection, rows: RowBlock): Written['hashes'] {
  const { schema, unique } = tableOf(collection)
  return schema.fields
    .filter(
      ({ id, type }) =>
        type === DataType.int64 || type === DataType.varChar || unique.some((fields) => fields.includes(id)),
    )
    .map((field) => [
      field.id,
      cellsIn(field, valuesIn(rows, field)).map((cell) =>
        cell === null ? null : hashOfCell(field, cell as Key),
      ),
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
  { collection: { schema, name }, shardValues }: PlannedStatement,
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

/** Whether a lookup in one view finds exactly the visible rows with given keys, and no row has a partition to keep. */
function isReadableByKey({
  schema,
  shardCount,
  partitions,
  loaded,
  hasDroppedPartitions,
}: Collection): boolean {
  return (
    (shardCount === 1 || shardKeyOf(schema) !== null) &&
    partitions.length === 1 &&
    loaded?.length === 1 &&
    hasDroppedPartitions !== true
  )
}
