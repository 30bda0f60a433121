/** Errors about a backup. Each names the affected backup or object. */
import { type StorageError, storageError } from '../../../base/errors/errors.ts'

export const backupError = {
  damaged(location: string, name: string, detail: string, cause?: unknown): StorageError {
    return storageError('backupDamaged', {
      message: `${name} in ${location} is corrupt: ${detail}`,
      context: { location, object: name },
      ...(cause === undefined ? {} : { cause }),
    })
  },

  notFound(location: string, which: string): StorageError {
    return storageError('backupNotFound', { message: `there is no backup ${which} in ${location}` })
  },

  keyMissing(name: string): StorageError {
    return storageError('backupKeyMismatch', {
      message: `backup ${name} is encrypted, and there is no key`,
    })
  },

  wouldBeClearText(reason: string): StorageError {
    return storageError('backupKeyMismatch', {
      message: `refusing to write data in clear text: ${reason}, and no backup-key is set`,
      hint: 'Restart the node with backup-key-file. To stop encrypting, set allow-unencrypted-backups.',
    })
  },

  keyWrong(name: string): StorageError {
    return storageError('backupKeyMismatch', {
      message: `backup ${name} was encrypted with a different key`,
    })
  },
} as const
