/**
 * Imports a source into a collection: finds or creates the collection, resumes from the checkpoint, and reports the result.
 *
 * Failure model: an interrupted import continues when the same command runs again. Invalid input drops a staging collection; in an
 * existing collection, rows before the invalid one may remain.
 */
import { StorageError, storageError } from '../../base/errors/errors.ts'
import { checkName } from '../../milvus/field-codec.ts'
import { writableFields } from '../../milvus/json/column-builder.ts'
import type { CollectionSchemaMessage, KeyValue } from '../../milvus/messages.ts'
import { MilvusError } from '../../milvus/status.ts'
import { primaryKeyOf } from '../../vector/schema.ts'
import { milvusTokenOf } from '../ask-node.ts'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../command-context.ts'
import type { NodeFlags } from '../commands/node-flags.ts'
import { findNode } from '../find-node.ts'
import { createProgressBar } from '../progress-bar.ts'
import { reportError } from '../report-error.ts'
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
import { MilvusConnection } from './milvus-connection.ts'
import { invalidInput, type Source, type Target } from './source.ts'
import { createStaging, listStaging, publishStaging, type Reporter } from './staging.ts'
import { type Destination, deleteGeneratedRows, writeBatches } from './write-batches.ts'

export type ImportFlags = NodeFlags & {
  readonly collection: string
  readonly database: string
  readonly restart?: boolean
  readonly load: boolean
}

type Run = {
  readonly connection: MilvusConnection
  readonly source: Source
  readonly flags: ImportFlags
  readonly context: CommandContext
  readonly reporter: Reporter
}
type Opened = Destination & Target & { readonly checkpoint: Checkpoint | null }
type Description = {
  readonly schema: CollectionSchemaMessage
  readonly collectionID: string
  readonly created_timestamp: string
  readonly properties: readonly KeyValue[]
}

export async function runImport(
  openSource: (reporter: Reporter) => Promise<Source>,
  flags: ImportFlags,
  context: CommandContext,
): Promise<number> {
  const bar = createProgressBar(context)
  const reporter: Reporter = {
    progress: (label, progress) => bar.update(label, Math.min(100, Math.floor(100 * progress))),
    warn: (message) => {
      bar.clear()
      context.writeError(`${message}\n`)
    },
  }
  let connection: MilvusConnection | null = null
  try {
    checkName('collection', flags.collection, 'parameterInvalid')
    const source = await openSource(reporter)
    const { address, tls, ...login } = await findNode(flags, context, 'milvus')
    const token = milvusTokenOf(login)
    connection = new MilvusConnection({ address, tls, token, database: flags.database })
    const run = { connection, source, flags, context, reporter }
    const { value } = await connection.call<{ value: boolean }>('HasCollection', {
      collection_name: flags.collection,
    })
    const summary = await (value ? importIntoExisting(run) : importIntoNew(run))
    bar.clear()
    context.write(`${flags.collection}: ${summary}\n`)
    return EXIT_OK
  } catch (thrown) {
    bar.clear()
    reportError(context, `cannot import into ${flags.collection}`, asInputError(thrown))
    return EXIT_FAILED
  } finally {
    connection?.close()
  }
}

/** The schema codec reports an invalid name or field as it would to a Milvus client. */
export function asInputError(thrown: unknown): unknown {
  return thrown instanceof MilvusError
    ? invalidInput(thrown.message, 'Correct the name or the schema.')
    : thrown
}

async function importIntoExisting(run: Run): Promise<string> {
  const { source, flags, reporter } = run
  const opened = await open(run, flags.collection)
  const { checkpoint: earlier } = opened
  const isCurrent = earlier !== null && earlier.version === source.version && flags.restart !== true
  if (isCurrent && earlier.isComplete)
    return `already imported ${rowsText(earlier.rows)}; pass --restart to add them again`
  if (source.requiresNewCollection && !isCurrent)
    throw storageError('invalidConfiguration', {
      message: 'the collection already exists',
      hint: 'Drop it, or choose another name with --collection.',
    })
  if (earlier !== null && !isCurrent && !earlier.isComplete) {
    reporter.warn('starting the unfinished import again from the first row')
    await deleteGeneratedRows(opened, earlier)
  }
  const done = await write(run, opened, isCurrent ? earlier : startCheckpoint(source.version, []))
  await complete(opened, done)
  return summarize(done, null)
}

async function importIntoNew(run: Run): Promise<string> {
  const { connection, flags, reporter } = run
  const [opened, start] = (await findStaging(run)) ?? (await startStaging(run))
  let done: Checkpoint
  try {
    done = await write(run, opened, start)
  } catch (error) {
    if (error instanceof StorageError && error.name === 'invalidImportData') await discard(opened)
    else reporter.warn(`the rows imported so far are in ${opened.collection}; the same command resumes`)
    throw error
  }
  const names = { staging: opened.collection, collection: flags.collection, load: flags.load }
  const distinctRows = await publishStaging(connection, names, done, reporter)
  await complete(opened, done)
  return summarize(done, distinctRows)
}

async function findStaging(run: Run): Promise<[Opened, Checkpoint] | null> {
  for (const name of await listStaging(run.connection, run.flags.collection)) {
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
  const definition = await run.source.define((progress) =>
    run.reporter.progress('inferring the schema', progress),
  )
  const opened = await open(run, await createStaging(run.connection, run.flags.collection, definition))
  return [opened, startCheckpoint(run.source.version, definition.indexes)]
}

async function open({ connection, source, flags, context }: Run, collection: string): Promise<Opened> {
  const described = await connection.retry<Description>('DescribeCollection', { collection_name: collection })
  const { schema, collectionID, created_timestamp, properties } = described
  const path = checkpointPath(context, [source.identity, collectionID, created_timestamp])
  const checkpoint = await readCheckpoint(path)
  if (checkpoint !== null && flags.restart !== true && isRunningElsewhere(checkpoint))
    throw storageError('invalidConfiguration', {
      message: `process ${checkpoint.processId} is running the same import`,
      hint: 'Wait for it. If that process is not an import, pass --restart.',
    })
  const key = primaryKeyOf({ fields: writableFields(schema) })
  const acceptsKeys =
    !key.isAutoId ||
    collection !== flags.collection ||
    properties.some(({ key: name, value }) => name === 'allow_insert_auto_id' && value === 'true')
  return { connection, collection, key, schema, acceptsKeys, checkpoint, checkpointPath: path }
}

async function write(
  { source, flags, reporter }: Run,
  opened: Opened,
  start: Checkpoint,
): Promise<Checkpoint> {
  if (start.rows > 0) reporter.warn(`resuming after ${rowsText(start.rows)}`)
  await saveCheckpoint(opened.checkpointPath, start)
  const read = source.batches(opened, start.position)
  const isNew = opened.collection !== flags.collection
  return writeBatches(
    opened,
    start,
    isNew ? withoutHiddenValues(read, opened, reporter.warn) : read,
    (rows, progress) => reporter.progress(rowsText(rows), progress),
  )
}

async function discard({ connection, collection, checkpointPath: path }: Opened): Promise<void> {
  await connection.retry('DropCollection', { collection_name: collection })
  await removeCheckpoint(path)
}

/** Only a repeat with generated keys would duplicate rows, so only that import leaves a record. */
function complete({ checkpointPath: path }: Opened, done: Checkpoint): Promise<void> {
  return done.keyBlocks.length > 0
    ? saveCheckpoint(path, { ...done, isComplete: true })
    : removeCheckpoint(path)
}

function summarize({ rows, position }: Checkpoint, distinctRows: number | null): string {
  const replaced = rows - (distinctRows ?? rows)
  return [
    `imported ${rowsText(rows)}`,
    ...(position.badRows > 0 ? [`skipped ${position.badRows} bad`] : []),
    ...(replaced > 0 ? [`${replaced} repeated a primary key or had expired`] : []),
  ].join('; ')
}

function rowsText(count: number): string {
  return `${count.toLocaleString('en-US')} ${count === 1 ? 'row' : 'rows'}`
}
