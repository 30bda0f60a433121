/**
 * The first frame of a segment: where the log goes on from, and all that the next open must know and might not
 * find out again (docs/internals/formats/log.md, "Records").
 */
import { FrameWriter, type SegmentStart } from './frame-writer.ts'
import type { LogContents } from './log-recovery.ts'
import type { LogDamage, RecoveredGroup } from './shared-log.ts'

/** Behind a segment that was filled: one sector. Of the `losses` that are not settled the first stands for all. */
export function startFrame(start: SegmentStart, losses: readonly LogDamage[]): FrameWriter {
  const frame = new FrameWriter()
  frame.start(start)
  if (losses[0] !== undefined) frame.loss(losses[0])
  return frame
}

/** After the log was read: also the records that move on, and which of the `recovered` groups are damaged. */
export function openingFrame(contents: LogContents, recovered: readonly RecoveredGroup[]): FrameWriter {
  const frame = startFrame({ ...contents.link, floor: contents.floor }, contents.losses)
  for (const record of contents.carried) frame.copy(record.group, record.bytes)
  for (const { group, base, entries, damage } of recovered)
    if (damage !== null) frame.damage(group, base.index + entries.length, damage)
  return frame
}
