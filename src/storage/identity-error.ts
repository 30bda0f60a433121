/**
 * Errors for a data directory that this node cannot use. All of them abort startup, and none is transient.
 */

import { type StorageError, storageError } from '../base/errors/errors.ts'
import type { NodeId } from '../base/ids.ts'

const FILES_SHOWN_MAX = 5

export const identityError = {
  corrupt(detail: string): StorageError {
    return storageError('checksumMismatch', {
      message: `the identity file in the data directory is corrupt: ${detail}`,
      context: { path: 'identity' },
      healsByItself: false,
      hint:
        'Restore the file from a copy of the directory. Without one, empty the directory and let the node join its ' +
        'cluster as a new one (--join); if it was the only node, restore a backup.',
    })
  },

  newerFormat(found: number, known: number): StorageError {
    return storageError('newerFormat', {
      message: `the data directory was written by a newer version: its format is ${found}, this version knows ${known}`,
      context: { path: 'identity', found, known },
    })
  },

  otherNode(owner: NodeId, asked: NodeId): StorageError {
    return storageError('dataDirectoryOfAnotherNode', {
      message: `the data directory belongs to node ${owner}, but --node-id is ${asked}`,
      context: { owner, asked },
      hint: `Omit --node-id or set it to ${owner}. Each node needs its own directory; never copy one.`,
    })
  },

  alreadyInCluster(clusterId: string): StorageError {
    return storageError('dataDirectoryOfAnotherNode', {
      message: `the data directory already holds the cluster ${clusterId}, created by this node, which cannot join another cluster`,
      context: { clusterId },
      hint: 'Start without --join to keep that cluster, or join with an empty directory.',
    })
  },

  unfinishedRestore(): StorageError {
    return storageError('fileMissing', {
      message: 'the data directory holds an incomplete restore',
      context: { path: 'identity' },
      hint: 'Run holdfast backup restore on this directory again, or choose an empty one with --data-dir.',
    })
  },

  alreadyUsed(owner: NodeId): StorageError {
    return storageError('dataDirectoryOfAnotherNode', {
      message: `the data directory already holds the data of node ${owner}; a restore does not overwrite it`,
      context: { owner },
      hint: 'Choose an empty directory with --data-dir.',
    })
  },

  missing(names: readonly string[]): StorageError {
    const more = names.length > FILES_SHOWN_MAX ? ` and ${names.length - FILES_SHOWN_MAX} more` : ''
    const shown = `${names.slice(0, FILES_SHOWN_MAX).join(', ')}${more}`
    return storageError('fileMissing', {
      message: `the data directory has no identity file but is not empty: it holds ${shown}`,
      context: { path: 'identity' },
      hint:
        'If this is the wrong directory, choose an empty one with --data-dir. If the file was lost, restore it from ' +
        'a copy; a new identity over old data could vote twice, so none is created.',
    })
  },
} as const
