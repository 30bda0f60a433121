/**
 * Builds the first frame of a segment. It records where the WAL continues from, and any findings that the
 * next open needs but might not be able to rediscover (docs/internals/formats/log.md, "Records").
 */
import { FrameWriter, type SegmentStart } from './frame-writer.ts'
import type { LogContents } from './log-recovery.ts'
import type { LogCorruption, RecoveredGroup } from './shared-log.ts'

/** The one-sector start frame for a rotation. It records only the first of `losses`, which represents all of them. */
export function startFrame(start: SegmentStart, losses: readonly LogCorruption[]): FrameWriter {
  const frame = new FrameWriter()
  frame.start(start)
  if (losses[0] !== undefined) frame.loss(losses[0])
  return frame
}

/**
 * The start frame after recovery. It also holds the records copied from the last recovered frame, and a corruption record
 * for each corrupt group.
 */
export function openingFrame(contents: LogContents, recovered: readonly RecoveredGroup[]): FrameWriter {
  const frame = startFrame({ ...contents.link, floor: contents.floor }, contents.losses)
  for (const record of contents.carried) frame.copy(record.group, record.bytes)
  for (const { group, base, entries, corruption } of recovered)
    if (corruption !== null) frame.corruption(group, base.index + entries.length, corruption)
  return frame
}
