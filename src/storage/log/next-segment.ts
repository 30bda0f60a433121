/**
 * The segment that the log goes on in when the present one is full: made beside the running log, so that nobody waits
 * for its zeros.
 *
 * Failure model: what could not be made is tried again when it is needed, and only then its failure is the log's.
 */
import assert from 'node:assert/strict'
import type { Logger } from '../../env/logger.ts'
import { type VerifyContext, verifyPrepared } from './log-verify.ts'
import { closeSegment, type FreshSegment, type SegmentFiles } from './segment-files.ts'
import type { RottenPlace } from './shared-log.ts'

export class NextSegment {
  readonly #files: SegmentFiles
  readonly #logger: Logger
  /** Never rejects; null in it: it could not be made. */
  #prepared: Promise<FreshSegment | null> | null = null
  #number = 0

  constructor(files: SegmentFiles, logger: Logger) {
    this.#files = files
    this.#logger = logger
  }

  prepare(number: number, before: Promise<void> = Promise.resolve()): void {
    this.#number = number
    this.#prepared = before
      .then(() => this.#files.create(number))
      .catch((error: unknown) => {
        const fields = { number, error }
        this.#logger.warning('preallocating the next WAL segment failed; retrying when it is needed', fields)
        return null
      })
  }

  async take(number: number): Promise<FreshSegment> {
    const prepared = this.#prepared
    // At once: whoever verifies it must see that it is in use.
    this.#prepared = null
    const next = (await prepared) ?? (await this.#files.create(number))
    assert(next.identity.number === number)
    return next
  }

  /** One that is not as it was made is replaced. */
  async verify(context: VerifyContext): Promise<RottenPlace | null> {
    // What an attempt left behind would be there at the next start.
    if ((await this.#prepared) === null && this.#prepared !== null) this.prepare(this.#number)
    const prepared = this.#prepared
    const segment = await prepared
    if (segment === null || this.#prepared !== prepared) return null
    const { number } = segment.identity
    const place = await verifyPrepared(context, this.#files.path(number), number, segment.sizeBytes)
    // In use meanwhile: the next reading looks at it.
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
