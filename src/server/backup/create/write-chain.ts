/**
 * Writes one group's part of a backup: a full run, or a run of the changes since the base backup.
 *
 * Finding the changes takes the base's key list and the current records, and each has a cheap and an expensive source. The list comes from
 * this node's key file or from the stored runs, and the records from the tracked changes or from a scan. Every combination is
 * checked against the state hashes, and a failed check moves on to a more expensive one. None of them uploads an unchanged record.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import type { Disk } from '../../../env/disk.ts'
import { manifestObject } from '../format/backup-objects.ts'
import { scanCostOf } from '../format/chain-rules.ts'
import type { GroupBackup } from '../format/manifest.ts'
import { backupError } from '../objects/backup-error.ts'
import type { RunSource } from '../objects/run-reader.ts'
import type { Run, RunRecord } from '../objects/run-records.ts'
import type { RunWriter } from '../objects/run-writer.ts'
import { type KeyCursor, KeyFileReader, KeyFileUnusable, type KeyFileWriter } from './key-file.ts'
import type { LastGroup } from './last-backup.ts'
import { StoredKeys } from './stored-keys.ts'
import { writeChanges } from './write-changes.ts'
import { type StateSource, writeGroup } from './write-group.ts'

export type GroupBase = {
  /** The name of the base backup, and its entry for the group. */
  readonly name: string
  readonly saved: GroupBackup
  /** The group in this node's last backup, which may be an earlier one than the base, or of another chain. */
  readonly last: LastGroup | undefined
}

export type GroupOutput = { readonly run: RunWriter; readonly keys: KeyFileWriter | null }

export type ChainParts = {
  readonly world: RunSource & { readonly disk: Disk }
  readonly source: StateSource
  /** Each call starts the group's new run and key file over. */
  readonly begin: () => GroupOutput
  readonly yieldLoop: (records: number) => Promise<void>
}

export type WrittenGroup = {
  /** Null if nothing changed. */
  readonly run: Run | null
  /** The objects of `run`. */
  readonly objects: ReadonlySet<string>
  readonly records: number
  /** Whether the backup read the group's whole state. */
  readonly isScanned: boolean
}

type Changes = AsyncIterable<readonly RunRecord[]>

/** Whether this node's key file describes the base itself. */
export function hasKeyFile({ saved, last }: GroupBase): boolean {
  return last?.runs.length === saved.runs.length && last.runs.every(({ id }, at) => id === saved.runs[at]?.id)
}

/** Throws `backupDamaged` if the base's runs had to be read, and are damaged. */
export async function writeChain(parts: ChainParts, base: GroupBase | null): Promise<WrittenGroup> {
  if (base === null) return writeRun(parts, null, null)
  const { saved, last } = base
  const applied = Buffer.from(saved.applied, 'base64').toString('latin1')
  const changes = (await parts.source.changesSince?.(applied, scanCostOf(saved))) ?? null
  const isRelated = last !== undefined && last.runs[0]?.id === saved.runs[0]?.id
  const attempts = [
    ...(changes === null ? [] : [{ usesKeyFile: isRelated, changes }]),
    ...(isRelated ? [{ usesKeyFile: true, changes: null }] : []),
    { usesKeyFile: false, changes: null },
  ]
  let failure: KeyFileUnusable | undefined
  for (const attempt of attempts) {
    try {
      return await writeRun(parts, await openKeys(parts, base, attempt.usesKeyFile), attempt.changes)
    } catch (error) {
      if (!(error instanceof KeyFileUnusable)) throw error
      failure = error
    }
  }
  // The last attempt used nothing of this node but a scan, so the fault is in the store.
  assert(failure !== undefined)
  throw backupError.damaged(parts.world.store.location, manifestObject(base.name), failure.message)
}

async function openKeys(
  { world, source }: ChainParts,
  base: GroupBase,
  usesKeyFile: boolean,
): Promise<KeyCursor> {
  const { saved } = base
  const last = usesKeyFile ? base.last : undefined
  const earlier = last === undefined ? null : await KeyFileReader.open(world.disk, last.keys)
  if (earlier !== null && hasKeyFile(base)) return earlier
  const runs = saved.runs.filter(({ id }) => last?.runs.some((run) => run.id === id) !== true)
  const keys = new StoredKeys({ source: world, saved, partitionOf: source.partitionOf, earlier, runs })
  try {
    await keys.load()
    return keys
  } catch (error) {
    await keys.close()
    throw error
  }
}

/** Closes `before`. */
async function writeRun(
  { source, begin, yieldLoop }: ChainParts,
  before: KeyCursor | null,
  changes: Changes | null,
): Promise<WrittenGroup> {
  const { run, keys } = begin()
  try {
    const parts = { source, run, before, keys, yieldLoop }
    const records = await (before && changes ? writeChanges(parts, before, changes) : writeGroup(parts))
    return { run: await run.finish(), objects: run.objects, records, isScanned: changes === null }
  } finally {
    await run.abandon()
    await before?.close()
    await keys?.finish()
  }
}
