/**
 * Tells a disk that is ill for a moment from one that has lost something, for a process that lives on. A start knows
 * only what it reads; here an attempt that fails is repeated later, and what never can be read is damage in the end.
 */
import { StorageError } from '../../base/errors.ts'
import { DiskFault } from '../../env/disk.ts'
import type { Logger } from '../../env/logger.ts'

/** The pauses between them double: a few seconds. */
const ATTEMPTS_MAX = 5

export class FailedReads {
  readonly #logger: Logger
  readonly #byPath = new Map<string, number>()

  constructor(logger: Logger) {
    this.#logger = logger
  }

  /** The path of a file that failed once too often; null: what happened says nothing about the bytes, or not yet. */
  verdict(error: unknown): string | null {
    const path = unreadablePath(error)
    if (path === null) return null
    const attempts = (this.#byPath.get(path) ?? 0) + 1
    this.#byPath.set(path, attempts)
    if (attempts < ATTEMPTS_MAX) return null
    this.#logger.error('treating the unreadable part of a WAL segment as lost', { path, attempts, error })
    return path
  }

  /** All that counts could be read. */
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
