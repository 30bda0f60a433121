import { type StorageError, storageError } from '../../base/errors/errors.ts'

/** The error for a node whose identity is in the new cluster while its WAL is still in the old one. No node may join it. */
export function interrupted(clusterId: string): StorageError {
  return storageError('requestRefused', {
    message: 'the recovery of this node from quorum loss was interrupted',
    hint: `Finish it: holdfast cluster unsafe-recover --data-dir DIR --cluster ${clusterId}`,
  })
}
