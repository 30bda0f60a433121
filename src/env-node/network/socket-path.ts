/** Reaches Unix sockets in a directory whose path exceeds `sun_path`: 108 bytes on Linux, 104 on macOS. */
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { type PinnedDirectory, pinDirectory } from '../files/file-identity.ts'

/** Leaves 23 bytes of `sun_path` for the socket's path within the directory. */
const DIRECTORY_BYTES_MAX = 80

/** Returns a short, absolute path of the directory, which is valid in this process until `close`. */
export function shortenDirectory(directory: string, platform: string = process.platform): PinnedDirectory {
  const path = resolve(directory)
  if (platform === 'win32' || Buffer.byteLength(path) <= DIRECTORY_BYTES_MAX) return { path, close: () => {} }
  if (platform === 'linux') {
    const pinned = pinDirectory(path)
    if (pinned.path !== path) return pinned
    pinned.close()
  }
  // TMPDIR may itself be too long.
  const parent = mkdtempSync('/tmp/holdfast-link-')
  const close = (): void => {
    process.off('exit', close)
    rmSync(parent, { recursive: true, force: true })
  }
  process.on('exit', close)
  symlinkSync(path, join(parent, 'data'))
  return { path: join(parent, 'data'), close }
}
