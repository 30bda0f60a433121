/** Converts a routing failure into the error that the client receives. */
import { type StorageError, storageError, toStorageError } from '../../base/errors/errors.ts'
import { unreachable } from '../../base/unreachable.ts'
import type { OperationFailure } from './operation.ts'

export function failureError(failure: OperationFailure): StorageError {
  switch (failure.kind) {
    case 'noLeader':
      return storageError('noLeader', {})
    case 'unknown':
      return storageError('outcomeUnknown', {})
    case 'overloaded':
      return storageError('overloaded', {})
    case 'unhealthy':
      return storageError('storageNeedsOperator', { message: failure.reason })
    case 'storage':
      return toStorageError(failure.error)
    case 'replyTooLarge':
      return storageError('valueTooLarge', {
        message: 'the reply exceeds the peer message size limit',
        hint: 'Read it in parts (HSCAN, GETRANGE, MGET with fewer keys), or ask the leader directly.',
      })
    case 'stopping':
      return storageError('nodeDraining', {})
    default:
      return unreachable(failure)
  }
}
