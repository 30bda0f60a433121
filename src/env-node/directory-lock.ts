/**
 * Ensures one process per data directory: two would write the same WAL and vote twice under one identity.
 *
 * The operating system releases the lock however the process ends, so there is no stale lock to remove and
 * PID reuse is harmless. Node.js has no file lock API, but its built-in SQLite takes an fcntl lock for an
 * exclusive transaction. SQLite is used only for that, and stores nothing.
 *
 * A separate file records the holder's PID for the error message of a second process. It is only a hint and
 * may be stale.
 */
import assert from 'node:assert/strict'
import { open, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { DatabaseSync } from 'node:sqlite'
import { type StorageError, storageError } from '../base/errors/errors.ts'
import { openLockFile } from './sqlite-lock-file.ts'

/** The lock files are dot files, so that a directory that contains only them counts as empty. */
export const LOCK_FILE = '.lock'
export const LOCK_HOLDER_FILE = '.lock-holder'

const SQLITE_BUSY = 5
/** The errno for each SQLite result code, because SQLite does not report it. */
const ERRNO_OF_SQLITE: ReadonlyMap<number, string> = new Map([
  [8, 'EROFS'],
  [10, 'EIO'],
  [13, 'ENOSPC'],
])

/** `isEmbedded`: an application holds the directory through the library. */
export type LockHolder = { readonly processId: number; readonly isEmbedded: boolean }

export interface DataDirectoryLock {
  /** Releasing twice does nothing. */
  release(): void
}

/** The directory must exist. Rejects with `dataDirectoryInUse`, or with the errno of a directory that can't be written. */
export async function lockDataDirectory(
  directory: string,
  processId: number,
  isEmbedded = false,
): Promise<DataDirectoryLock> {
  assert(Number.isSafeInteger(processId) && processId > 0)
  const path = join(directory, LOCK_FILE)
  const database = await openDatabase(path)
  try {
    // Without a journal file the lock needs no free space.
    database.exec('PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE')
    await writeHolder(directory, { processId, isEmbedded })
  } catch (error) {
    database.close()
    const { errcode } = error as { errcode?: unknown }
    if (errcode !== SQLITE_BUSY) throw withErrno(error, errcode)
    throw inUse(directory, await readHolder(directory))
  }
  let isHeld = true
  return {
    release: () => {
      if (isHeld) database.close()
      isHeld = false
    },
  }
}

/**
 * Closing another descriptor of the file would drop this process's POSIX lock, so the file is inspected only
 * after a failure.
 */
async function openDatabase(path: string): Promise<DatabaseSync> {
  try {
    return openLockFile(path)
  } catch (error) {
    // SQLite reports only that the open failed; the file system gives the errno.
    await (await open(path, 'a', 0o600)).close()
    throw error
  }
}

/** The low byte is SQLite's primary result code; the rest is the extended code. */
function withErrno(error: unknown, errcode: unknown): unknown {
  const code = typeof errcode === 'number' ? ERRNO_OF_SQLITE.get(errcode & 0xff) : undefined
  return code === undefined ? error : Object.assign(new Error(`lock: ${code}`, { cause: error }), { code })
}

/** The process that appears to use the directory, or null. Only the lock itself is authoritative. */
export async function findHolder(directory: string): Promise<LockHolder | null> {
  const holder = await readHolder(directory)
  return holder !== null && isAlive(holder.processId) ? holder : null
}

export function isAlive(processId: number): boolean {
  try {
    process.kill(processId, 0)
    return true
  } catch (error) {
    return (error as { readonly code?: unknown }).code === 'EPERM'
  }
}

/** The holder file is only a hint, so a full disk does not fail the lock. */
async function writeHolder(directory: string, { processId, isEmbedded }: LockHolder): Promise<void> {
  try {
    await writeFile(join(directory, LOCK_HOLDER_FILE), `${processId}${isEmbedded ? ' embedded' : ''}\n`)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error
  }
}

async function readHolder(directory: string): Promise<LockHolder | null> {
  try {
    const text = await readFile(join(directory, LOCK_HOLDER_FILE), 'utf8')
    const match = /^(\d{1,10})( embedded)?\n$/.exec(text)
    return match === null ? null : { processId: Number(match[1]), isEmbedded: match[2] !== undefined }
  } catch {
    return null // Not written yet: the message omits the PID.
  }
}

function inUse(directory: string, holder: LockHolder | null): StorageError {
  const who = holder === null ? 'another process' : `process ${holder.processId}`
  return storageError('dataDirectoryInUse', {
    message: `${who} uses the data directory ${directory}`,
    context: { directory, holder: holder?.processId ?? null },
  })
}
