/** Opens the node's shared WAL: recovers the existing segments and starts a new one for appends. */
import { LOG_SEGMENT_BYTES } from '../../base/limits.ts'
import type { Clock } from '../../env/clock.ts'
import type { Disk } from '../../env/disk.ts'
import type { Logger } from '../../env/logger.ts'
import type { Random } from '../../env/random.ts'
import { SegmentedLog } from './segmented-log.ts'
import type { SharedLog } from './shared-log.ts'

export const LOG_DIRECTORY = 'log'

export type OpenLogOptions = {
  readonly disk: Disk
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
  readonly directory?: string
  /** Must be a multiple of the 512-byte sector size. */
  readonly segmentBytes?: number
}

/** Rejects with a `DiskFault` if reading the WAL or starting the new segment fails. */
export async function openSharedLog(options: OpenLogOptions): Promise<SharedLog> {
  const { directory = LOG_DIRECTORY, segmentBytes = LOG_SEGMENT_BYTES } = options
  const log = new SegmentedLog({ ...options, directory, segmentBytes })
  await log.open()
  return log
}
