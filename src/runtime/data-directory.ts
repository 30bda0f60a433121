/**
 * Makes the data directory if it is missing, and takes it for this process.
 *
 * Its name is durable before anything in it is: a founder whose directory a power loss took would found
 * a second cluster in its place.
 */
import { type DataDirectoryLock, lockDataDirectory } from '../env-node/directory-lock.ts'
import { removeEndpoints } from './endpoints-file.ts'
import { makeDirectory } from './make-directory.ts'

export type LockedDirectory = { readonly directory: string; readonly lock: DataDirectoryLock }

export async function acquireDataDirectory(directory: string, processId: number): Promise<LockedDirectory> {
  await makeDirectory(directory, 0o700)
  const lock = await lockDataDirectory(directory, processId)
  try {
    // What a process that was killed left behind would send clients to nobody.
    await removeEndpoints(directory)
  } catch (error) {
    lock.release()
    throw error
  }
  return { directory, lock }
}
