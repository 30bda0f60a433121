/**
 * Lets one writer at a time look at a name and replace it, also when the writers are several processes
 * or, on a network file system with locks, several machines.
 *
 * The operating system holds the lock (through SQLite, as for data directories: `../directory-lock.ts`),
 * so it ends with the process that has it, and nobody has to guess whether a lock is stale. A holder
 * that is frozen makes the others wait, then fail with `resourceBusy`; he is never overtaken.
 */
import type { DatabaseSync } from 'node:sqlite'
import { setTimeout as delay } from 'node:timers/promises'
import { storageError } from '../../base/errors.ts'
import { openLockFile } from '../sqlite-lock-file.ts'

const SQLITE_BUSY = 5
/** Held for two system calls; who waits longer waits for somebody frozen or for a hanging disk. */
const WAIT_MS_MAX = 10_000
const POLL_MS_MAX = 10

export interface FolderLock {
  /** Runs `work` while nobody else runs his. */
  hold<Result>(work: () => Promise<Result>): Promise<Result>
  close(): void
}

export function createFolderLock(path: string): FolderLock {
  return new SqliteFolderLock(path)
}

class SqliteFolderLock implements FolderLock {
  readonly #path: string
  #database: DatabaseSync | null = null
  /** Those of this process queue here: only its first asks the operating system. */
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
    const giveUpMs = performance.now() + WAIT_MS_MAX
    for (;;) {
      try {
        this.#database ??= openLockFile(this.#path)
        this.#database.exec('BEGIN EXCLUSIVE')
        return this.#database
      } catch (error) {
        if ((error as { errcode?: unknown }).errcode !== SQLITE_BUSY) throw error
        if (performance.now() > giveUpMs) throw this.#busy(error)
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
