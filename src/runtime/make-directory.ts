/**
 * Creates a directory and its missing parents durably. Synced files are still lost in a power failure if the
 * entry of their directory is not synced.
 */
import { mkdir } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import { syncFolder } from '../env-node/files/sync-folder.ts'

export async function makeDirectory(path: string, mode?: number): Promise<void> {
  // The outermost new directory; all directories below it on the path are new too.
  const made = await mkdir(path, { recursive: true, ...(mode === undefined ? {} : { mode }) })
  if (made === undefined) return
  const outermost = resolve(made)
  for (let folder = resolve(path); folder.length >= outermost.length; folder = dirname(folder)) {
    await syncFolder(dirname(folder))
  }
}
