/**
 * Lists and removes the backups in a location, and garbage collects runs that no backup references.
 *
 * Garbage collection fails closed: an unreadable manifest could reference any run, so none is removed while
 * one exists.
 */
import type { Buffer } from 'node:buffer'
import { StorageError } from '../../base/errors/errors.ts'
import type { ListPage, ObjectStore } from '../../env/object-store.ts'
import { backupError } from '../objects/backup-error.ts'
import { objectsUnder } from '../objects/store-prefix.ts'
import { isBackupName, timeOfName } from './backup-name.ts'
import { decodeManifest, type Manifest, referencedRuns } from './manifest.ts'
import type { StoredBackup } from './retention.ts'

const BACKUPS = 'backups/'
const RUNS = 'runs/'
const PAGE_OBJECTS = 1_000
const READS_AT_ONCE = 8
/** Sorts after every hexadecimal hash. */
const LAST_NAME = 'z'

export function manifestObject(name: string): string {
  return `${BACKUPS}${name}`
}

export async function listBackupNames(store: ObjectStore): Promise<readonly string[]> {
  const names: string[] = []
  for await (const { name: object } of objectsUnder(store, BACKUPS)) {
    const name = object.slice(BACKUPS.length)
    if (isBackupName(name)) names.push(name)
  }
  return names
}

/** Oldest first. Backups with a corrupt manifest are included, with `manifest: null`. */
export async function listBackups(store: ObjectStore): Promise<readonly StoredBackup[]> {
  const names = await listBackupNames(store)
  const backups: StoredBackup[] = []
  for (let at = 0; at < names.length; at += READS_AT_ONCE) {
    const found = await Promise.all(
      names.slice(at, at + READS_AT_ONCE).map((name) => readStored(store, name)),
    )
    for (const backup of found) if (backup !== null) backups.push(backup)
  }
  return backups.sort((left, right) => left.madeMs - right.madeMs || (left.name < right.name ? -1 : 1))
}

export type FoundManifest = { readonly manifest: Manifest; readonly bytes: Buffer }

/** Fails with `backupNotFound` or `backupDamaged`. */
export async function readManifest(store: ObjectStore, name: string): Promise<FoundManifest> {
  const object = manifestObject(name)
  const bytes = await getOrNull(store, object)
  if (bytes === null) throw backupError.notFound(store.location, name)
  return { manifest: decodeManifest(bytes, store.location, object), bytes }
}

async function readStored(store: ObjectStore, name: string): Promise<StoredBackup | null> {
  try {
    const { manifest } = await readManifest(store, name)
    return { name, madeMs: manifest.madeMs, manifest }
  } catch (error) {
    // Removed since it was listed.
    if (isNamed(error, 'backupNotFound')) return null
    if (isNamed(error, 'backupDamaged')) return { name, madeMs: timeOfName(name), manifest: null }
    throw error
  }
}

/**
 * Deletes only the manifests. A backup no longer exists once its manifest is gone, even if its runs remain.
 */
export async function removeBackups(store: ObjectStore, names: readonly string[]): Promise<void> {
  for (const name of names) await store.delete([manifestObject(name)])
}

/**
 * Removes every run that no manifest references, and returns their count. `hold` confirms that the caller still has the
 * lease. A process could stall after that check and resume without the lease, so it removes only runs that it listed before
 * reading the manifests, which excludes the runs of a new lease holder.
 */
export async function removeGarbage(store: ObjectStore, hold: () => Promise<void>): Promise<number> {
  const ids = await listRuns(store)
  await hold()
  const backups = await listBackups(store)
  if (backups.some(({ manifest }) => manifest === null)) return 0
  const named = new Set(
    backups.flatMap(({ manifest }) => referencedRuns(manifest as Manifest).map(({ id }) => id)),
  )
  const garbage = ids.filter((id) => !named.has(id))
  for (const id of garbage) {
    await hold()
    await removeRun(store, id, new Set())
  }
  return garbage.length
}

async function listRuns(store: ObjectStore): Promise<readonly string[]> {
  const ids: string[] = []
  let page: ListPage = { limit: 1 }
  for (;;) {
    const [next] = await store.list(RUNS, page)
    if (next === undefined) return ids
    const id = next.name.split('/')[1] ?? ''
    page = { after: `${RUNS}${id}/${LAST_NAME}`, limit: 1 }
    ids.push(id)
  }
}

/** Removes all objects of the run except `kept`. */
export async function removeRun(store: ObjectStore, id: string, kept: ReadonlySet<string>): Promise<void> {
  let page: string[] = []
  for await (const { name: object } of objectsUnder(store, `${RUNS}${id}/`)) {
    if (kept.has(object)) continue
    page.push(object)
    if (page.length < PAGE_OBJECTS) continue
    await store.delete(page)
    page = []
  }
  if (page.length > 0) await store.delete(page)
}

async function getOrNull(store: ObjectStore, object: string): Promise<Buffer | null> {
  try {
    return await store.get(object)
  } catch (error) {
    if (isNamed(error, 'objectMissing')) return null
    throw error
  }
}

function isNamed(error: unknown, name: string): boolean {
  return error instanceof StorageError && error.name === name
}
