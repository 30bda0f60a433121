/**
 * `backup/last` in the data directory records this node's latest backup and its key files
 * (docs/internals/formats/backup.md). It is replaced atomically. Correctness does not depend on it: if it is
 * unreadable, the next backup is full.
 */
import { Buffer } from 'node:buffer'
import { crc32 } from '../../base/checksum.ts'
import { FORMAT_VERSIONS } from '../../base/format-versions.ts'
import type { Disk } from '../../env/disk.ts'
import type { Run } from '../objects/run-records.ts'
import type { KeyFile } from './key-file.ts'
import { MANIFEST_BYTES_MAX, type Manifest } from './manifest.ts'

export const BACKUP_DIRECTORY = 'backup'
const LAST = `${BACKUP_DIRECTORY}/last`
const TEMPORARY = `${BACKUP_DIRECTORY}/last.tmp`
const FORMAT = FORMAT_VERSIONS.lastBackup

export type LastGroup = { readonly group: number; readonly runs: readonly Run[]; readonly keys: KeyFile }

export type LastBackup = {
  /** The location of the object store. */
  readonly location: string
  readonly name: string
  readonly fullMs: number
  readonly keyCheck: string | null
  readonly groups: readonly LastGroup[]
}

export function describeLast(
  location: string,
  manifest: Manifest,
  keyFiles: ReadonlyMap<number, KeyFile>,
): LastBackup {
  const groups = manifest.groups.flatMap(({ group, runs }) => {
    const keys = keyFiles.get(group)
    return keys === undefined ? [] : [{ group, runs, keys }]
  })
  const { name, fullMs, keyCheck } = manifest
  return { location, name, fullMs, keyCheck, groups }
}

/** Returns null if the record is missing, unreadable or invalid. */
export async function readLastBackup(disk: Disk): Promise<LastBackup | null> {
  return readLast(disk).catch(() => null)
}

async function readLast(disk: Disk): Promise<LastBackup | null> {
  if (!(await disk.exists(LAST))) return null
  const file = await disk.open(LAST, 'read')
  try {
    const bytes = await file.read(0, Math.min(await file.size(), MANIFEST_BYTES_MAX))
    const [line, checksum] = bytes.toString('utf8').split('\n')
    if (line === undefined || checksum !== checksumOf(line)) return null
    const { format, ...last } = JSON.parse(line) as LastBackup & { readonly format: unknown }
    return format === FORMAT ? last : null
  } finally {
    await file.close()
  }
}

export async function writeLastBackup(disk: Disk, last: LastBackup): Promise<void> {
  const line = JSON.stringify({ format: FORMAT, ...last })
  if (await disk.exists(TEMPORARY)) await disk.remove(TEMPORARY)
  const file = await disk.open(TEMPORARY, 'create')
  try {
    await file.writeAndSync([Buffer.from(`${line}\n${checksumOf(line)}\n`, 'utf8')], 0)
  } finally {
    await file.close()
  }
  await disk.rename(TEMPORARY, LAST)
  await disk.syncDirectory(BACKUP_DIRECTORY)
}

/** Removes the key files that `last` does not reference, or all files if `last` is null. */
export async function removeOtherKeyFiles(disk: Disk, last: LastBackup | null): Promise<void> {
  const kept = new Set(last === null ? [] : [LAST, ...last.groups.map(({ keys }) => keys.path)])
  for (const name of await disk.list(BACKUP_DIRECTORY)) {
    const path = `${BACKUP_DIRECTORY}/${name}`
    if (!kept.has(path)) await disk.remove(path)
  }
}

function checksumOf(line: string): string {
  return `crc32 ${crc32(Buffer.from(line, 'utf8')).toString(16).padStart(8, '0')}`
}
