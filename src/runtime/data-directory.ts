/**
 * Creates the data directory if it is missing, and locks it for this process.
 *
 * The directory entry is made durable before any content. Otherwise a power loss could remove the directory,
 * and the node would bootstrap a second cluster.
 */
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Logger } from '../env/logger.ts'
import { type DataDirectoryLock, lockDataDirectory } from '../env-node/locks/directory-lock.ts'
import { LOG_DIRECTORY } from '../storage/log/open-shared-log.ts'
import { removeEndpoints } from './endpoints-file.ts'
import { makeDirectory } from './make-directory.ts'
import { SOCKET_DIRECTORY } from './sharing/local-sockets.ts'

export type LockedDirectory = { readonly directory: string; readonly lock: DataDirectoryLock }

export async function acquireDataDirectory(
  directory: string,
  processId: number,
  isEmbedded = false,
): Promise<LockedDirectory> {
  await makeDirectory(directory, 0o700)
  const lock = await lockDataDirectory(directory, processId, { isEmbedded, walDirectory: LOG_DIRECTORY })
  try {
    // Remove the endpoints file and the sockets of a killed process, because they would point clients to closed ports.
    await removeEndpoints(directory)
    await rm(join(directory, SOCKET_DIRECTORY), { recursive: true, force: true })
  } catch (error) {
    lock.release()
    throw error
  }
  return { directory, lock }
}

/**
 * An embedded database usually lies inside a project. Tailwind scans and watches every file that git does not ignore, and Turbopack
 * then fails on a socket.
 */
export async function hideFromGit(directory: string, logger: Logger): Promise<void> {
  try {
    await writeFile(join(directory, '.gitignore'), '*\n', { flag: 'wx' })
  } catch (error) {
    // A node must start on a full disk.
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST')
      logger.warning('.gitignore could not be written to the data directory', { error })
  }
}
