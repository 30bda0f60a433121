/**
 * Distinguishes transient read errors from data loss in a running process. Startup must decide on a single
 * read. A running process retries later, and treats data as corrupt only if it stays unreadable.
 */
import { StorageError } from '../../base/errors/errors.ts'
import { DiskFault } from '../../env/disk.ts'
import type { Logger } from '../../env/logger.ts'

/**
 * The number of failed reads after which a file counts as corrupt. The backoff between attempts doubles, for a total of a
 * few seconds.
 */
const ATTEMPTS_MAX = 5

export class FailedReads {
  readonly #logger: Logger
  readonly #byPath = new Map<string, number>()

  constructor(logger: Logger) {
    this.#logger = logger
  }

  /**
   * Returns the file's path once it has failed `ATTEMPTS_MAX` times. Returns null before that, and for errors
   * that say nothing about the file's contents.
   */
  recordFailure(error: unknown): string | null {
    const path = unreadablePath(error)
    if (path === null) return null
    const attempts = (this.#byPath.get(path) ?? 0) + 1
    this.#byPath.set(path, attempts)
    if (attempts < ATTEMPTS_MAX) return null
    this.#logger.error('treating the unreadable part of a WAL segment as lost', { path, attempts, error })
    return path
  }

  /** Call after all live data was read successfully. */
  clear(): void {
    this.#byPath.clear()
  }
}

function unreadablePath(error: unknown): string | null {
  if (error instanceof DiskFault)
    return error.operation === 'read' && error.errno === 'EIO' ? error.path : null
  if (!(error instanceof StorageError) || error.name !== 'checksumMismatch') return null
  const { path } = error.context
  return typeof path === 'string' ? path : null
}
