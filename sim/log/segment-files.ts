/** Locates the WAL's data on a simulated disk, for tests that corrupt it. */
import { SECTOR_BYTES } from '../../src/storage/log/log-format.ts'
import { LOG_DIRECTORY } from '../../src/storage/log/open-shared-log.ts'
import type { SimDisk } from '../disk/disk.ts'

const SEGMENT = new RegExp(`^${LOG_DIRECTORY}/\\d+\\.segment$`)

/** The segment paths, oldest first, excluding quarantined segments. */
export function segmentsOf(disk: SimDisk): string[] {
  return disk
    .paths()
    .filter((path) => SEGMENT.test(path))
    .sort()
}

/** The length up to the last non-zero byte, and at least 1. Corruption after that would hit unused bytes. */
export function usedBytes(disk: SimDisk, path: string): number {
  const bytes = disk.bytes(path)
  let end = bytes.length
  while (end > 0 && bytes[end - 1] === 0) end -= 1
  return Math.max(end, 1)
}

/** Whether the segment holds more than its header. */
export function isUsed(disk: SimDisk, path: string): boolean {
  return usedBytes(disk, path) > SECTOR_BYTES
}

export function lastUsedSegment(disk: SimDisk): string {
  return segmentsOf(disk).findLast((path) => isUsed(disk, path)) as string
}
