/** Writes a diagnostic file that only its owner can read. It never overwrites a file, and leaves none after a failure. */
import { constants, existsSync } from 'node:fs'
import { access, open, rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import { type StorageError, storageError } from '../../base/errors/errors.ts'

/** `holdfast-cpu-20270101T120000Z.cpuprofile`. */
export function datedName(kind: string, extension: string): string {
  return `holdfast-${kind}-${new Date().toISOString().replaceAll(/[-:]|\.\d+/g, '')}.${extension}`
}

/** Checks the path before it calls `produce`, which may take minutes. */
export async function writeOutput(path: string, produce: () => Promise<string>): Promise<void> {
  if (existsSync(path)) throw unwritable(path, 'it already exists')
  await access(dirname(path), constants.W_OK).catch(() => {
    throw unwritable(path, 'its directory is missing or not writable')
  })
  const text = await produce()
  const file = await open(path, 'wx', 0o600)
  try {
    await file.writeFile(text)
  } catch (error) {
    await rm(path)
    throw error
  } finally {
    await file.close()
  }
}

function unwritable(path: string, reason: string): StorageError {
  return storageError('invalidConfiguration', {
    message: `cannot create ${path}: ${reason}`,
    hint: 'Name another file with --output.',
  })
}
