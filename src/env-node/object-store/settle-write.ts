/**
 * Finds out what became of a write whose answer was lost.
 *
 * Such a write is repeated, and then perhaps refused because of itself: the name exists, since the first attempt
 * had made it. So each write leaves a mark on its object: an id, and what it took the place of. After such a
 * refusal the object is looked at.
 * - It bears our id: the write has succeeded.
 * - It took the place of the same as ours would have: ours was never there, and is refused.
 * - Anything else: ours may have been there for a moment, and nobody can say.
 *
 * One thing escapes it: a creation that took effect, was deleted by somebody and made again by somebody else, all
 * between two attempts. It counts as refused, which is what is there.
 */
import { randomUUID } from 'node:crypto'
import { type StorageError, storageError } from '../../base/errors.ts'
import type { ObjectInfo, PutCondition } from '../../env/object-store.ts'
import type { StoredObject } from './object-driver.ts'

/** After these, an attempt may have been carried out all the same. */
const DOUBTFUL: ReadonlySet<string> = new Set([
  'connectionLost',
  'connectionFailed',
  'networkTimeout',
  'serviceFailed',
  'cancelled',
  'internalError',
])

export function makeMark(condition: PutCondition | null): string {
  return `${randomUUID()}/${predecessorOf(condition)}`
}

function predecessorOf(condition: PutCondition | null): string {
  if (condition === null) return 'any'
  return condition.kind === 'ifAbsent' ? 'none' : condition.version
}

export type WriteSteps = {
  readonly mark: string
  /** Both throw nothing but `StorageError`s. */
  readonly write: (signal: AbortSignal) => Promise<ObjectInfo>
  readonly look: (signal: AbortSignal) => Promise<StoredObject | null>
}

export class WriteSettlement {
  readonly #steps: WriteSteps
  /** Attempts that may have been carried out, the present one included. */
  #doubts = 0

  constructor(steps: WriteSteps) {
    this.#steps = steps
  }

  /** Whether a write that is given up now may have happened. */
  get isDoubtful(): boolean {
    return this.#doubts > 0
  }

  async attempt(signal: AbortSignal): Promise<ObjectInfo> {
    this.#doubts++
    try {
      return await this.#steps.write(signal)
    } catch (thrown) {
      const error = thrown as StorageError
      if (signal.aborted || DOUBTFUL.has(error.name)) throw error
      this.#doubts--
      // Refused at once, or not refused but put off: nothing to find out.
      if (this.#doubts === 0 || error.retryable) throw error
      const present = await this.#steps.look(signal)
      if (present?.mark === this.#steps.mark) return present.info
      if (this.#isSuccessorOfSame(present)) this.#doubts = 0
      throw error
    }
  }

  #isSuccessorOfSame(present: StoredObject | null): boolean {
    const [, ours] = this.#steps.mark.split('/')
    const [, theirs] = present?.mark?.split('/') ?? []
    return ours !== 'any' && ours === theirs
  }
}

export function outcomeUnknown(location: string, name: string, cause: unknown): StorageError {
  return storageError('outcomeUnknown', {
    message: `${name} in ${location}: the outcome of the write is unknown`,
    cause,
    context: { store: location, object: name },
  })
}
