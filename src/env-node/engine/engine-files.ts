/**
 * Knows the files of an engine's folder, and whether they are still what was written.
 *
 * RocksDB checks every block of a table that it reads (XXH3 per block, tied to the block's place). What
 * it does not notice is a MANIFEST that lost its end: then a whole table vanishes silently. So after each
 * flush the engine writes a `WITNESS`: the MANIFEST's name, length and checksum as of that flush, and the
 * checksum of every table file (they never change). When the folder is opened the MANIFEST must still
 * begin with what was witnessed; when it is verified every table must have the bytes it had.
 *
 * A witness that fails its own checksum testifies to nothing: it is ignored with a warning and written
 * again (one fault is survived without it). What a witness can't know is said in `docs/internals/design/0001`.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { open, readdir, readFile, rename, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { FORMAT_VERSIONS } from '../../base/format-versions.ts'
import { EngineFault } from '../../env/engine.ts'
import { syncFolder } from '../sync-folder.ts'
import { checkLogBytes } from './log-check.ts'

const WITNESS = 'WITNESS'
const WITNESS_VERSION = FORMAT_VERSIONS.engineWitness
const REPLACEMENT_SUFFIX = '.new'
const MANIFEST_BYTES_MAX = 1024 * 1024 * 1024

export type TableSum = { readonly bytes: number; readonly crc: number }
export type Witness = {
  readonly manifest: string
  readonly manifestBytes: number
  readonly manifestCrc: number
  readonly tables: ReadonlyMap<string, TableSum>
}
export type WitnessRead = { readonly witness: Witness | null; readonly isUnreadable: boolean }

export async function readWitness(folder: string): Promise<WitnessRead> {
  const bytes = await readIfThere(join(folder, WITNESS))
  if (bytes === null) return { witness: null, isUnreadable: false }
  const text = bytes.latin1Slice(0, bytes.length)
  const end = text.lastIndexOf('\n', text.length - 2)
  if (text.slice(end + 1) !== `${crc32(text.slice(0, end + 1))}\n`)
    return { witness: null, isUnreadable: true }
  const { version, manifest, manifestBytes, manifestCrc, tables } = JSON.parse(text.slice(0, end))
  if (version !== WITNESS_VERSION) return { witness: null, isUnreadable: true }
  return { witness: { manifest, manifestBytes, manifestCrc, tables: new Map(tables) }, isUnreadable: false }
}

/** Durable when it returns. */
export function writeWitness(folder: string, witness: Witness): Promise<void> {
  return replaceFile(folder, WITNESS, encodeWitness(witness))
}

/** False: the file is gone, or not what was written. */
export async function hasWitness(folder: string, witness: Witness): Promise<boolean> {
  return (await readIfThere(join(folder, WITNESS)))?.equals(encodeWitness(witness)) ?? false
}

function encodeWitness(witness: Witness): Buffer {
  const line = `${JSON.stringify({ version: WITNESS_VERSION, ...witness, tables: [...witness.tables] })}\n`
  return Buffer.from(`${line}${crc32(line)}\n`, 'latin1')
}

/** Whole or not at all, and durable when it returns. */
export async function replaceFile(folder: string, name: string, content: Buffer): Promise<void> {
  const temporary = join(folder, `${name}${REPLACEMENT_SUFFIX}`)
  const handle = await open(temporary, 'w')
  try {
    await handle.writeFile(content)
    await handle.sync()
  } finally {
    await handle.close()
  }
  await rename(temporary, join(folder, name))
  await syncFolder(folder)
}

/**
 * Before RocksDB opens the folder: throws a corruption fault when the files that say which data exists
 * are not those that were written. Null for a folder in which no engine was ever complete.
 */
export async function checkIdentity(
  folder: string,
  name: string,
  witness: Witness | null,
): Promise<string | null> {
  const files = await readdir(folder)
  const current = await readIfThere(join(folder, 'CURRENT'))
  if (current === null) {
    // Nothing was ever stored before CURRENT was there; with it gone RocksDB would start afresh.
    const rest = files.find((file) => file.endsWith('.sst') || file === WITNESS)
    if (rest !== undefined) throw damage(`${name}/CURRENT`, `is missing, but ${rest} is there`)
    return null
  }
  const manifest = current.latin1Slice(0, current.length).replace(/\n$/, '')
  if (!/^MANIFEST-\d{6,}$/.test(manifest) || current.length !== manifest.length + 1) {
    throw damage(`${name}/CURRENT`, 'does not name a MANIFEST')
  }
  const bytes = await readIfThere(join(folder, manifest))
  if (bytes === null) throw damage(`${name}/${manifest}`, 'is missing')
  if (witness !== null) checkAgainstWitness(name, manifest, bytes, witness)
  const found = checkLogBytes(bytes)
  if (found.kind === 'damaged') throw damage(`${name}/${manifest}`, `${found.reason} at byte ${found.offset}`)
  return manifest
}

function checkAgainstWitness(name: string, manifest: string, bytes: Buffer, witness: Witness): void {
  const number = (file: string) => Number(file.slice('MANIFEST-'.length))
  if (number(manifest) < number(witness.manifest)) {
    throw damage(`${name}/CURRENT`, `names ${manifest}, which is older than ${witness.manifest}`)
  }
  // A newer MANIFEST begins with everything the old one said; its own witness was not written yet.
  if (manifest !== witness.manifest) return
  const isAllThere = bytes.length >= witness.manifestBytes
  if (!isAllThere || crc32(bytes.subarray(0, witness.manifestBytes)) !== witness.manifestCrc) {
    throw damage(
      `${name}/${manifest}`,
      `its first ${witness.manifestBytes} bytes differ from the synced content`,
    )
  }
}

/** The MANIFEST as it is now, synced: a compaction may be appending to it, and a witness must never claim too much. */
export async function sumManifest(folder: string): Promise<Omit<Witness, 'tables'>> {
  const current = await readFile(join(folder, 'CURRENT'), 'latin1')
  const manifest = current.replace(/\n$/, '')
  const handle = await open(join(folder, manifest), 'r+')
  try {
    const bytes = await handle.readFile()
    assert(bytes.length <= MANIFEST_BYTES_MAX)
    await handle.datasync()
    return { manifest, manifestBytes: bytes.length, manifestCrc: crc32(bytes) }
  } finally {
    await handle.close()
  }
}

export async function listFiles(folder: string, suffix: '.sst' | '.log'): Promise<readonly string[]> {
  return (await readdir(folder)).filter((file) => file.endsWith(suffix)).sort()
}

/** What RocksDB leaves behind at every start and never removes by itself. */
export async function removeLeftovers(folder: string): Promise<void> {
  for (const file of await readdir(folder)) {
    if (file.startsWith('LOG.old.') || file.endsWith(REPLACEMENT_SUFFIX))
      await rm(join(folder, file), { force: true })
  }
}

export async function sizeOf(path: string): Promise<number> {
  try {
    return (await stat(path)).size
  } catch (error) {
    if ((error as { code?: unknown }).code === 'ENOENT') return 0
    throw error
  }
}

export async function readIfThere(path: string): Promise<Buffer | null> {
  try {
    return await readFile(path)
  } catch (error) {
    if ((error as { code?: unknown }).code === 'ENOENT') return null
    throw error
  }
}

export function damage(path: string, message: string): EngineFault {
  return new EngineFault('corruption', path, message)
}
