import { type StorageError, storageError } from '../../base/errors/errors.ts'

/** The node has left its old cluster, and its log has not: whoever joined it would be lost between the two. */
export function interrupted(clusterId: string): StorageError {
  return storageError('requestRefused', {
    message: 'the recovery of this node from a lost majority was interrupted',
    hint: `Finish it: holdfast cluster unsafe-recover --data-dir DIR --cluster ${clusterId}`,
  })
}
