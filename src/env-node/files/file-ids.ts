/** Identifies a file or directory in a way that survives a rename or a remount, but not a copy. */
import { stat } from 'node:fs/promises'
import { dirname } from 'node:path'

/**
 * One equal ID means the same file. The device number is left out, because it changes when a volume is attached again. The inode
 * number is only a fallback, because a copy on a new volume often gets the same one.
 */
export async function fileIdsOf(path: string): Promise<readonly string[]> {
  const [own, parent] = await Promise.all([
    stat(path, { bigint: true }),
    stat(dirname(path), { bigint: true }),
  ])
  const [inode, created] = [`inode ${own.ino}`, `created ${own.birthtimeNs}`]
  if (own.birthtimeNs <= 0n) return [inode]
  // Without statx(2), Node.js reports the time of the last change as the creation time.
  return [own, parent].some(({ birthtimeNs, ctimeNs }) => birthtimeNs !== ctimeNs)
    ? [created]
    : [inode, created]
}
