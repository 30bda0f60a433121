/**
 * Imports a source into a table: finds or creates the table, resumes from the checkpoint, and reports the result.
 *
 * Failure model: an interrupted import continues when the same command runs again. Invalid input drops a staging table; in an
 * existing table, rows before the invalid one may remain.
 */

import { HoldfastError } from '../../api/holdfast-error.ts'
import type { CallNode } from '../../api/operations/table.ts'
import { StorageError, storageError } from '../../base/errors/errors.ts'
import type { CommandContext } from '../../cli-support/command-context.ts'
import { type OpenedNode, type OpenNodeFlags, openNode } from '../../cli-support/open-node.ts'
import { type Reporter, rowsText } from '../../cli-support/progress-bar.ts'
import { loadSettings } from '../../cli-support/target/settings.ts'
import { tuneCollector } from '../../cli-support/tune-collector.ts'
import {
  type Definition,
  isUniqueIndex,
  propertyOf,
  shardByOf,
  uniqueOf,
  writableFields,
} from '../../server/export-format/definition-format.ts'
import { UNIQUE_PROPERTY } from '../../state/tables/catalog/constraints.ts'
import { EXPIRY_FIELD_PROPERTY, LIFE_PROPERTY } from '../../state/tables/catalog/row-life.ts'
import { checkName } from '../../state/tables/catalog/schema-rules.ts'
import { primaryKeyOf } from '../../state/tables/columns/schema.ts'
import { hybridTime } from '../../state/tables/common/hybrid-time.ts'
import { TABLE } from '../../state/tables/refusals/explain.ts'
import { orElse } from '../node-connection.ts'
import { type Connect, runCommand } from '../run-command.ts'
import {
  type Checkpoint,
  checkpointPath,
  isRunningElsewhere,
  readCheckpoint,
  removeCheckpoint,
  saveCheckpoint,
  startCheckpoint,
} from './checkpoint.ts'
import { withoutHiddenValues } from './hidden-values.ts'
import { markMicroseconds } from './mark-microseconds.ts'
import {
  addReferencesOfCopy,
  lostReference,
  lostReferencesError,
  referencesOfCopy,
  requireParents,
} from './references.ts'
import { showSchema } from './show-schema.ts'
import { type Batch, invalidInput, type Source, type Target, ttlLossOf } from './source.ts'
import type { Loss } from './sql/notes.ts'
import {
  createStaging,
  finishStaging,
  hasTable,
  isLoaded,
  listStaging,
  loadTable,
  lostAlias,
  raiseKeyFloor,
} from './staging.ts'
import { findTakenKeys, keyFieldsOf } from './taken-keys.ts'
import { type Destination, deleteGeneratedRows, UNSAVED_ROWS_MAX, writeBatches } from './write-batches.ts'

export type ImportFlags = OpenNodeFlags & {
  readonly dryRun?: boolean
  readonly table: string
  readonly database: string
  readonly restart?: boolean
  readonly replace?: boolean
  readonly load: boolean
  readonly maxBadRows?: number
  readonly allowLoss?: readonly Loss[]
}

export type Run = {
  readonly call: CallNode
  readonly source: Source
  readonly flags: ImportFlags
  readonly context: CommandContext
  readonly reporter: Reporter
}
export type Opened = Destination & Target & { readonly checkpoint: Checkpoint | null }

export function runImport(
  openSource: (reporter: Reporter) => Promise<Source>,
  flags: ImportFlags,
  context: CommandContext,
): Promise<number> {
  return runCommand(`cannot import into ${flags.table}`, context, async (reporter, connect) => {
    checkName(TABLE, flags.table, 'parameterInvalid')
    const run = { source: await openSource(reporter), flags, context, reporter }
    const call = await connectTarget(connect, flags, context)
    const existing = call !== null && (await hasTable(call, flags.table)) ? call : null
    const summary = await (call === null || flags.dryRun === true
      ? dryRun(run, call, existing)
      : (existing === null ? importIntoNew : importIntoExisting)({ ...run, call }))
    return `${flags.table}: ${summary}\n`
  })
}

/** Returns null in a dry run that finds no node. */
export async function connectTarget(
  connect: Connect,
  flags: Omit<ImportFlags, 'table'>,
  context: CommandContext,
): Promise<CallNode | null> {
  // Use a node's garbage collector settings: like a node's requests, rows live only until their batch is acknowledged.
  tuneCollector()
  const node = await (flags.dryRun === true ? openIfPresent(flags, context) : openNode(flags, context, true))
  return node && connect(node, flags.database)
}

/** Returns null if no node is reachable, so that a dry run also works without a running node. */
async function openIfPresent(flags: OpenNodeFlags, context: CommandContext): Promise<OpenedNode | null> {
  // Name the directory that --offline would open, so that the search for a node does not fall back to an address.
  const settings =
    flags.offline === true &&
    (await loadSettings({ config: flags.config, 'data-dir': flags.dataDir }, context))
  const directory = settings && { dataDir: settings.values['data-dir'] }
  try {
    return await openNode({ ...flags, ...directory, offline: false }, context, false)
  } catch (error) {
    if (!(error instanceof StorageError) || !['connectionFailed', 'connectionRefused'].includes(error.name))
      throw error
    context.writeError(`assuming a new table: ${error.message}\n`)
    return null
  }
}

/**
 * Converts every row and writes nothing. `call` is null if no node is reachable. `existing` is the same, but also null if the table does not exist.
 */
async function dryRun(
  run: Omit<Run, 'call'>,
  call: CallNode | null,
  existing: CallNode | null,
): Promise<string> {
  const { source, flags, reporter } = run
  if (existing !== null && source.requiresNewTable) throw tableExists()
  let target: Target
  if (existing === null) {
    const definition = await define(run, call)
    target = {
      schema: { ...definition.schema, name: flags.table },
      exists: false,
      shardBy: shardByOf(definition),
    }
  } else {
    const opened = await open({ ...run, call: existing }, flags.table)
    const { checkpoint } = opened
    const resumes = checkpoint?.version === source.version && flags.restart !== true
    target = withTakenKeys(run, opened, resumes ? checkpoint.takenKeys : await checkKeys(run, opened))
  }
  let [rows, badRows] = [0, 0]
  for await (const { count, next, progress } of source.batches(target, { part: 0, offset: null, badRows })) {
    rows += count
    badRows = next.badRows
    reporter.progress(rowsText(rows), progress)
  }
  const skipped = badRows > 0 ? ` and skip ${badRows} bad` : ''
  return `would write ${rowsText(rows)} to ${existing === null ? 'a new' : 'the existing'} table${skipped}; nothing was written`
}

/**
 * Prints the schema of a new table, and what it does not take from the source. Throws if its rows would expire later, or if it
 * would lose a reference because the parent is missing. `call` is null in a dry run that finds no node.
 */
async function define(
  { source, flags, reporter }: Omit<Run, 'call'>,
  call: CallNode | null,
): Promise<Definition> {
  const definition = withUniqueIndexes(
    await source.define((progress) => reporter.progress('inferring the schema', progress)),
  )
  const lines = showSchema(definition, flags.table).map((line) => `  ${line}`)
  reporter.warn([`the schema of ${flags.table}:`, ...lines].join('\n'))
  for (const alias of definition.aliases ?? []) reporter.warn(lostAlias(alias, flags.table))
  const ttlLoss = ttlLossOf(definition)
  if (ttlLoss !== null && flags.allowLoss?.includes('ttl') !== true)
    throw invalidInput(
      `${ttlLoss}; no table was created`,
      'Pass --allow-loss ttl to accept that rows expire later. Between Holdfast clusters, a snapshot keeps the age of each row.',
    )
  const references = referencesOfCopy(definition, flags.table, reporter.warn)
  if (call !== null && !allowsLostRules(flags)) await requireParents(call, flags.table, references)
  return { ...definition, references }
}

/** An export by a release before 0.6 lists its unique constraints in a property, and not among its indexes. */
function withUniqueIndexes(definition: Definition): Definition {
  const rules = propertyOf(definition, UNIQUE_PROPERTY)?.split(';') ?? []
  if (rules.length === 0) return definition
  return {
    ...definition,
    properties: (definition.properties ?? []).filter(({ key }) => key !== UNIQUE_PROPERTY),
    indexes: [...definition.indexes, ...rules.filter((rule) => rule !== '').map(uniqueOf)],
  }
}

function allowsLostRules({ allowLoss }: ImportFlags): boolean {
  return allowLoss?.includes('rule') === true
}

function tableExists(): StorageError {
  return storageError('invalidConfiguration', {
    message: 'the table already exists',
    hint: 'Drop it, or choose another name with --table.',
  })
}

async function importIntoExisting(run: Run): Promise<string> {
  const { source, flags, reporter } = run
  const opened = await open(run, flags.table)
  const { checkpoint: earlier } = opened
  const isCurrent = earlier !== null && earlier.version === source.version && flags.restart !== true
  if (isCurrent && earlier.isComplete)
    return `already imported ${rowsText(earlier.rows)}; pass --restart to add them again`
  if (source.requiresNewTable && !isCurrent) throw tableExists()
  if (earlier !== null && !isCurrent && !earlier.isComplete) {
    reporter.warn('starting the unfinished import again from the first row')
    await deleteGeneratedRows(opened, earlier)
  }
  const before = isCurrent || flags.replace !== true ? null : await countIfAllowed(opened)
  const start = isCurrent
    ? earlier
    : { ...startCheckpoint(source.version, []), takenKeys: await checkKeys(run, opened) }
  // The node can look up keys only in a loaded table. The first rows of a resumed import may replace those of the earlier run.
  const refusesKeys =
    flags.replace !== true && (await orElse(isLoaded(opened.call, opened.table), true, 'permissionDenied'))
  const guard = refusesKeys && { refusesKeysFrom: isCurrent ? start.rows + UNSAVED_ROWS_MAX : 0 }
  const order = { isAscending: true }
  const done = await write(run, { ...withTakenKeys(run, opened, start.takenKeys), ...guard }, start, order)
  await raiseKeyFloor(opened.call, opened.table, done.keyMax).catch((error: unknown) => {
    if (!(error instanceof HoldfastError)) throw error
    reporter.warn(`generated keys may be lower than the imported ones: ${error.message}`)
  })
  await complete(opened, done)
  const rows = done.rows - (done.duplicates ?? 0)
  // Skip the count if no row can have been replaced, because counting an unloaded table reads all its keys.
  const isDistinct = done.keyBlocks.length > 0 || (before === 0 && order.isAscending)
  const after = before === null || isDistinct ? null : await countIfAllowed(opened)
  const added = after === null || before === null ? rows : Math.max(0, Math.min(rows, after - before))
  const replaced = rows - added
  return summarize(
    done,
    replaced === 0
      ? rowsText(added)
      : `${rowsText(rows)}: ${countText(added)} new, ${countText(replaced)} replaced`,
  )
}

/** Returns the keys of the source that the table already has. Throws if `--max-bad-rows` does not allow as many. */
async function checkKeys({ source, flags, reporter }: Omit<Run, 'call'>, opened: Opened): Promise<string[]> {
  const { call, table: tableName, schema, shardBy } = opened
  if (flags.replace === true || (await countIfAllowed(opened)) === 0) return []
  const start = { part: 0, offset: null, badRows: 0 }
  async function* batches(): AsyncGenerator<Batch> {
    let isReady = false
    for await (const batch of source.batches({ ...opened, isQuiet: true }, start)) {
      // Rows with generated keys need no lookup, so their table can stay unloaded.
      if (batch.keys !== null && !isReady) await requireLoaded()
      isReady ||= batch.keys !== null
      yield batch
    }
  }
  async function requireLoaded(): Promise<void> {
    if (await isLoaded(call, tableName)) return
    if (!flags.load || flags.dryRun === true)
      throw storageError('invalidConfiguration', {
        message: 'the table is not loaded, so its keys cannot be compared with those of the file',
        hint: `Omit ${flags.load ? '--dry-run' : '--no-load'} to load it, or pass --replace to let rows replace stored ones with their keys.`,
      })
    reporter.warn('loading the table, to compare its keys with those of the file')
    await loadTable(call, tableName, (share) => reporter.progress('loading', share))
  }
  const table = { ...opened, keyFields: keyFieldsOf(writableFields(schema), shardBy) }
  // If the user may write but not read, the node still refuses each taken key when its row is written.
  return orElse(
    findTakenKeys(table, batches(), (share) => reporter.progress('checking the keys', share)),
    [],
    'permissionDenied',
  )
}

function withTakenKeys({ flags }: Pick<Run, 'flags'>, opened: Opened, keys: readonly string[] = []): Opened {
  return flags.replace === true || keys.length === 0 ? opened : { ...opened, takenKeys: new Set(keys) }
}

/** Returns null if the user may write but not query. The summary then omits the number of replaced rows. */
function countIfAllowed({ call, table }: Opened): Promise<number | null> {
  return call('countStored', table).catch((error: unknown) => {
    if (error instanceof HoldfastError) return null
    throw error
  })
}

async function importIntoNew(run: Run): Promise<string> {
  const { call, flags, reporter } = run
  const [opened, start] = (await findStaging(run)) ?? (await startStaging(run))
  let done: Checkpoint
  try {
    done = await write(run, opened, start)
  } catch (error) {
    if (error instanceof StorageError && error.name === 'invalidImportData') await discard(opened)
    else reporter.warn(`the rows imported so far are in ${opened.table}; the same command resumes`)
    throw error
  }
  const { references = [] } = done
  await finishStaging(call, opened.table, needsLoad(run, references.length > 0), done, reporter)
  const distinctRows = await call('countStored', opened.table)
  const replaced = done.rows - distinctRows
  const hasTtl = [EXPIRY_FIELD_PROPERTY, LIFE_PROPERTY].some((key) => propertyOf(opened, key) !== undefined)
  // A file's rows are checked as they are read, but a Milvus collection can have one key in several partitions.
  if (replaced > 0 && !hasTtl && flags.replace !== true)
    throw invalidInput(
      `the source repeats a primary key in ${rowsText(replaced)}`,
      `To keep the last row with each key, run the same command with --replace. Otherwise drop ${opened.table}.`,
    )
  const lost = await addReferencesOfCopy(call, flags.table, opened.table, references, reporter)
  if (lost.length > 0 && !allowsLostRules(flags)) {
    // The references that were added would keep acting on the deletes from their parents.
    await discard(opened)
    throw lostReferencesError(lost)
  }
  for (const one of lost) reporter.warn(lostReference(flags.table, one))
  await call('rename', opened.table, flags.table)
  await complete(opened, done)
  const causes = [flags.replace === true && 'replaced by a later row with the same key', hasTtl && 'expired']
  const detail = `; ${countText(replaced)} ${causes.filter(Boolean).join(', or ')}`
  return summarize(done, rowsText(distinctRows) + (replaced > 0 ? detail : ''))
}

/** The node enforces a reference only between loaded tables, so a reference overrides `--no-load`. */
export function needsLoad({ flags, reporter }: Run, hasReference: boolean): boolean {
  if (hasReference && !flags.load)
    reporter.warn('loading the table despite --no-load, because a reference needs it')
  return flags.load || hasReference
}

async function findStaging(run: Run): Promise<[Opened, Checkpoint] | null> {
  for (const name of await listStaging(run.call, run.flags.table)) {
    const opened = await open(run, name)
    const { checkpoint } = opened
    if (checkpoint === null)
      run.reporter.warn(`${name} belongs to another import; drop it if that was abandoned`)
    else if (checkpoint.version === run.source.version && run.flags.restart !== true)
      return [opened, checkpoint]
    else await discard(opened)
  }
  return null
}

async function startStaging(run: Run): Promise<[Opened, Checkpoint]> {
  const { call, flags } = run
  const definition = await define(run, call)
  const staging = await createStaging(call, flags.table, definition)
  const opened = await open(run, staging)
  return [
    opened,
    { ...startCheckpoint(run.source.version, definition.indexes), references: definition.references },
  ]
}

export async function open(
  { call, source, flags, context, reporter }: Run,
  tableName: string,
): Promise<Opened> {
  const { id, createdMs, definition } = await call('readDefinition', tableName)
  const { schema, properties, indexes, references = [] } = definition
  const path = checkpointPath(context, [source.identity, String(id), String(hybridTime(createdMs))])
  const checkpoint = await readCheckpoint(path)
  if (checkpoint !== null && flags.restart !== true && isRunningElsewhere(checkpoint))
    throw storageError('invalidConfiguration', {
      message: `process ${checkpoint.processId} is running the same import`,
      hint: 'Wait for it. If that process is not an import, pass --restart.',
    })
  const key = primaryKeyOf({ fields: writableFields(schema) })
  return {
    call,
    table: tableName,
    key,
    schema,
    properties,
    checkpoint,
    checkpointPath: path,
    exists: tableName === flags.table,
    shardBy: shardByOf(definition),
    hasUnique: indexes.some(isUniqueIndex),
    refersToItself: references.some(({ table }) => table === schema.name),
    maxBadRows: flags.maxBadRows ?? 0,
    warn: reporter.warn,
  }
}

export async function write(
  { source, reporter }: Run,
  opened: Opened,
  start: Checkpoint,
  order = { isAscending: true },
): Promise<Checkpoint> {
  if (start.rows > 0) reporter.warn(`resuming after ${rowsText(start.rows)}`)
  await saveCheckpoint(opened.checkpointPath, start)
  const read = watchOrder(source.batches(opened, start.position), order)
  return writeBatches(
    opened,
    start,
    opened.exists ? markMicroseconds(read, opened) : withoutHiddenValues(read, opened, reporter.warn),
    (rows, progress) => reporter.progress(rowsText(rows), progress),
  )
}

async function* watchOrder(
  batches: AsyncIterable<Batch>,
  order: { isAscending: boolean },
): AsyncGenerator<Batch> {
  let last: bigint | string | null = null
  for await (const batch of batches) {
    for (const key of batch.keys ?? []) {
      order.isAscending &&= last === null || key > last
      last = key
    }
    yield batch
  }
}

export async function discard({ call, table, checkpointPath: path }: Opened): Promise<void> {
  await call('drop', table)
  await removeCheckpoint(path)
}

/**
 * Keeps a completed checkpoint if the import generated keys, because repeating such an import would duplicate rows.
 * Otherwise removes the checkpoint.
 */
function complete({ checkpointPath: path }: Opened, done: Checkpoint): Promise<void> {
  return done.keyBlocks.length > 0
    ? saveCheckpoint(path, { ...done, isComplete: true })
    : removeCheckpoint(path)
}

function summarize({ position, duplicates = 0 }: Checkpoint, rows: string): string {
  const badRows = position.badRows + duplicates
  return `imported ${rows}${badRows > 0 ? `; skipped ${badRows} bad` : ''}`
}

function countText(count: number): string {
  return count.toLocaleString('en-US')
}
