/** The sizes of WAL segments, which start small and grow with the WAL (docs/internals/formats/log.md, "Segment"). */
import { SECTOR_BYTES } from './log-format.ts'
import type { SegmentInfo } from './log-recovery.ts'

export const FIRST_SEGMENT_BYTES = 512 * 1024
/**
 * The least size of the preallocated segment, as a multiple of the first. A start on a full disk releases this segment, and
 * RocksDB needs a little over 4 MiB to open an engine.
 */
const PREALLOCATED_FACTOR = 14
const GROWTH_FACTOR = 3

/** Both are multiples of the sector size. */
export type SegmentSizes = {
  readonly firstSegmentBytes: number
  /** The size at which growth ends. */
  readonly segmentBytes: number
}

/**
 * The size of the segment after `segments`, whose last is the active one. It is a multiple of what the WAL can hold until then,
 * because a start after a crash also needs the space to flush that data.
 */
export function nextSegmentBytes(sizes: SegmentSizes, segments: readonly SegmentInfo[]): number {
  const walBytes = segments.reduce((sum, one) => sum + (one === segments.at(-1) ? one.sizeBytes : one.end), 0)
  const bytes = Math.max(PREALLOCATED_FACTOR * sizes.firstSegmentBytes, GROWTH_FACTOR * walBytes)
  // A corrupt segment may end within a sector.
  const sectors = Math.ceil(bytes / SECTOR_BYTES)
  return Math.min(sizes.segmentBytes, sectors * SECTOR_BYTES)
}

/** The size at which a start uses the preallocated segment. A WAL that has not grown yet starts small again. */
export function reusedSegmentBytes(sizes: SegmentSizes, sizeBytes: number): number {
  const hasGrown =
    sizeBytes >= sizes.segmentBytes || sizeBytes > PREALLOCATED_FACTOR * sizes.firstSegmentBytes
  return hasGrown ? sizeBytes : Math.min(sizeBytes, sizes.firstSegmentBytes)
}
