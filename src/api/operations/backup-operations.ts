/** Backs up the whole database, as `holdfast backup create` does. */
import { mkdir } from 'node:fs/promises'
import { NO_CUT } from '../../server/routing/cut/cut-coordinator.ts'
import type { BackupInfo, BackupOptions } from '../api.ts'
import { checkOptions, invalidArgument } from '../arguments.ts'
import type { AdminContext } from './context.ts'

export type BackupOperations = { backup(options: BackupOptions): Promise<BackupInfo> }

export function backupOperations({ node, toStoreUrl }: AdminContext): BackupOperations {
  return {
    async backup(options) {
      checkOptions('backup()', options, ['to', 'full'])
      const { to, full = false } = options
      if (typeof full !== 'boolean') throw invalidArgument('full must be a boolean')
      if (to !== undefined && (typeof to !== 'string' || to === ''))
        throw invalidArgument('to must be the path of a directory or the URL of an object store')
      const url = to === undefined ? null : toStoreUrl(to)
      if (url !== null && url !== to) await createDestination(url)
      const {
        name,
        location,
        isFull,
        records,
        storedBytes,
        isConsistent = false,
        problem,
      } = await node.backup(url, full)
      const warning = problem ?? (isConsistent ? null : NO_CUT)
      return { name, url: location, isFull, records, storedBytes, isConsistent, warning }
    },
  }
}

/**
 * Creates the destination directory but not its parents, because a missing parent may mean that a disk is not mounted. The
 * backup then reports the missing directory.
 */
async function createDestination(url: string): Promise<void> {
  await mkdir(new URL(url), 0o700).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'EEXIST' && error.code !== 'ENOENT') throw error
  })
}
