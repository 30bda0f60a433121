/**
 * A lock that lets one writer at a time check and replace a name, across processes and, on a network file
 * system with locking, across hosts.
 *
 * The operating system holds the lock (through SQLite, as in `../locks/directory-lock.ts`), so it is released when
 * its process exits and is never stale. If the holder is frozen, other writers wait and then fail with
 * `resourceBusy`; they never take the lock over.
 */
import type { DatabaseSync } from 'node:sqlite'
import { setTimeout as delay } from 'node:timers/promises'
import { storageError } from '../../base/errors/errors.ts'
import { openLockFile } from '../locks/sqlite-lock-file.ts'

const SQLITE_BUSY = 5
/** The lock is held for two system calls, so a longer wait means a frozen holder or a hung disk. */
const WAIT_MS_MAX = 10_000
const POLL_MS_MAX = 10

export interface FolderLock {
  /** Runs `work` while holding the lock. */
  hold<Result>(work: () => Promise<Result>): Promise<Result>
  close(): void
}

export function createFolderLock(path: string): FolderLock {
  return new SqliteFolderLock(path)
}

class SqliteFolderLock implements FolderLock {
  readonly #path: string
  #database: DatabaseSync | null = null
  /** Callers in this process queue here, so that only one at a time requests the operating system's lock. */
  #last: Promise<unknown> = Promise.resolve()

  constructor(path: string) {
    this.#path = path
  }

  hold<Result>(work: () => Promise<Result>): Promise<Result> {
    const mine = this.#last.then(async () => {
      const database = await this.#acquire()
      try {
        return await work()
      } finally {
        database.exec('ROLLBACK')
      }
    })
    this.#last = mine.catch(ignore)
    return mine
  }

  close(): void {
    this.#database?.close()
    this.#database = null
  }

  async #acquire(): Promise<DatabaseSync> {
    const deadlineMs = performance.now() + WAIT_MS_MAX
    for (;;) {
      try {
        this.#database ??= openLockFile(this.#path)
        this.#database.exec('BEGIN EXCLUSIVE')
        return this.#database
      } catch (error) {
        if ((error as { errcode?: unknown }).errcode !== SQLITE_BUSY) throw error
        if (performance.now() > deadlineMs) throw this.#busy(error)
      }
      await delay(1 + Math.random() * POLL_MS_MAX)
    }
  }

  #busy(cause: unknown): Error {
    return storageError('resourceBusy', {
      message: `another process holds ${this.#path} for longer than ${WAIT_MS_MAX} ms`,
      cause,
    })
  }
}

function ignore(): void {}
