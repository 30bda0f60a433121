/**
 * Preallocates the next WAL segment in the background, so that appends do not wait for it to be zero-filled.
 *
 * Failure model: a failed preallocation is retried when the segment is needed. Only a failure of that retry
 * fails the WAL.
 */
import assert from 'node:assert/strict'
import type { Logger } from '../../env/logger.ts'
import { type VerifyContext, verifyPrepared } from './log-verify.ts'
import { closeSegment, type FreshSegment, type SegmentFiles } from './segment-files.ts'
import type { CorruptLocation } from './shared-log.ts'

export class NextSegment {
  readonly #files: SegmentFiles
  readonly #logger: Logger
  readonly #sizeBytes: () => number
  /** Never rejects. Resolves to null if preallocation failed. */
  #prepared: Promise<FreshSegment | null> | null = null
  #number = 0

  constructor(files: SegmentFiles, logger: Logger, sizeBytes: () => number) {
    this.#files = files
    this.#logger = logger
    this.#sizeBytes = sizeBytes
  }

  prepare(number: number, before: Promise<void> = Promise.resolve()): void {
    this.#number = number
    this.#prepared = before
      .then(() => this.#files.create(number, this.#sizeBytes()))
      .catch((error: unknown) => {
        const fields = { number, error }
        this.#logger.warning('preallocating the next WAL segment failed; retrying when it is needed', fields)
        return null
      })
  }

  async take(number: number): Promise<FreshSegment> {
    const prepared = this.#prepared
    // Clear this before awaiting, so that a concurrent `verify` sees that the segment is in use.
    this.#prepared = null
    const next = (await prepared) ?? (await this.#files.create(number, this.#sizeBytes()))
    assert(next.identity.number === number)
    return next
  }

  /** Verifies the preallocated segment, and replaces it if it is corrupt. */
  async verify(context: VerifyContext): Promise<CorruptLocation | null> {
    // Retry a failed preallocation, or the next startup would find its leftovers.
    if ((await this.#prepared) === null && this.#prepared !== null) this.prepare(this.#number)
    const prepared = this.#prepared
    const segment = await prepared
    if (segment === null || this.#prepared !== prepared) return null
    const { number } = segment.identity
    const place = await verifyPrepared(context, this.#files.path(number), number, segment.sizeBytes)
    // If the segment became active meanwhile, the next scrub checks it.
    if (place === null || this.#prepared !== prepared) return null
    this.prepare(number, closeSegment(segment, this.#logger))
    return place
  }

  async close(): Promise<void> {
    const segment = await this.#prepared
    this.#prepared = null
    if (segment !== null) await closeSegment(segment, this.#logger)
  }
}
