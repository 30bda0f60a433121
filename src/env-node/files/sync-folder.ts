/** Syncs a directory, which makes its created, renamed and removed entries durable. */
import { closeSync, constants, fsyncSync, openSync } from 'node:fs'
import { open } from 'node:fs/promises'

const FLAGS = constants.O_RDONLY | constants.O_DIRECTORY
/** Windows documents no way to sync a directory, so a power loss there can undo such a change. */
const CAN_SYNC = process.platform !== 'win32'

export async function syncFolder(path: string): Promise<void> {
  const handle = await open(path, FLAGS)
  try {
    if (CAN_SYNC) await handle.sync()
  } finally {
    await handle.close()
  }
}

/** For worker threads. */
export function syncFolderBlocking(path: string): void {
  const descriptor = openSync(path, FLAGS)
  try {
    if (CAN_SYNC) fsyncSync(descriptor)
  } finally {
    closeSync(descriptor)
  }
}
