/** Syncs a directory, which makes its created, renamed and removed entries durable. */
import { open } from 'node:fs/promises'

export async function syncFolder(path: string): Promise<void> {
  const handle = await open(path, 'r')
  try {
    await handle.sync()
  } finally {
    await handle.close()
  }
}
