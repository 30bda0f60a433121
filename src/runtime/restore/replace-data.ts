/**
 * Replaces the data of a stopped node with a restored copy or an empty one, and quarantines the old data.
 *
 * Failure model: the name of the copy's directory records the phase, and every start finishes an interrupted replacement.
 * `restoring` is incomplete and may be discarded; from `quarantining` on, the replacement is always completed, never rolled
 * back. The old identity file is moved out first and the new one is moved in last, so no node starts on a mix of old and new
 * data.
 */
import { existsSync } from 'node:fs'
import { mkdir, open, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { rename } from '../../env-node/files/busy-files.ts'
import { syncFolder } from '../../env-node/files/sync-folder.ts'
import { DATA_EVIDENCE } from '../../server/placement/discovery/rebuild-record.ts'
import { IDENTITY_FILE, WRITER_MARKER_FILE } from '../../storage/identity.ts'

/** The file beside the old data that says why it was quarantined. */
const WHY = 'WHY'
/**
 * The file that records the node's earlier cluster IDs. A restore generates a new ID, but backups under the earlier IDs
 * still belong to this node.
 */
export const LINEAGE_FILE = 'fallback.json'
const WORK = 'fallback.tmp'
/**
 * The directory entries that are replaced. Everything else is kept: local snapshots, a cluster version hold, and the
 * operator's own files.
 */
const NODE_DATA =
  /^(log|log-history|engines|indexes|backup|(peers|scrub|erasures|v1-value-limit|fallback|history|writer)\.json|replica-\d+\.tombstone|history-\d+\.pin)$/

export type Staging = {
  /** The empty data directory to restore into. */
  readonly copy: string
  /** The file to write the reason into. */
  readonly why: string
}

export function hasReplacement(directory: string): boolean {
  return existsSync(join(directory, WORK))
}

/** A node replaces its WAL when it restores a backup after corruption, and with `restore-if-empty` when the directory is stale. */
export function mayReplaceWal(directory: string): boolean {
  const has = (name: string): boolean => existsSync(join(directory, name))
  return hasReplacement(directory) || has(LINEAGE_FILE) || (has(WRITER_MARKER_FILE) && has('log'))
}

export async function beginReplacement(directory: string): Promise<Staging> {
  const work = join(directory, WORK)
  await rm(work, { recursive: true, force: true })
  await mkdir(join(work, 'old'), { recursive: true, mode: 0o700 })
  return { copy: join(work, 'restoring'), why: join(work, 'old', WHY) }
}

export async function writeReason({ why }: Staging, reason: string): Promise<void> {
  const file = await open(why, 'w')
  try {
    await file.writeFile(`${reason}\n`)
    await file.sync()
  } finally {
    await file.close()
  }
}

/** Commits the replacement. Call it only when the copy is complete and durable. */
export async function commitReplacement(directory: string): Promise<void> {
  await syncFolder(directory)
  await move(join(directory, WORK), ['restoring'], join(directory, WORK), 'quarantining')
}

/** As `commitReplacement`, for a directory that has no data to quarantine. */
export async function commitFirstData(directory: string): Promise<void> {
  const work = join(directory, WORK)
  await rm(join(work, 'old'), { recursive: true })
  await syncFolder(work)
  await syncFolder(directory)
  await move(work, ['restoring'], work, 'installing')
}

/**
 * Finishes a committed replacement, or discards an uncommitted one. Returns the quarantine path of the old data, if this
 * call moved it there.
 */
export async function settleReplacement(directory: string): Promise<string | null> {
  const work = join(directory, WORK)
  const [old, installing] = [join(work, 'old'), join(work, 'installing')]
  if (existsSync(join(work, 'quarantining'))) {
    const names = await readdir(directory)
    await move(
      directory,
      names.filter((name) => name === IDENTITY_FILE),
      old,
    )
    await move(
      directory,
      names.filter((name) => NODE_DATA.test(name)),
      old,
    )
    await move(work, ['quarantining'], work, 'installing')
  }
  let evidence: string | null = null
  if (existsSync(installing)) {
    if (existsSync(old)) {
      const name = `data-${new Date().toISOString().replaceAll(/[-:.]/g, '')}`
      await mkdir(join(directory, DATA_EVIDENCE), { recursive: true, mode: 0o700 })
      await syncFolder(directory)
      await move(work, ['old'], join(directory, DATA_EVIDENCE), name)
      evidence = `${DATA_EVIDENCE}/${name}`
    }
    const names = await readdir(installing)
    await move(
      installing,
      names.filter((name) => NODE_DATA.test(name)),
      directory,
    )
    await move(
      installing,
      names.filter((name) => name === IDENTITY_FILE),
      directory,
    )
  }
  await rm(work, { recursive: true, force: true })
  return evidence
}

async function move(from: string, names: readonly string[], to: string, newName?: string): Promise<void> {
  for (const name of names) await rename(join(from, name), join(to, newName ?? name))
  await syncFolder(to)
  await syncFolder(from)
}
