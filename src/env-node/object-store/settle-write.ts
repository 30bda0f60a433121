/**
 * Determines the outcome of a write whose response was lost.
 *
 * The retry of such a write may be rejected because of the write itself: the name exists, since the first
 * attempt created it. So each write stores metadata on its object: a unique ID and the version that it replaced. After a
 * rejection, the stored metadata decides:
 * - It has this write's ID: the write succeeded.
 * - It replaced the same version that this write would have: this write never took effect, and is rejected.
 * - Otherwise this write may have taken effect briefly, and the outcome is unknown.
 *
 * One case is missed: a creation that took effect and was then deleted and recreated by other writers, all
 * between two attempts. It is reported as rejected, which matches the stored state.
 */
import { randomUUID } from 'node:crypto'
import { type StorageError, storageError } from '../../base/errors/errors.ts'
import type { ObjectInfo, PutCondition } from '../../env/object-store.ts'
import type { StoredObject } from './object-driver.ts'

/** After these errors, the attempt may still have taken effect. */
const AMBIGUOUS_ERRORS: ReadonlySet<string> = new Set([
  'connectionLost',
  'connectionFailed',
  'networkTimeout',
  'serviceFailed',
  'cancelled',
  'internalError',
])

export function makeWriteId(condition: PutCondition | null): string {
  return `${randomUUID()}/${predecessorOf(condition)}`
}

function predecessorOf(condition: PutCondition | null): string {
  if (condition === null) return 'any'
  return condition.kind === 'ifAbsent' ? 'none' : condition.version
}

export type WriteSteps = {
  readonly writeId: string
  /** `write` and `inspect` throw only `StorageError`s. */
  readonly write: (signal: AbortSignal) => Promise<ObjectInfo>
  readonly inspect: (signal: AbortSignal) => Promise<StoredObject | null>
}

export class WriteSettlement {
  readonly #steps: WriteSteps
  /** The number of attempts that may have taken effect, including the current one. */
  #ambiguousAttempts = 0

  constructor(steps: WriteSteps) {
    this.#steps = steps
  }

  /** Whether the write may have taken effect if it is abandoned now. */
  get isAmbiguous(): boolean {
    return this.#ambiguousAttempts > 0
  }

  async attempt(signal: AbortSignal): Promise<ObjectInfo> {
    this.#ambiguousAttempts++
    try {
      return await this.#steps.write(signal)
    } catch (thrown) {
      const error = thrown as StorageError
      if (signal.aborted || AMBIGUOUS_ERRORS.has(error.name)) throw error
      this.#ambiguousAttempts--
      // There is no outcome to determine if no earlier attempt can have taken effect, or if the write will be retried.
      if (this.#ambiguousAttempts === 0 || error.retryable) throw error
      const present = await this.#steps.inspect(signal)
      if (present?.writeId === this.#steps.writeId) return present.info
      if (this.#isSuccessorOfSame(present)) this.#ambiguousAttempts = 0
      throw error
    }
  }

  #isSuccessorOfSame(present: StoredObject | null): boolean {
    const [, ours] = this.#steps.writeId.split('/')
    const [, theirs] = present?.writeId?.split('/') ?? []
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
