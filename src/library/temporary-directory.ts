/**
 * The directories of `':memory:'` databases.
 *
 * Failure model: a process that a signal ends, such as a test runner's worker, leaves its directories behind. The next
 * `':memory:'` database of the same user removes them.
 */
import { mkdtempSync } from 'node:fs'
import { lstat, open as openFile, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { isAlive, LOCK_FILE } from '../env-node/locks/directory-lock.ts'
import { tryLockFile } from '../env-node/locks/file-lock.ts'

const NAME = /^holdfast-memory-(\d+)-\w{6}$/
/**
 * A directory without a lock file or a WAL counts as abandoned after this time. Until then, its node may still be
 * starting.
 */
const STARTUP_MS_MAX = 600_000

export function createTemporaryDirectory(): string {
  return mkdtempSync(join(tmpdir(), `holdfast-memory-${process.pid}-`))
}

/** Removes the directories of processes that have ended. It passes errors to `onError`, and never rejects. */
export async function removeAbandonedDirectories(onError: (error: Error) => void): Promise<void> {
  const report = (error: NodeJS.ErrnoException): undefined => {
    // Another process may be removing the same directory.
    if (error.code !== 'ENOENT') onError(error)
  }
  const parent = tmpdir()
  for (const name of (await readdir(parent).catch(report)) ?? []) {
    const processId = NAME.exec(name)?.[1]
    if (processId !== undefined && !isAlive(Number(processId)))
      await removeIfUnused(join(parent, name)).catch(report)
  }
}

/**
 * Removes the directory unless a node holds its lock. The process ID alone cannot decide, because a process in another
 * PID namespace appears dead.
 */
async function removeIfUnused(directory: string): Promise<void> {
  const stats = await lstat(directory)
  // Windows reports every owner as 0, and gives each user a temporary directory.
  if (!stats.isDirectory() || stats.uid !== (process.geteuid?.() ?? 0)) return
  const names = await readdir(directory)
  if (names.includes('log') && names.includes(LOCK_FILE)) {
    const lock = await openFile(join(directory, LOCK_FILE), 'r+')
    try {
      if (tryLockFile(lock.fd, 'exclusive') !== 'locked') return
    } finally {
      await lock.close()
    }
  } else if (Date.now() - stats.mtimeMs < STARTUP_MS_MAX) return
  await rm(directory, { recursive: true, force: true })
}
