/**
 * Creates the data directory if it is missing, and locks it for this process.
 *
 * The directory entry is made durable before any content. Otherwise a power loss could remove the directory,
 * and the node would bootstrap a second cluster.
 */
import { chmod, readdir, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Logger } from '../env/logger.ts'
import { type DataDirectoryLock, lockDataDirectory } from '../env-node/locks/directory-lock.ts'
import { INDEX_DIRECTORY } from '../server/tables/index-copies/index-directory.ts'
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

/** The directories that hold stored data. Other entries may belong to the operator, as may the data directory itself. */
const DATA_DIRECTORY = /^(log|log-history|engines|indexes|backup|snapshots|evidence)$/
const GROUP_AND_OTHERS = 0o077

/**
 * Removes other users' access to the stored data. Earlier releases created `indexes` readable by all, and a copy or a volume
 * mount can loosen any mode. A failure does not prevent the start, because some file systems have no modes.
 */
export async function makeDataPrivate(directory: string, logger: Logger): Promise<void> {
  if (process.platform === 'win32') return
  try {
    for (const name of await readdir(directory)) {
      const path = join(directory, name)
      if (!DATA_DIRECTORY.test(name) || (await isPrivate(path))) continue
      // The directory comes last, so that the next start completes an interrupted correction.
      if (name === INDEX_DIRECTORY) for (const file of await readdir(path)) await restrict(join(path, file))
      await restrict(path)
    }
  } catch (error) {
    logger.warning('other users may be able to read the data directory; restrict it with chmod 700', {
      error,
    })
  }
}

async function isPrivate(path: string): Promise<boolean> {
  return ((await stat(path)).mode & GROUP_AND_OTHERS) === 0
}

async function restrict(path: string): Promise<void> {
  await chmod(path, (await stat(path)).mode & ~GROUP_AND_OTHERS)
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
