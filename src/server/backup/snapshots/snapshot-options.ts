/** A node's settings for table snapshots. */

export type SnapshotOptions = {
  /** URL of the object store that all nodes share. */
  readonly store: string | null
  /** Whether the writer's lease covers `store`. The node's directory is then new at each start, but no copy of it can use that store. */
  readonly isLeased?: boolean
  /** URL of the data directory. A single-node cluster stores snapshots there if `store` is null. */
  readonly localStore: string | null
  /** How long the snapshots of a dropped table are kept. */
  readonly keepDroppedMs: number
  /** A restore fails after this long without progress. */
  readonly restoreTimeoutMs: number
  /** Target size of a segment before compression. Tests lower it. */
  readonly segmentBytes: number
  /** Target size of a chunk, and of the log entry that imports it. Tests lower it. */
  readonly chunkBytes: number
}

export const SNAPSHOT_DEFAULTS: SnapshotOptions = {
  store: null,
  localStore: null,
  keepDroppedMs: 24 * 3_600_000,
  restoreTimeoutMs: 10 * 60_000,
  segmentBytes: 64 * 1024 * 1024,
  chunkBytes: 768 * 1024,
}
