/** The limits and timings shared by all replicas of a node. */
import type { StateStoreLimits } from '../state/store-limits.ts'

export type ProposerLimits = {
  /** The limit on commands per entry. A larger batch is split into several entries. */
  readonly entryCommandsMax: number
  /** An entry is closed once its commands hold this many bytes. */
  readonly entryBytesMax: number
  /** The limit on commands waiting to be appended. Further commands are rejected. */
  readonly pendingCommandsMax: number
  /** The limit on the total size of the commands waiting to be appended. A single command is accepted whatever its size. */
  readonly pendingBytesMax: number
}

export type ReopenLimits = { readonly pauseMsMax: number; readonly attemptsMax: number }

export type GroupOptions = {
  /** The tick interval of every group: the unit of heartbeat and election timeouts. */
  readonly tickMs: number
  readonly electionTicks: number
  readonly heartbeatTicks: number
  readonly maxMessageBytes: number
  readonly maxInflightMessages: number
  readonly maxInflightBytes: number
  readonly maxUncommittedBytes: number
  readonly maxApplyBytes: number
  readonly maxCampaignLagBytes: number
  /**
   * The maximum apply lag, in entries, at which a follower's gateway still takes the results of forwarded writes from the
   * local log.
   */
  readonly maxFollowLagEntries: number
  readonly proposer: ProposerLimits
  readonly store: StateStoreLimits
  /** The limit on waiting and running reads. Further reads are rejected. */
  readonly readsMax: number
  /** Once the log holds more than this in memory, it is compacted down to `logKeepBytes`. */
  readonly logBytesMax: number
  /** The size of the log tail that compaction retains, so that slightly lagging followers are served from memory. */
  readonly logKeepBytes: number
  /** The size at which a chunk of a snapshot ends. */
  readonly snapshotChunkBytes: number
  /** An empty replica of a group of at least this size is copied as files. For a smaller one, records are as fast. */
  readonly fileCopyBytesMin: number
  readonly renewal: ReopenLimits
  /** The interval between state checks. A check is skipped if nothing was applied since the last one. */
  readonly checkIntervalMs: number
}

const MIB = 1024 * 1024

export const DEFAULT_GROUP_OPTIONS: GroupOptions = {
  tickMs: 10,
  electionTicks: 15,
  heartbeatTicks: 3,
  maxMessageBytes: 1 * MIB,
  maxInflightMessages: 256,
  maxInflightBytes: 32 * MIB,
  maxUncommittedBytes: 256 * MIB,
  maxApplyBytes: 8 * MIB,
  maxCampaignLagBytes: 1 * MIB,
  maxFollowLagEntries: 256,
  proposer: {
    entryCommandsMax: 4_096,
    entryBytesMax: 1 * MIB,
    pendingCommandsMax: 200_000,
    pendingBytesMax: 256 * MIB,
  },
  // Up to 257 records of each flush hold the state hash, so larger flushes have less overhead.
  store: { flushRecords: 2_000, flushBytes: 4 * MIB, overlayBytesMax: 64 * MIB, cacheBytes: 64 * MIB },
  readsMax: 200_000,
  logBytesMax: 16 * MIB,
  logKeepBytes: 4 * MIB,
  snapshotChunkBytes: MIB / 4,
  fileCopyBytesMin: 32 * MIB,
  renewal: { pauseMsMax: 5_000, attemptsMax: 0 },
  checkIntervalMs: 2_000,
}

/** How much of an incoming snapshot a crash may leave unverified. It scales with the log, which bounds other replays too. */
export function checkpointBytesOf({ logBytesMax }: Pick<GroupOptions, 'logBytesMax'>): number {
  return 16 * logBytesMax
}

/** The options for one of `groups` data groups, given the total budget in `options`. */
export function shareOf(options: GroupOptions, groups: number): GroupOptions {
  if (groups <= 1) return options
  const { store } = options
  const share = (bytes: number, least: number): number =>
    Math.max(Math.min(bytes, least), Math.floor(bytes / groups))
  return {
    ...options,
    logBytesMax: share(options.logBytesMax, 2 * MIB),
    logKeepBytes: share(options.logKeepBytes, MIB / 2),
    store: {
      ...store,
      cacheBytes: share(store.cacheBytes, MIB),
      // With few groups, each keeps the full flush size, because larger flushes are cheaper.
      flushBytes: Math.min(store.flushBytes, share(4 * store.flushBytes, MIB)),
      overlayBytesMax: share(store.overlayBytesMax, 8 * MIB),
    },
  }
}
