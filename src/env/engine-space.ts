/** The disk and memory usage of a node's open engines, and the compaction that returns deleted data to the filesystem. */

export type EngineUsage = {
  /** Table files and the memtable, including deleted data that is not compacted yet. */
  readonly dataBytes: number
  /** Space that the next flush and the engine's own WAL and info log need beyond what they occupy now. May be negative. */
  readonly flushBytes: number
  /** The engine's diagnostic messages. Absent if it writes none. */
  readonly infoLogBytes?: number
  /** The most temporary space that one compaction can need. */
  readonly compactionBytes: number
  /** Output of a running compaction, and input files that are about to be removed. */
  readonly temporaryBytes: number
  /** Data covered by range deletions since the engine was opened. Never decreases. */
  readonly rangeDeletedBytes: number
  /**
   * The memory by which the index and filter blocks exceed the block cache. They are never evicted, so this grows with the data.
   * Absent if the engine has no block cache.
   */
  readonly cacheOverflowBytes?: number
}

/** `pinned`: an open snapshot or checkpoint still needs the deleted data. `noSpace`: the output would not fit. */
export type CompactionOutcome = 'compacted' | 'pinned' | 'noSpace'

/** Resolves once the memory is set aside, with the function that releases it. Never rejects. */
export type MemoryReserver = (bytes: number) => Promise<() => void>

export interface EngineSpace {
  /** Makes the engines call `reserve` before each compaction that may hold large values. */
  reserveMemoryWith?(reserve: MemoryReserver): void
  /** By engine name. */
  usage(): Promise<ReadonlyMap<string, EngineUsage>>
  /**
   * Drops deleted and overwritten data, unless that needs more than `freeBytes` of temporary space. Rejects with an
   * `EngineFault`; the engine then takes no writes until it is reopened. With `isPurge`, it also rewrites the files that hold only
   * a little garbage, so that no overwritten value remains.
   */
  compact(name: string, freeBytes: number, isPurge?: boolean): Promise<CompactionOutcome>
}
