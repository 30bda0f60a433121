/**
 * `holdfast import postgres` and `import sqlite`: copies tables from one snapshot into staging tables, adds their
 * references, and renames them when all are complete.
 *
 * Failure model: the next run drops the staging tables of a killed one and reads a new snapshot. If the renames had begun,
 * it finishes them instead. Either way, the tables never come from two snapshots.
 */

import { hash, randomUUID } from 'node:crypto'
import { HoldfastError } from '../../../api/holdfast-error.ts'
import { showText } from '../../../base/display/show-bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { MIGRATION_JOURNAL } from '../../../base/ids.ts'
import type { CommandContext } from '../../../cli-support/command-context.ts'
import { type Reporter, rowsText } from '../../../cli-support/progress-bar.ts'
import type { DeclaredReference } from '../../../state/tables/catalog/references.ts'
import { checkName } from '../../../state/tables/catalog/schema-rules.ts'
import { TABLE } from '../../../state/tables/refusals/explain.ts'
import { toBulkRows } from '../../../state/tables/values/bulk-rows.ts'
import { isUnavailable } from '../../node-connection.ts'
import { type Connect, runCommand } from '../../run-command.ts'
import { type Checkpoint, removeCheckpoint, startCheckpoint } from '../checkpoint.ts'
import { addReference } from '../references.ts'
import {
  connectTarget,
  discard,
  type ImportFlags,
  needsLoad,
  type Opened,
  open,
  type Run,
  write,
} from '../run-import.ts'
import { invalidInput, type Source } from '../source.ts'
import { createStaging, finishStaging, hasTable, isStagingName, listStaging, lostAlias } from '../staging.ts'
import { checkRows } from '../write-batches.ts'
import { isZoneName } from '../zone-names.ts'
import { showDeclarations } from './declarations.ts'
import { refuseLosses } from './losses.ts'
import { type Loss, type Note, showNotes, summarize } from './notes.ts'
import { lostKey, type PlannedReference, planReferences } from './plan-references.ts'
import { type PlanOptions, planTable, type TablePlan } from './plan-table.ts'
import { declareTables } from './prisma-rules.ts'
import { claimName, type PostgresFlags, type SqlDatabase, type SqlTable } from './sql-database.ts'
import { tableSource } from './table-source.ts'

export type DatabaseImportFlags = Omit<ImportFlags, 'table'> &
  PlanOptions &
  PostgresFlags & {
    readonly table: readonly string[]
    readonly allowLoss: readonly Loss[]
    /** The arguments of the command, for a message that repeats it. */
    readonly words: readonly string[]
  }

const TAG_DIGITS = 4

type Copy = {
  readonly openDatabase: () => Promise<SqlDatabase>
  readonly flags: DatabaseImportFlags
  readonly context: CommandContext
  readonly reporter: Reporter
  readonly connect: Connect
}
type TableRun = Run & { readonly plan: TablePlan }
type Staged = { readonly run: TableRun; readonly opened: Opened; readonly done: Checkpoint }

export function importDatabase(
  openDatabase: () => Promise<SqlDatabase>,
  flags: DatabaseImportFlags,
  context: CommandContext,
): Promise<number> {
  return runCommand('cannot import the database', context, (reporter, connect) =>
    copyDatabase({ openDatabase, flags, context, reporter, connect }),
  )
}

/** Returns the declarations. */
async function copyDatabase({ openDatabase, flags, context, reporter, connect }: Copy): Promise<string> {
  const database = await openDatabase()
  try {
    const plans = await planTables(database, flags, reporter)
    const related = await planReferences(database, plans)
    for (const { text } of related.notes) reporter.warn(showText(text))
    const declared = declareTables(database, plans, related.links)
    const notes = [...declared.notes, ...databaseNotes(database, flags)]
    for (const { text } of notes) reporter.warn(showText(text))
    const differences = [...related.notes, ...notes, ...plans.flatMap((plan) => notesOf(plan, database))]
    // A dry run checks the rows first, so that it reports all that it can.
    if (flags.dryRun !== true) refuseLosses(differences, flags)
    const [call, snapshot] = [await connectTarget(connect, flags, context), randomUUID()]
    const tables = plans.map((plan) => ({
      plan,
      context,
      source: tableSource(database, plan, snapshot),
      flags: { ...flags, table: plan.tableName },
      reporter: {
        warn: (message: string) => reporter.warn(`${plan.tableName}: ${message}`),
        progress: (label: string, share: number) => reporter.progress(`${plan.tableName}: ${label}`, share),
      },
    }))
    const runs = call === null ? [] : tables.map((table) => ({ ...table, call }))
    const interrupted = await findInterrupted(runs)
    const kept = new Set(related.references)
    const link = async (staged: readonly Staged[]): Promise<void> => {
      for (const [reference, note] of await addReferences(staged, related.references)) {
        reporter.warn(showText(note.text))
        differences.push(note)
        kept.delete(reference)
      }
      refuseLosses(differences, flags)
    }
    if (flags.dryRun === true)
      for (const table of tables) await checkTable(table.plan, table.source, table.reporter)
    else if (interrupted === null) await publish(await stage(runs, database, related.references, link))
    else await link(interrupted).then(() => publish(interrupted))
    const summary = summarize(differences)
    if (summary !== null) reporter.warn(summary)
    if (flags.dryRun === true) refuseLosses(differences, flags)
    return showDeclarations(declared.plans, byChild(kept), declared.relations) + declared.helpers
  } finally {
    await database.close()
  }
}

function byChild(references: Iterable<PlannedReference>): Map<string, DeclaredReference[]> {
  const groups = Map.groupBy(references, ({ link }) => link.child.tableName)
  return new Map(Array.from(groups, ([child, own]) => [child, own.map(({ declared }) => declared)]))
}

/** Gives each note of a table its subject, and offers the server's zone for timestamps that have none. */
function notesOf({ notes, table }: TablePlan, { localZone = '' }: SqlDatabase): Note[] {
  // The user must replace the placeholder, because PostgreSQL also accepts abbreviations and offsets.
  const zoneOption = `--time-zone ${isZoneName(localZone) ? localZone : 'AREA/CITY'}`
  return notes.map((note) => ({
    ...note,
    subject: note.subject ?? table.name,
    ...(note.effect === 'zone' && { remedy: zoneOption }),
  }))
}

function databaseNotes({ notes, collation }: SqlDatabase, { table }: DatabaseImportFlags): readonly Note[] {
  const objects = table.length === 0 ? notes : []
  if (collation === undefined) return objects
  const subject = `the default collation ${collation}`
  return [...objects, { text: `not copied: ${subject}`, effect: 'collation', subject }]
}

async function selectTables(database: SqlDatabase, flags: DatabaseImportFlags): Promise<SqlTable[]> {
  const { rename, ignore, type, schema = [] } = flags
  const chosen = flags.table.map((name) =>
    database.tables.includes(name) ? name : name.replace(/^public\./, ''),
  )
  const tables: SqlTable[] = []
  for (const name of database.tables)
    if (
      (chosen.length === 0 ? !database.internalTables?.includes(name) : chosen.includes(name)) &&
      !ignore.includes(name)
    )
      tables.push(await database.describe(name))
  const columns = tables.flatMap((table) => table.columns.map(({ name }) => `${table.name}.${name}`))
  const children = tables.flatMap((table) => table.children ?? []).map(({ name }) => name)
  const wildcards = tables.flatMap((table) => table.columns.map(({ name }) => `*.${name}`))
  const isKnown = (name: string): boolean =>
    columns.includes(name) ||
    children.includes(name) ||
    database.internalTables?.some((table) => name.startsWith(`${table}.`)) === true
  const unknown = [...chosen, ...[...ignore, ...rename.keys()].filter((name) => !isKnown(name))].find(
    (name) => !database.tables.includes(name),
  )
  if (unknown !== undefined || tables.length === 0)
    throw storageError('invalidConfiguration', {
      message:
        unknown === undefined ? 'there is no table to import' : `there is no table or column '${unknown}'`,
      hint: `The tables are: ${showText(database.tables.join(', ')) || 'none'}.`,
    })
  const untyped = [...type.keys()].find((name) => !columns.includes(name) && !wildcards.includes(name))
  if (untyped !== undefined)
    throw invalidInput(
      `--type: there is no column '${untyped}'`,
      'Write TABLE.COLUMN or *.COLUMN, with the names of the source.',
    )
  if (chosen.length + schema.length > 0)
    for (const table of tables)
      await requireChildren(database, table, [...tables.map(({ name }) => name), ...ignore])
  return tables
}

/** SELECT shows the rows of a table's children too, so a copy without them would silently lack rows. */
async function requireChildren(
  database: SqlDatabase,
  { name, children = [] }: SqlTable,
  named: readonly string[],
): Promise<void> {
  const omitted: string[] = []
  for (const child of children.filter((one) => !named.includes(one.name))) {
    const [hasRows] = await database.aggregate(`SELECT EXISTS (SELECT FROM ${child.from})`)
    if (hasRows === 1) omitted.push(child.name)
  }
  if (omitted.length > 0)
    throw invalidInput(
      showText(`${name} has rows in the tables that inherit from it: ${omitted.join(', ')}`),
      'Copy each of them too, with --table or --schema, or omit its rows with --ignore TABLE.',
    )
}

async function planTables(
  database: SqlDatabase,
  flags: DatabaseImportFlags,
  reporter: Reporter,
): Promise<TablePlan[]> {
  const { rename } = flags
  const tables = await selectTables(database, flags)
  const taken = new Set([...database.tables, ...rename.values()])
  const plans: TablePlan[] = []
  const notes = new Map<string, readonly Note[]>()
  for (const [at, table] of tables.entries()) {
    const { name, exported } = table
    const ascii = name
      .normalize('NFKD')
      .replace(/\p{M}/gu, '')
      .replace(/\W+/g, '_')
      .replace(/^(?=\d)/, '_')
      .replace(/^_?$/, 'table')
    const tableName =
      rename.get(name) ?? exported?.collection ?? (ascii === name ? name : claimName(taken, ascii))
    checkName(TABLE, tableName, 'parameterInvalid')
    if (plans.some((plan) => plan.tableName === tableName))
      throw invalidInput(`two tables would be named ${tableName}`, 'Correct --rename.')
    reporter.progress(`${tableName}: choosing the types`, at / tables.length)
    const plan = await planTable(database, table, tableName, flags)
    notes.set(name, [
      ...(tableName === name ? [] : [{ text: `becomes the table ${tableName}` }]),
      ...plan.notes,
    ])
    plans.push(plan)
  }
  for (const paragraph of showNotes(notes)) reporter.warn(paragraph)
  return plans.some(({ tableName }) => tableName === MIGRATION_JOURNAL) ? plans.map(withCreationTime) : plans
}

/** The journal identifies a table by its creation time. With a new one, an unfinished step would repeat its backfills. */
function withCreationTime(plan: TablePlan): TablePlan {
  const { definition, table } = plan
  const createdMs = table.exported?.createdMs
  if (createdMs === undefined) return plan
  return { ...plan, definition: { ...definition, history: { ...definition.history, createdMs } } }
}

/** Validates every row as a node would. */
async function checkTable(
  { definition: { schema }, rowCount }: TablePlan,
  source: Source,
  reporter: Reporter,
): Promise<void> {
  for await (const batch of source.batches(
    { schema, exists: false },
    { part: 0, offset: null, badRows: 0 },
  )) {
    checkRows(schema, toBulkRows(batch.columns, 0, batch.count), batch)
    reporter.progress('checking the rows', batch.progress)
  }
  reporter.warn(`would import ${rowsText(rowCount)}`)
}

/** The tables of a run that was killed between its renames, or null if no table exists. Throws if another one has a table's name. */
async function findInterrupted(runs: readonly TableRun[]): Promise<Staged[] | null> {
  const existing: Run[] = []
  for (const run of runs) if (await hasTable(run.call, run.flags.table)) existing.push(run)
  const [first] = existing
  if (first === undefined) return null
  const snapshot = (await open(first, first.flags.table)).checkpoint?.version
  const staged: Staged[] = []
  for (const run of runs) {
    const { table } = run.flags
    for (const name of existing.includes(run) ? [table] : await listStaging(run.call, table)) {
      const opened = await open(run, name)
      if (opened.checkpoint !== null && opened.checkpoint.version === snapshot)
        staged.push({ run, opened, done: opened.checkpoint })
    }
  }
  if (staged.length < runs.length)
    throw storageError('invalidConfiguration', {
      message: `these tables already exist: ${existing.map(({ flags }) => flags.table).join(', ')}`,
      hint: 'Skip a table with --ignore TABLE, or copy it under another name with --rename TABLE=NAME.',
    })
  first.reporter.warn('an interrupted import had copied every table; its rows are kept')
  return staged
}

/** `link` adds the references once every table has its rows and its unique constraints. If a step fails, all tables are dropped. */
async function stage(
  runs: readonly TableRun[],
  database: SqlDatabase,
  references: readonly PlannedReference[],
  link: (staged: readonly Staged[]) => Promise<void>,
): Promise<Staged[]> {
  // The tag identifies the leftovers of this source even if the earlier run saved no checkpoint.
  const tag = hash('sha256', database.identity).slice(0, TAG_DIGITS)
  const leftovers: Opened[] = []
  for (const run of runs)
    for (const name of await listStaging(run.call, run.flags.table)) {
      if (hasTag(name, tag)) leftovers.push(await open(run, name))
      else run.reporter.warn(`${name} belongs to another import; drop it if that was abandoned`)
    }
  await discardAll(leftovers, tag)
  const linked = new Set(references.flatMap(({ link: { child, parent } }) => [child, parent]))
  const [created, staged]: [Opened[], Staged[]] = [[], []]
  try {
    for (const run of runs) {
      const { tableName: table, definition, keyMax } = run.plan
      const opened = await open(run, await createStaging(run.call, table, definition, tag))
      created.push(opened)
      const done = await write(run, opened, {
        ...startCheckpoint(run.source.version, definition.indexes),
        keyMax,
      })
      staged.push({ run, opened, done })
    }
    await database.close()
    for (const { run, opened, done } of staged)
      await finishStaging(run.call, opened.table, needsLoad(run, linked.has(run.plan)), done, run.reporter)
    await link(staged)
    return staged
  } catch (error) {
    if (!isUnavailable(error)) await discardAll(created, tag)
    throw error
  }
}

function hasTag(name: string, tag: string): boolean {
  return isStagingName(name) && name.split('_').at(-1)?.startsWith(tag) === true
}

/** A table cannot be dropped while another refers to it. That one is from the same run, which may have selected other tables. */
async function discardAll(tables: readonly Opened[], tag: string): Promise<void> {
  const call = tables[0]?.call
  if (call === undefined) return
  const names = new Set(tables.map(({ table }) => table))
  for (const child of (await call('list')).filter((name) => hasTag(name, tag))) {
    const { references = [] } = (await call('readDefinition', child)).definition
    for (const reference of references)
      if (names.has(reference.table)) await call('dropReference', child, reference)
  }
  for (const opened of tables) await discard(opened)
}

/** Returns a note for each reference that the node refuses. A reference follows its tables through their renames. */
async function addReferences(
  staged: readonly Staged[],
  references: readonly PlannedReference[],
): Promise<Map<PlannedReference, Note>> {
  const current = new Map(staged.map(({ run, opened }) => [run.plan.tableName, opened.table]))
  const refused = new Map<PlannedReference, Note>()
  for (const { run } of staged) {
    const own = references.filter(({ link }) => link.child === run.plan)
    for (const [at, reference] of own.entries()) {
      const { link, declared } = reference
      run.reporter.progress(`checking the reference to ${declared.table}`, at / own.length)
      const reason = await addReference(run.call, run.plan.tableName, declared, current)
      if (reason !== null) refused.set(reference, lostKey(link.child, link.key, reason))
    }
  }
  return refused
}

async function publish(staged: readonly Staged[]): Promise<void> {
  for (const { run, opened, done } of staged) {
    if (!opened.exists) await run.call('rename', opened.table, run.flags.table)
    run.reporter.warn(`imported ${rowsText(done.rows)}`)
  }
  for (const { run } of staged) await createAliases(run)
  for (const { opened } of staged) await removeCheckpoint(opened.checkpointPath)
}

/** Takes no name that is in use, and gives no alias to a copy under another name. */
async function createAliases({ call, plan: { table, tableName }, reporter }: TableRun): Promise<void> {
  for (const alias of table.exported?.definition.aliases ?? []) {
    if (tableName !== table.exported?.collection) reporter.warn(lostAlias(alias, tableName))
    else
      await call('createFromDefinition', tableName, { aliases: [alias] }).catch((error: unknown) => {
        if (!(error instanceof HoldfastError) || isUnavailable(error)) throw error
        reporter.warn(`${lostAlias(alias, tableName)} (${error.message})`)
      })
  }
}
