/**
 * A transaction's callback needs the result of each statement before anything is written. A preview runs one statement on
 * the stored rows and the transaction's earlier writes, and stores nothing (preview-plan.ts).
 *
 * The preview of a read runs like any other read. That of a write is planned on the gateway, which alone can generate
 * keys. It also returns the written rows, which the client sends with its later previews.
 */

import { type Action, newestVersion } from '../../server/tables/call/call.ts'
import { authorizeRelated } from '../../server/tables/call/related-tables.ts'
import { type PlannedStatement, statementOf } from '../../server/tables/commits/resolve-statements.ts'
import { refusalError } from '../../server/tables/reads/read-rows.ts'
import type { StatementResult } from '../../server/tables/statements/row-plan.ts'
import { shardsOfPlan } from '../../server/tables/statements/row-plan.ts'
import { runStatements, ShardAttempts } from '../../server/tables/statements/run-statements.ts'
import { SCHEMA_CHANGED } from '../../server/views/view-messages.ts'
import { changedByDelete, referrersOf } from '../../state/tables/catalog/references.ts'
import type { Table } from '../../state/tables/catalog/tables.ts'
import { DataType } from '../../state/tables/columns/schema.ts'
import { declaredSchema, idFieldOf, shardKeyOf } from '../../state/tables/columns/sharding.ts'
import type { Conclusion } from '../../state/tables/executor/program.ts'
import { versionsOf } from '../../state/tables/executor/row-version.ts'
import { tableLayoutOf } from '../../state/tables/executor/table.ts'
import { watchedFields } from '../../state/tables/executor/unique-values.ts'
import { cellsIn, hashOfCell, type Key } from '../../state/tables/values/cells.ts'
import { type RowBlock, valuesIn } from '../../state/tables/values/row-block.ts'
import type { Layout } from '../staged-writes.ts'
import type { Id, Row } from '../value-types.ts'
import { partsOf } from '../write-arguments.ts'
import {
  type EarlierWrites,
  earlierWritesOf,
  type OwnWrites,
  type PreviewReply,
  planPreview,
} from './preview-plan.ts'
import { actionsOf, type DeleteAction } from './previewed-actions.ts'
import { type ReadStatement, readArgumentsOf } from './reads/read-statement.ts'
import { runRead } from './reads/run-read.ts'
import { targetsOf } from './relations/related-targets.ts'
import { runRelatedRead } from './relations/run-related-read.ts'
import { keepingJsonNulls } from './row-encoding.ts'
import type { ReadClient } from './service-client.ts'
import type { Statement } from './transaction-statements.ts'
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

export type Preview = PreviewReply & {
  written?: Written | undefined
  /** Set after a write, unless the client's `layoutVersion` is current. */
  layout?: Layout
  /** Set after a delete whose references change rows of these tables. The preview has not applied those changes. */
  cascades?: readonly number[]
  /** With `cascades`: the changes of the direct children, unless the client must have them replayed. */
  actions?: readonly DeleteAction[] | undefined
}

export type PreviewOperations = {
  /**
   * `rows` and `deleted` are the transaction's earlier changes to the table, or some of them if it `isPartial`. An update that
   * `omitsRows`, or such an insert, reports only the IDs that it writes. `others` has the earlier changes to the other tables of
   * a statement with relations.
   */
  preview(
    statement: Statement,
    rows: readonly Row[],
    deleted: readonly Id[],
    isPartial?: boolean,
    layoutVersion?: number,
    omitsRows?: boolean,
    others?: readonly OwnWrites[],
  ): Promise<Preview>
}

type WritePreview = {
  readonly change: RowChange
  readonly earlier: EarlierWrites
  readonly layoutVersion: number | undefined
  readonly omitsRows: boolean
}

export function previewOperations(caller: ReadClient): PreviewOperations {
  return {
    preview(statement, rows, deleted, isPartial, layoutVersion, omitsRows, others) {
      const earlier = earlierWritesOf(rows, deleted, isPartial, others)
      if (statement?.[0] === 'Query') return previewRead(caller, statement, earlier)
      const mayOmitRows = statement?.[0] === 'Update' || statement?.[0] === 'Insert'
      return previewWrite(caller, {
        change: statement,
        earlier,
        layoutVersion,
        omitsRows: omitsRows === true && mayOmitRows,
      })
    },
  }
}

function previewRead(caller: ReadClient, statement: ReadStatement, earlier: EarlierWrites): Promise<Preview> {
  const { 1: name } = statement
  const { forwardsReads: acceptsEncoded } = caller
  const args = readArgumentsOf(statement)
  const related = args[0] === 'related' ? args[1] : null
  const targets = args[0] === 'related' ? [caller.targetOf('Query', name), ...targetsOf(caller, related)] : []
  const read: Action<Table, unknown> = (call, resolved) =>
    related === null
      ? runRead(call, newestVersion(call, resolved), [...args, earlier], acceptsEncoded)
      : runRelatedRead(call, newestVersion(call, resolved), targets, related, { acceptsEncoded, earlier })
  return caller.read('Query', name, read, [args, earlier], related?.ids ?? args[1]) as Promise<Preview>
}

function previewWrite(caller: ReadClient, given: WritePreview): Promise<Preview> {
  const { change, omitsRows } = given
  const request = requestOf(caller, change, { kind: 'preview', omitsRows })
  const run: Action<Table, Preview> = async (call, table) => {
    if (request.related !== undefined) await authorizeRelated(call, request.related)
    const planned = statementOf(call, newestVersion(call, table), request)
    for (;;) {
      const result = await attemptWrite(planned, given)
      if (result !== null) return result
    }
  }
  return caller.read(request.method, request.name, run, given, change[2], request.revealsRows)
}

/** Returns null if a generated key is already in use. The next attempt generates another. */
async function attemptWrite(
  planned: PlannedStatement,
  { change, earlier, layoutVersion, omitsRows }: WritePreview,
): Promise<Preview | null> {
  const { call, table: definition, plan } = planned
  const { version: catalogVersion } = call.catalog.known
  const preview = planPreview(call, planned, earlier)
  const attempts = new ShardAttempts()
  if (plan.related !== undefined)
    for (const { table, number } of shardsOfPlan(definition, plan)) attempts.on(call, table, number)
  const own = attempts.operationsOf(call, definition, plan)
  const operations = Array.isArray(own) ? own : await own
  attempts.addRelated(operations)
  const program = preview.programOf(operations)
  if (
    attempts.all.some(
      ({ layout }) => layout.id === definition.id && layout.schema.revision !== definition.schema.revision,
    )
  )
    throw refusalError(SCHEMA_CHANGED)
  const execution = await runStatements(attempts.all, program)
  const { conclusion } = execution
  if (conclusion.kind === 'keyTaken') return null
  const { reply, summary }: { reply: Preview; summary?: StatementResult } = preview.conclude(execution)
  const needsLayout = (layoutVersion ?? catalogVersion) !== catalogVersion
  if (needsLayout && isReadableByKey(definition))
    reply.layout = {
      catalogVersion,
      schema: declaredSchema(definition.schema),
      hasChildren: referrersOf(definition).length > 0,
      hasPartialUnique: tableLayoutOf(definition).unique.some(({ where }) => where !== undefined),
    }
  if (summary !== undefined) reply.written = writtenBy(change, definition, summary, omitsRows)
  addWriteFacts(reply, change, planned, conclusion)
  if (reply.cascades !== undefined)
    reply.actions = summary?.rows ? actionsOf(call, definition, summary.rows) : []
  return reply
}

/** Adds the first key that a write has generated, and the tables that its references change. */
export function addWriteFacts(
  reply: Preview,
  change: RowChange,
  { call, table }: PlannedStatement,
  conclusion: Conclusion,
): void {
  const effect = conclusion.kind === 'done' ? conclusion.effects.at(-1)?.[0] : undefined
  const mayInsert =
    change[0] === 'Insert' || (change[0] === 'Upsert' && partsOf(change).options.by !== undefined)
  if (mayInsert && idFieldOf(table.schema).isAutoId && effect !== undefined)
    reply.observed.firstKey = effect.result
  const cascades = change[0] === 'Delete' ? changedByDelete(call.catalog.known, table) : []
  if (cascades.length > 0) reply.cascades = cascades
}

function writtenBy(
  change: RowChange,
  table: Table,
  { rows, skipped = [] }: StatementResult,
  omitsRows: boolean,
): Written {
  const { method, rows: given, options } = partsOf(change)
  const written = {
    key: idFieldOf(table.schema).name,
    ids: idsOf(table, rows),
    skipped,
    hashes: rows === null || omitsRows ? [] : watchableHashes(table, rows),
  }
  const keepsFields = method === 'Update' || (options.strictFields ?? options.by) !== undefined
  // A later preview would take a given null in a required JSON field for a stored value, although it has selected the default.
  const hasReplacedNulls =
    method !== 'Delete' && !keepsFields && keepingJsonNulls(table.schema, given as Row[]) !== given
  return ((keepsFields && !omitsRows) || hasReplacedNulls) && rows !== null
    ? { rows: objectsOf(table, rows, true), ...written }
    : written
}

function watchableHashes(definition: Table, rows: RowBlock): Written['hashes'] {
  const table = tableLayoutOf(definition)
  const { schema, unique } = table
  const hashes = schema.fields
    .filter(
      ({ id, type }) =>
        type === DataType.int64 ||
        type === DataType.varChar ||
        unique.some(({ fields }) => fields.includes(id)),
    )
    .map((field): Written['hashes'][number] => [
      field.id,
      cellsIn(field, valuesIn(rows, field)).map((cell) =>
        cell === null ? null : hashOfCell(field, cell as Key),
      ),
    ])
  const folded = new Set(unique.flatMap(watchedFields).filter((watched) => watched < 0))
  for (const watched of folded)
    hashes.push([watched, versionsOf(rows).map((row) => row.hash(table, [watched]))])
  return hashes
}

/** Whether a lookup in one view finds exactly the visible rows with given keys, and no row has a partition to keep. */
function isReadableByKey({ schema, shardCount, partitions, loaded, hasDroppedPartitions }: Table): boolean {
  return (
    (shardCount === 1 || shardKeyOf(schema) !== null) &&
    partitions.length === 1 &&
    loaded?.length === 1 &&
    hasDroppedPartitions !== true
  )
}
