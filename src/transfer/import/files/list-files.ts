/** Expands the paths of the command line into files. A directory is an export, or holds data files that are read in name order. */

import { createHash } from 'node:crypto'
import { createReadStream, existsSync, type Stats } from 'node:fs'
import { readdir, readFile, stat } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { FORMAT_VERSIONS } from '../../../base/format-versions.ts'
import {
  findInvalidMember,
  isString,
  listOf,
  matching,
  objectWith,
  optional,
} from '../../../base/json/json-shape.ts'
import { type ExportManifest, MANIFEST_SUFFIX } from '../../export/manifest.ts'
import { DATA_FILE_NAME } from '../readers/open-file.ts'
import { invalidInput } from '../source.ts'

export type InputFile = {
  readonly path: string
  readonly sizeBytes: number
  readonly modifiedMs: number
  /** From the manifest of an export. */
  readonly sha256?: string
  readonly isExport?: true
  readonly exportedFields?: readonly string[]
  readonly escapesFormulas?: true
}

export type Inputs = { readonly files: readonly InputFile[]; readonly manifest: ExportManifest | null }

const PIPE_HINT = 'An import reads its input more than once; save it to a file.'

/** The manifest members that an import reads. The server validates the rest of the definition. */
const MANIFEST_MEMBERS = {
  fields: listOf(objectWith({ name: isString })),
  files: listOf(objectWith({ name: matching(/^\w[\w.-]{0,254}$/), sha256: optional(isString) })),
  definition: optional(
    objectWith({
      schema: objectWith({
        fields: listOf(objectWith({ name: isString, type_params: listOf(objectWith({ key: isString })) })),
      }),
      indexes: listOf(objectWith({ field_name: isString })),
      aliases: optional(listOf(isString)),
      partitions: optional(listOf(isString)),
    }),
  ),
}

export async function listFiles(paths: readonly string[]): Promise<Inputs> {
  const files = new Map<string, InputFile>()
  let manifest: ExportManifest | null = null
  for (const path of paths) {
    const isDirectory = (await statOf(path)).isDirectory()
    const names = isDirectory ? await readdir(path) : []
    const manifestPath = isDirectory ? join(path, 'manifest.json') : path + MANIFEST_SUFFIX
    const found = existsSync(manifestPath) ? await readManifest(manifestPath) : null
    manifest ??= found
    const entries = isDirectory ? (found?.files ?? dataFiles(path, names)) : [{ name: '' }]
    for (const entry of entries) {
      const file = entry.name === '' ? path : join(path, entry.name)
      const { size, mtimeMs } = await statOf(file)
      const checksum = 'sha256' in entry ? { sha256: String(entry.sha256) } : {}
      // Treat the file as an export only if its checksum matches, because a spreadsheet may have saved it again in another CSV
      // dialect.
      const isUnchanged = !isDirectory && found?.files[0]?.sha256 === (found && (await checksumOf(file)))
      // A directory without a manifest may hold single exported files.
      const own =
        found ?? (existsSync(file + MANIFEST_SUFFIX) ? await readManifest(file + MANIFEST_SUFFIX) : null)
      const origin = {
        ...(isUnchanged && found
          ? { isExport: true as const, exportedFields: found.fields.map(({ name }) => name) }
          : {}),
        ...(own?.escapesFormulas === true ? { escapesFormulas: true as const } : {}),
      }
      files.set(resolve(file), { path: file, sizeBytes: size, modifiedMs: mtimeMs, ...checksum, ...origin })
    }
  }
  return { files: [...files.values()], manifest }
}

export async function checksumOf(path: string): Promise<string> {
  const hash = createHash('sha256')
  for await (const chunk of createReadStream(path, { highWaterMark: 1024 * 1024 }))
    hash.update(chunk as Uint8Array)
  return hash.digest('hex')
}

export async function verifyChecksum({ path, sha256 }: InputFile): Promise<void> {
  if (sha256 !== undefined && (await checksumOf(path)) !== sha256)
    throw invalidInput(`${path} does not match the checksum in manifest.json`, 'Copy the export again.')
}

function dataFiles(directory: string, names: readonly string[]): { readonly name: string }[] {
  const visible = names.filter((name) => !/^[._]|manifest\.json$/.test(name))
  const tables = visible.filter((name) => DATA_FILE_NAME.test(name))
  // Import .json files only if there are no other data files; otherwise they are probably metadata.
  const found = tables.length > 0 ? tables : visible.filter((name) => /\.json(\.gz|\.zst)?$/i.test(name))
  const partition = names.find((name) => /^\w+=[^.]*$/.test(name))
  if (partition !== undefined)
    throw invalidInput(
      `${directory} is a partitioned data set: the values in directory names such as ${partition} would be lost`,
      'Write it without partitioning, or name the files themselves.',
    )
  if (found.length === 0)
    throw invalidInput(`${directory} has no Parquet, Arrow, JSON or CSV files`, 'Name the files themselves.')
  if (found.includes('part-00001.arrow') && !names.includes('manifest.json'))
    throw invalidInput(
      `${directory} is an incomplete export: it has no manifest.json`,
      'Export again, or name the files themselves.',
    )
  return found.toSorted(new Intl.Collator('en', { numeric: true }).compare).map((name) => ({ name }))
}

/** Returns null if the manifest was written by another program. */
async function readManifest(path: string): Promise<ExportManifest | null> {
  let manifest: ExportManifest | null
  try {
    manifest = JSON.parse(await readFile(path, 'utf8')) as ExportManifest | null
  } catch (error) {
    throw invalidInput(`cannot read ${path}: ${(error as Error).message}`)
  }
  if (typeof manifest?.collection !== 'string' || !Array.isArray(manifest.files)) return null
  if (![1, 2, 3, FORMAT_VERSIONS.export].includes(manifest.format))
    throw invalidInput(
      `${path} has the unknown format ${JSON.stringify(manifest.format)}`,
      'Import it with the release that wrote it.',
    )
  // The manifest of a single file needs only its checksum. The user chose the file name, and the recorded name is never used as a
  // path.
  const files = path.endsWith(MANIFEST_SUFFIX)
    ? listOf(objectWith({ sha256: isString }))
    : MANIFEST_MEMBERS.files
  const invalid = findInvalidMember(manifest, { ...MANIFEST_MEMBERS, files })
  if (invalid !== null) throw invalidInput(`${path} has an invalid member "${invalid}"`, 'Export again.')
  return manifest
}

async function statOf(path: string): Promise<Stats> {
  const stats = await stat(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error
    throw path === '-'
      ? invalidInput('standard input cannot be imported', PIPE_HINT)
      : invalidInput(`${path} does not exist`, 'Check the path.')
  })
  if (stats.isFile() || stats.isDirectory()) return stats
  throw invalidInput(`${path} is not a regular file`, PIPE_HINT)
}
