/**
 * Bounds and reserves the memory of one engine's compactions (docs/internals/design/memory-admission.md#compactions).
 *
 * RocksDB never splits a value between blocks. A compaction holds one block of each level 0 file, one of the next level, and two
 * copies of the block that it writes. Its memory therefore grows with the size of the values and with the number of level 0 files.
 *
 * Failure model: this only delays writes and flushes. If compactions fail, it stops waiting for them.
 */

import { Buffer } from 'node:buffer'
import { setTimeout as sleep } from 'node:timers/promises'
import type RocksDB from 'rocksdb-native'
import { CHECKED_BYTES_MIN } from '../../base/memory-plan.ts'
import type { MemoryReserver } from '../../env/engine-space.ts'
import type { LargestValues } from './largest-values.ts'
import { listTables, NO_KEY, readCounter } from './rocksdb-space.ts'

/** `level0_file_num_compaction_trigger`. */
const TRIGGER_FILES = 4
/** The blocks that a compaction holds beside those of level 0. */
const OTHER_BLOCKS = 3
const POLL_MS = 20

export type CompactionMemoryOptions = {
  readonly largest: LargestValues
  /** Level 0 is compacted early once the blocks of its files exceed this. */
  readonly levelZeroBytesMax: number
  readonly reserve: MemoryReserver
  /** False once the engine is closing or has failed. */
  readonly isWritable: () => boolean
}

export class CompactionMemory {
  readonly #database: RocksDB
  readonly #options: CompactionMemoryOptions
  #startedCount = 0

  constructor(database: RocksDB, options: CompactionMemoryOptions) {
    this.#database = database
    this.#options = options
  }

  /** Whether the engine has a value so large that its compactions need more memory than the node's general reserve covers. */
  get isNeeded(): boolean {
    return this.#options.largest.bytesMax >= CHECKED_BYTES_MIN
  }

  /** Whether a compaction is running, or the next flush would start one. */
  async isDue(): Promise<boolean> {
    return (
      (await readCounter(this.#database, 'num-files-at-level0')) + 1 >= TRIGGER_FILES || this.#isCompacting()
    )
  }

  /**
   * Reserves the memory of a compaction, and then calls `start`, which may cause one. `started` settles as `start` does, and
   * `ended` once the memory is released.
   */
  reserveFor(start: () => Promise<void>): { readonly started: Promise<void>; readonly ended: Promise<void> } {
    const reservation = this.#compactionBytes().then(this.#options.reserve)
    const started = reservation.then(start)
    const ended = started
      .then(async () => {
        // A later reservation covers the same files, so reservations do not accumulate while compactions follow each other.
        const number = ++this.#startedCount
        while (number === this.#startedCount && (await this.#isCompacting())) await sleep(POLL_MS)
      })
      .finally(async () => (await reservation)())
    return { started, ended }
  }

  /** Whether level 0 must be compacted before it gets another large value. */
  async isLevelZeroFull(): Promise<boolean> {
    const { largest, levelZeroBytesMax } = this.#options
    // Listing the files takes time in proportion to the size of the engine.
    const fileCount = (await readCounter(this.#database, 'num-files-at-level0')) + 1
    if (fileCount * largest.bytesMax <= levelZeroBytesMax) return false
    const blocks = (await this.#levelZeroBlocks()).filter((bytes) => bytes >= CHECKED_BYTES_MIN)
    // A compaction may merge level 0 into a single file of that level, so one file is always allowed.
    return blocks.length > 1 && sum(blocks) > levelZeroBytesMax
  }

  /**
   * Makes RocksDB compact level 0 by flushing tiny files until their number triggers it. A manual compaction would rewrite every
   * level. Each file spans all keys, so the compaction must include the other files.
   */
  async drainLevelZero(flush: () => Promise<void>): Promise<void> {
    while ((await this.#canCompact()) && (await this.isLevelZeroFull())) {
      if (await this.#isCompacting()) {
        await sleep(POLL_MS)
        continue
      }
      const batch = this.#database.write({ capacity: 2, autoDestroy: true })
      for (const unusedKey of ['', NO_KEY]) batch.tryDelete(Buffer.from(unusedKey, 'latin1'))
      await batch.flush()
      await flush()
    }
  }

  async #compactionBytes(): Promise<number> {
    return sum(await this.#levelZeroBlocks()) + OTHER_BLOCKS * this.#options.largest.bytesMax
  }

  /** An upper bound on the largest block of each level 0 file. The memtables count as the next file. */
  async #levelZeroBlocks(): Promise<number[]> {
    const memtableBytes = await readCounter(this.#database, 'cur-size-all-mem-tables')
    const files = (await listTables(this.#database)).filter(({ level }) => level === 0)
    return [memtableBytes, ...files.map(({ bytes }) => bytes)].map((bytes) =>
      Math.min(bytes, this.#options.largest.bytesMax),
    )
  }

  async #isCompacting(): Promise<boolean> {
    if (!(await this.#canCompact())) return false
    const pending = await readCounter(this.#database, 'compaction-pending')
    return pending + (await readCounter(this.#database, 'num-running-compactions')) > 0
  }

  async #canCompact(): Promise<boolean> {
    return this.#options.isWritable() && (await readCounter(this.#database, 'background-errors')) === 0
  }
}

function sum(sizes: readonly number[]): number {
  return sizes.reduce((total, bytes) => total + bytes, 0)
}
