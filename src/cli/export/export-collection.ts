/**
 * Exports the rows of a collection to a directory: docs/internals/formats/collections.md, "Export".
 *
 * Failure model: the manifest is written last, so a directory without one is incomplete. Nothing is removed
 * after a failure.
 */
import { createHash } from 'node:crypto'
import { readdir, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { storageError } from '../../base/errors/errors.ts'
import { FORMAT_VERSIONS } from '../../base/format-versions.ts'
import { syncFolder } from '../../env-node/sync-folder.ts'
import { typeName } from '../../milvus/data-types.ts'
import { makeDirectory } from '../../runtime/make-directory.ts'
import { expandHome } from '../../runtime/options/expand-home.ts'
import type { Rows } from '../../vector/column.ts'
import { rowsBytes } from '../../vector/rows-codec.ts'
import type { Schema } from '../../vector/schema.ts'
import { milvusTokenOf } from '../ask-node.ts'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../command-context.ts'
import type { NodeFlags } from '../commands/node-flags.ts'
import { findNode } from '../find-node.ts'
import { type ConnectionOptions, MilvusConnection } from '../import/milvus-connection.ts'
import { readDefinition } from '../import/read-definition.ts'
import type { Definition } from '../import/source.ts'
import { reportError } from '../report-error.ts'
import { showBytes } from '../status/render-status.ts'
import { encodeArrowFile } from './arrow-file.ts'
import { type Key, type Page, RemoteCollection } from './remote-collection.ts'

export type ExportFlags = NodeFlags & { readonly to: string; readonly database: string }

const FORMAT = FORMAT_VERSIONS.export
const FILE_BYTES = 64 * 1024 * 1024

export type ExportedFile = {
  readonly name: string
  readonly rowCount: number
  /** The keys of the file's first and last rows. Integers are given as strings. */
  readonly firstKey: string
  readonly lastKey: string
  readonly sizeBytes: number
  readonly sha256: string
}

export type ExportManifest = {
  readonly format: typeof FORMAT
  readonly database: string
  readonly collection: string
  readonly rowCount: number
  readonly fields: readonly { readonly name: string; readonly type: string; readonly isPrimaryKey: boolean }[]
  readonly files: readonly ExportedFile[]
  /** Lets `holdfast import` create the same collection. Absent before release 0.3.0. */
  readonly definition?: Definition
}

export async function exportCollection(
  collection: string,
  flags: ExportFlags,
  context: CommandContext,
): Promise<number> {
  const { database } = flags
  const to = expandHome(flags.to, context.environment)
  let remote: RemoteCollection | null = null
  try {
    const { address, tls, ...login } = await findNode(flags, context, 'milvus')
    const token = milvusTokenOf(login)
    remote = new RemoteCollection({ address, token, tls, database, collection })
    const schema = await remote.schema()
    const definition = await describe({ address, tls, token, database }, collection)
    await makeEmptyFolder(to)
    const files = await writeFiles(to, schema, remote.pages(schema))
    const rowCount = files.reduce((sum, file) => sum + file.rowCount, 0)
    const fields = schema.fields.map(({ name, type, isPrimaryKey }) => ({
      name,
      type: typeName(type),
      isPrimaryKey,
    }))
    const manifest: ExportManifest = {
      format: FORMAT,
      database,
      collection,
      rowCount,
      fields,
      files,
      definition,
    }
    await writeFile(path.join(to, 'manifest.json'), `${JSON.stringify(manifest, null, 2)}\n`, { flush: true })
    await syncFolder(to)
    const bytes = files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
    const where = `${files.length === 1 ? 'one file' : `${files.length} files`} in ${to}`
    context.write(`${collection}: ${rowCount} rows, ${showBytes(bytes)} in ${where}\n`)
    return EXIT_OK
  } catch (thrown) {
    reportError(context, `cannot export collection ${collection}`, thrown)
    return EXIT_FAILED
  } finally {
    remote?.close()
  }
}

async function describe(options: ConnectionOptions, collection: string): Promise<Definition> {
  const connection = new MilvusConnection(options)
  try {
    const { id: _id, partitions: _partitions, ...definition } = await readDefinition(connection, collection)
    return definition
  } finally {
    connection.close()
  }
}

async function writeFiles(
  to: string,
  schema: Schema,
  pages: AsyncIterable<Page>,
): Promise<readonly ExportedFile[]> {
  const files: ExportedFile[] = []
  let waiting: Page[] = []
  let bytes = 0
  const write = async (): Promise<void> => {
    const [first, last] = [waiting[0], waiting.at(-1)]
    if (first === undefined || last === undefined) return
    const name = `part-${String(files.length + 1).padStart(5, '0')}.arrow`
    const parts: readonly Rows[] = waiting.map(({ rows }) => rows)
    const encoded = encodeArrowFile(schema, parts)
    await writeFile(path.join(to, name), encoded, { flush: true })
    files.push({
      name,
      rowCount: parts.reduce((sum, { count }) => sum + count, 0),
      firstKey: textOf(first.firstKey),
      lastKey: textOf(last.lastKey),
      sizeBytes: encoded.length,
      sha256: createHash('sha256').update(encoded).digest('hex'),
    })
    waiting = []
    bytes = 0
  }
  for await (const page of pages) {
    waiting.push(page)
    bytes += rowsBytes(page.rows)
    if (bytes >= FILE_BYTES) await write()
  }
  await write()
  return files
}

function textOf(key: Key): string {
  return String(key)
}

async function makeEmptyFolder(to: string): Promise<void> {
  await makeDirectory(to)
  if ((await readdir(to)).length > 0)
    throw storageError('invalidConfiguration', {
      message: `--to ${to} is not empty`,
      hint: 'Use an empty or new directory.',
    })
}
