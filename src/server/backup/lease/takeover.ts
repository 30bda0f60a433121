/** What the start of a node with `restore-if-empty` has prepared before the node opens its data directory. */
import { type StorageError, storageError, toStorageError } from '../../../base/errors/errors.ts'
import type { StoredHeader } from '../format/archive-object.ts'
import type { WriterRecord } from '../format/writer-record.ts'
import type { RunSource } from '../objects/run-reader.ts'
import type { LeaseRequest, WriterLease } from './writer-lease.ts'

/** The attempts of one start. An old copy of a directory, and then an archive that cannot be continued, each cost one. */
export const START_ATTEMPTS_MAX = 4

/** The caller starts the node with it, and closes the lease if that fails. */
export type Takeover = {
  readonly lease: WriterLease
  readonly source: RunSource
  /** Throws if this process lacks a secret that the record requires. */
  readonly checkRecord: (record: WriterRecord | null) => void
} & (
  | {
      /** The directory has the state at `head`. The node follows the archive from there, loads its tables, and only then asks for the lease. */
      readonly kind: 'follows'
      readonly head: StoredHeader
      /** Whether another instance may be serving meanwhile. */
      readonly hasHolder: boolean
      readonly role: LeaseRequest['role']
      /** See `LeaseRequest.hasPassword`. */
      readonly hasPassword: boolean | null
    }
  | {
      /** The process holds the lease, and the node stores the directory's state before it serves. */
      readonly kind: 'holds'
    }
)

/** Marks the failure of a start that a new attempt overcomes, because it decides again what to do with the data directory. */
export function startAgainError(thrown: unknown): StorageError {
  const cause = toStorageError(thrown)
  const { message, hint, context } = cause
  return storageError(cause.name, { message, hint, cause, context: { ...context, startsAgain: true } })
}

export function startsAgain(thrown: unknown): boolean {
  return toStorageError(thrown).context['startsAgain'] === true
}
