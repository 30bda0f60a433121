/** Opens the node's shared WAL: recovers the existing segments and starts a new one for appends. */
import { LOG_SEGMENT_BYTES } from '../../base/limits.ts'
import type { Clock } from '../../env/clock.ts'
import type { Disk } from '../../env/disk.ts'
import type { Logger } from '../../env/logger.ts'
import type { Random } from '../../env/random.ts'
import { FIRST_SEGMENT_BYTES, type SegmentSizes } from './segment-sizes.ts'
import { SegmentedLog } from './segmented-log.ts'
import type { SharedLog } from './shared-log.ts'

export const LOG_DIRECTORY = 'log'

export type OpenLogOptions = Partial<SegmentSizes> & {
  readonly disk: Disk
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
  readonly directory?: string
}

/** Rejects with a `DiskFault` if reading the WAL or starting the new segment fails. */
export async function openSharedLog(options: OpenLogOptions): Promise<SharedLog> {
  const { directory = LOG_DIRECTORY, segmentBytes = LOG_SEGMENT_BYTES } = options
  const { firstSegmentBytes = Math.min(FIRST_SEGMENT_BYTES, segmentBytes) } = options
  const log = new SegmentedLog({ ...options, directory, segmentBytes, firstSegmentBytes })
  await log.open()
  return log
}
