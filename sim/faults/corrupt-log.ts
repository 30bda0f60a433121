/**
 * Corrupts a WAL at rest with bit flips, unreadable or stale sectors, and lost or truncated files, and
 * describes what it did.
 *
 * Sectors are zeroed and files truncated only where a complete frame in a later segment proves the loss, and
 * the last segment is never lost while it is in use. At the tail of the WAL, the store cannot tell such a
 * loss from a torn, unacknowledged write or from one that never began (docs/internals/formats/recovery.md).
 */
import { crc32 } from '../../src/base/checksum.ts'
import {
  decodeFrameHeader,
  decodeSegmentHeader,
  FRAME_HEADER_BYTES,
  frameEnd,
  listedGroups,
  SECTOR_BYTES,
  segmentNumber,
} from '../../src/storage/log/log-format.ts'
import { LOG_DIRECTORY } from '../../src/storage/log/open-shared-log.ts'
import type { SimDisk } from '../disk/disk.ts'
import { isUsed, segmentsOf, usedBytes } from '../log/segment-files.ts'
import type { SimRandom } from '../world/random.ts'

const NEWEST_SECTORS = 4
const CORRUPTIONS = ['flip', 'flip', 'flip', 'break', 'lose', 'stale', 'cut', 'unname'] as const

export function corruptLog(disk: SimDisk, random: SimRandom): string {
  const segments = segmentsOf(disk)
  if (segments.length === 0) return 'none: there is no WAL'
  const kind = random.pick(CORRUPTIONS)
  const paths = corruptibleSegments(kind, disk, segments)
  if (paths.length === 0) return 'none: the WAL has only its tail'
  const path = random.pick(paths)
  const used = usedBytes(disk, path)
  switch (kind) {
    case 'flip': {
      const flips = Array.from({ length: random.between(1, 3) }, () => random.below(used))
      for (const offset of flips) disk.flipBit(path, offset, random.below(8))
      return `bits of ${path} flipped at ${flips.join()}`
    }
    case 'break': {
      const sector = random.below(Math.ceil(used / SECTOR_BYTES))
      disk.breakSector(path, sector)
      return `sector ${sector} of ${path} can't be read`
    }
    case 'lose':
      disk.loseFile(path)
      return `${path} lost`
    case 'stale': {
      const sector = random.below(Math.ceil(used / SECTOR_BYTES))
      disk.zeroSector(path, sector)
      return `sector ${sector} of ${path} lost its write`
    }
    case 'cut': {
      const sectors = random.below(Math.ceil(used / SECTOR_BYTES))
      disk.cutFile(path, sectors * SECTOR_BYTES)
      return `${path} truncated to ${sectors} sectors`
    }
    case 'unname': {
      const before = path.replace(/segment$/, 'preparing')
      disk.undoRename(before, path)
      return `${path} renamed back to ${before}`
    }
  }
}

/** Flips a bit in each of the last few sectors written, near their start, because most of the rest is padding. */
export function corruptTail(disk: SimDisk, random: SimRandom): string {
  const path = segmentsOf(disk).findLast((one) => isUsed(disk, one))
  if (path === undefined) return 'none: nothing was written'
  const sectors = Math.ceil(usedBytes(disk, path) / SECTOR_BYTES)
  const flips = Array.from({ length: random.between(1, 3) }, () => {
    const sector = sectors - 1 - random.below(Math.min(sectors, NEWEST_SECTORS))
    return sector * SECTOR_BYTES + random.below(FRAME_HEADER_BYTES + 8)
  })
  for (const offset of flips) disk.flipBit(path, offset, random.below(8))
  return `bits of ${path} flipped at ${flips.join()}`
}

/** The segments in which the store promises to detect this kind of corruption. */
function corruptibleSegments(
  kind: (typeof CORRUPTIONS)[number],
  disk: SimDisk,
  segments: readonly string[],
): readonly string[] {
  if (kind === 'stale' || kind === 'cut') {
    const proof = segments.findLastIndex((path) => beginsWithWholeFrame(disk.bytes(path)))
    return segments.slice(0, Math.max(proof, 0)).filter((path) => isUsed(disk, path))
  }
  if (kind === 'lose' || kind === 'unname') {
    const last = segments.at(-1) as string
    // An unused last segment is the proof that its predecessor existed, so keep it if the predecessor is already lost.
    const isNeeded = isUsed(disk, last) || !segments.map(numberOf).includes(numberOf(last) - 1)
    return isNeeded ? segments.slice(0, -1) : segments
  }
  // A segment that was truncated earlier may be empty.
  return segments.filter((path) => disk.bytes(path).length > 0)
}

function numberOf(path: string): number {
  return segmentNumber(path.slice(LOG_DIRECTORY.length + 1)) as number
}

/**
 * Whether the segment's first frame, which records the previous segment and its end, is complete. A partial frame does not
 * prove that the previous segment existed.
 */
function beginsWithWholeFrame(bytes: Buffer): boolean {
  const opening = decodeSegmentHeader(bytes.subarray(0, SECTOR_BYTES))
  if (opening === null) return false
  const frame = bytes.subarray(SECTOR_BYTES)
  const header = decodeFrameHeader(frame, opening.identity)
  if (header === null || header.number !== 1 || header.previousCrc !== opening.crc) return false
  const end = frameEnd(header.recordBytes, listedGroups(header.groupCount))
  return crc32(frame.subarray(FRAME_HEADER_BYTES, end), opening.crc) === header.frameCrc
}
