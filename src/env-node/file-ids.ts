/** Identifies a file or directory in a way that survives a rename or a remount, but not a copy. */
import { stat } from 'node:fs/promises'

/** The device number is left out, because it changes when a volume is attached again. */
export async function fileIdsOf(path: string): Promise<readonly string[]> {
  const { ino, birthtimeNs } = await stat(path, { bigint: true })
  return birthtimeNs > 0n ? [`inode ${ino}`, `created ${birthtimeNs}`] : [`inode ${ino}`]
}
