/** Implements HOLDFAST.BACKUP on a node. */
import { redisErrorLine } from '../../../base/errors/error-edges.ts'
import { storageError, toStorageError } from '../../../base/errors/errors.ts'
import type { BackupControl } from '../../../redis/server-facts.ts'
import { error } from '../../../state/keys/reply.ts'
import type { BackupService } from './backup-service.ts'

export function backupControl(service: BackupService | null): BackupControl {
  return {
    begin: (url, isFull) => {
      try {
        if (service === null)
          throw storageError('invalidConfiguration', { message: 'backups are not available on this node' })
        return service.begin(url, isFull)
      } catch (thrown) {
        return error(redisErrorLine(toStorageError(thrown)))
      }
    },
    status: () => JSON.stringify(service?.status() ?? null),
  }
}
