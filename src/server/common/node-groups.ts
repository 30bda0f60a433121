/** The group options that follow from a node's options. */
import { DEFAULT_GROUP_OPTIONS, type GroupOptions } from '../../replica/common/group-options.ts'

/** Shares of the memory limit for the value cache and for unflushed writes. */
const CACHE_SHARE = 0.4
const OVERLAY_SHARE = 0.1
/** The overlay, plus one entry, is written as a single engine batch. */
const OVERLAY_BYTES_MAX = 256 * 1024 * 1024
/** The share for the uncompacted log, which is held in memory. It can triple while the engine is slow to persist. */
const LOG_SHARE = 0.03
const LOG_BYTES_MIN = 8 * 1024 * 1024
const MIB = 1024 * 1024
/**
 * A heartbeat is sent every second tick. Election timeouts are randomized in ticks, so longer ticks would leave too few
 * distinct values, and shorter ones would waste CPU time on an idle node.
 */
const TICKS_PER_HEARTBEAT = 2
const TICK_MS_MIN = 10

/** The options of a node that determine those of its groups. */
export type GroupSettings = {
  readonly heartbeatMs: number
  readonly electionTimeoutMs: number
  readonly maxMemoryBytes: number
  readonly snapshotThresholdBytes?: number | null
  readonly resumeIntervalMs: number
  readonly resumeAttemptsMax: number
  readonly groupOptions?: Partial<GroupOptions>
}

export function groupOptionsOf(options: GroupSettings): GroupOptions {
  const { store, logBytesMax } = DEFAULT_GROUP_OPTIONS
  const logBytes =
    options.snapshotThresholdBytes ??
    Math.min(logBytesMax, Math.max(LOG_BYTES_MIN, Math.floor(options.maxMemoryBytes * LOG_SHARE)))
  const { heartbeatMs, electionTimeoutMs } = options
  const tickMs = Math.max(TICK_MS_MIN, Math.round(heartbeatMs / TICKS_PER_HEARTBEAT))
  return {
    ...DEFAULT_GROUP_OPTIONS,
    tickMs,
    electionTicks: Math.max(2, Math.round(electionTimeoutMs / tickMs)),
    heartbeatTicks: Math.max(1, Math.round(heartbeatMs / tickMs)),
    logBytesMax: logBytes,
    logKeepBytes: Math.floor(logBytes / 4),
    store: {
      ...store,
      cacheBytes: Math.max(4 * MIB, Math.floor(options.maxMemoryBytes * CACHE_SHARE)),
      overlayBytesMax: Math.min(
        OVERLAY_BYTES_MAX,
        Math.max(8 * MIB, Math.floor(options.maxMemoryBytes * OVERLAY_SHARE)),
      ),
    },
    renewal: { pauseMsMax: options.resumeIntervalMs, attemptsMax: options.resumeAttemptsMax },
    ...options.groupOptions,
  }
}
