/**
 * The vector indexes of one simulated host. They are exact, so a missed row is a bug and not poor recall.
 * Their files survive restarts. A build takes time, and leaves nothing behind if the process dies during it.
 *
 * Postings files survive restarts too, but may be corrupted. Their reads and writes may fail, and their disk fill up.
 *
 * Both kinds are copied to peers, backups and snapshots, and a copy may fail or arrive corrupt.
 *
 * The thresholds are scaled down from thousands of rows to dozens.
 */

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { READ_PLANNER } from '../../src/api/operations/reads/plan-read.ts'
import { sha256Hex } from '../../src/base/checksum.ts'
import { type Clock, sleep } from '../../src/env/clock.ts'
import type { Logger } from '../../src/env/logger.ts'
import type {
  GraphSettings,
  IndexBase,
  IndexShape,
  NearestIndex,
  VectorBatch,
} from '../../src/env/nearest-index.ts'
import type { IndexStorage } from '../../src/server/tables/index-copies/index-copies.ts'
import { PostingsFiles } from '../../src/server/views/postings-files.ts'
import { SpillFiles } from '../../src/server/views/spill-files.ts'
import { createLocalViews, type TableViews } from '../../src/server/views/table-views.ts'
import { shardOfIndexFile } from '../../src/server/views/vector-indexes/index-file-name.ts'
import type { IndexFolder } from '../../src/server/views/vector-indexes/index-folder.ts'
import { SegmentIndexes } from '../../src/server/views/vector-indexes/segment-indexes.ts'
import { ViewHost } from '../../src/server/views/view-host.ts'
import { MemoryPostingsFolder } from '../../test/support/tables/memory-postings-folder.ts'
import { MemorySpillFile } from '../../test/support/tables/memory-spill-file.ts'
import type { SimRandom } from '../world/random.ts'
import { createIndexDisk, type IndexBytes } from './sim-index-disk.ts'

const POLL_INTERVAL_MS = 250
const BATCH_MS_MAX = 500
/** Writes and reads come between the steps of compaction and text analysis. */
const STEP_PAUSE_MS_MAX = 20
const BUILD_THRESHOLDS = { restNumbersMin: 40, stepRows: 50, searchCostOf: () => 600 }

/** Low, so that the short texts of the workloads go to files too. */
const LONG_VALUE_BYTES_MIN = 16
const WRITE_FAILURE_SHARE = 0.2
const READ_FAULT_SHARE = 0.05
/**
 * The maximum number of spill file read faults per process. It is low because each fault makes a shard unavailable on this
 * host while the shard reloads.
 */
const READ_FAULTS_MAX = 3
/** The probabilities per postings file and restart, per read or write, and per check of the disk space. */
const POSTINGS_FAULTS = { corruption: 0.3, error: 0.01, fullDisk: 0.001 }
const SHA256_DIGITS = 64

type Stored = {
  readonly shape: IndexShape
  readonly settings: GraphSettings
  readonly batches: readonly VectorBatch[]
}

export class SimIndexes {
  /** The vectors that builds have added on this host. */
  builtCount = 0
  /** See `createIndexDisk`. */
  copyFaultShare = 0.03
  readonly #files = new Map<string, Stored>()
  /** Also holds unfinished copies, and copied vector indexes that are corrupt. */
  readonly #postings = new MemoryPostingsFolder()

  get names(): readonly string[] {
    return [...this.#files.keys(), ...this.#postings.names().filter(shardOfIndexFile)]
  }

  /** Creates the views of a new process. They are polled until its clock stops. */
  views(
    clock: Clock,
    random: SimRandom,
    logger: Logger,
  ): { readonly views: TableViews; readonly host: ViewHost } {
    const indexes = new SegmentIndexes(this.#folder(clock, random), logger, BUILD_THRESHOLDS)
    const files = new SpillFiles(
      faultySpillFiles(random.fork('vector files')),
      logger,
      0,
      LONG_VALUE_BYTES_MIN,
    )
    const postings = this.#openPostings(random.fork('postings'), logger)
    const host = new ViewHost(indexes, null, files, undefined, undefined, postings)
    host.planner = READ_PLANNER
    host.lastViewId = random.fork('view IDs').u32() * 2 ** 20
    const pauses = random.fork('maintenance')
    host.maintenance.runWith(function step(steps): void {
      clock.setTimer(pauses.next() * STEP_PAUSE_MS_MAX, () => {
        if (steps.next().done !== true) step(steps)
      })
    })
    const poll = (): void => {
      clock.setTimer(POLL_INTERVAL_MS, () => {
        indexes.poll()
        postings.poll()
        host.retryWrites()
        poll()
      })
    }
    poll()
    return { views: createLocalViews(indexes, host), host }
  }

  /** The storage of a new process, which copies even the smallest files. */
  storage(clock: Clock, random: SimRandom): IndexStorage {
    return {
      disk: createIndexDisk(this.bytes, clock, random, () => this.copyFaultShare),
      rowsMin: 1,
      fileBytesMin: 0,
    }
  }

  get bytes(): IndexBytes {
    const [vectors, others] = [this.#files, this.#postings.files]
    return {
      keys: () => [...vectors.keys(), ...others.keys()],
      get: (name) => {
        const stored = vectors.get(name)
        return stored === undefined ? others.get(name) : encodeIndex(stored)
      },
      set: (name, bytes) => {
        const stored = name.endsWith('.index') ? decodeIndex(bytes) : null
        this.bytes.delete(name)
        return stored === null ? others.set(name, bytes) : vectors.set(name, stored)
      },
      delete: (name) => vectors.delete(name) || others.delete(name),
    }
  }

  #openPostings(random: SimRandom, logger: Logger): PostingsFiles {
    const folder = this.#postings
    for (const name of folder.names())
      if (random.chance(POSTINGS_FAULTS.corruption)) folder.corrupt(name, random)
    folder.shouldFail = () => random.chance(POSTINGS_FAULTS.error)
    folder.space = () => (random.chance(POSTINGS_FAULTS.fullDisk) ? 'full' : 'ample')
    return new PostingsFiles(folder, logger)
  }

  #batchesOf(base: IndexBase | null): readonly VectorBatch[] {
    if (base === null) return []
    const stored = this.#files.get(base.path)
    // As in the product, a file can be removed while a build is reading it.
    if (stored === undefined) throw new Error('the base index is missing')
    assert.deepEqual(stored.shape, base.shape)
    return stored.batches
  }

  #folder(clock: Clock, random: SimRandom): IndexFolder {
    return {
      nearest: {
        build: () => assert.fail('only the builder creates indexes'),
        open: (path, shape) => {
          const stored = this.#files.get(path)
          if (this.#postings.files.has(path)) throw new Error('the copy of the index is corrupt')
          assert(stored !== undefined, 'the index must exist')
          assert.deepEqual(stored.shape, shape)
          return new ExactIndex(stored)
        },
      },
      builder: {
        build: async (path, shape, next, base, _isQuantized, settings = {}) => {
          const batches = [...this.#batchesOf(base)]
          for (;;) {
            await sleep(clock, random.next() * BATCH_MS_MAX)
            const batch = next()
            if (batch === null) break
            if (batch.isSample === true) continue
            batches.push(batch)
            this.builtCount += batch.rows.length
          }
          const count = batches.reduce((sum, { rows }) => sum + rows.length, 0)
          if (count !== shape.count) throw new Error(`an index of ${shape.count} vectors got ${count}`)
          this.#postings.remove(path)
          this.#files.set(path, { shape, settings, batches })
          return { sizeBytes: count, selfRecall: 1 }
        },
        close: async () => {},
      },
      pathOf: (name) => name,
      names: () => this.names,
      link: (existing, name) => {
        this.#files.set(name, this.#files.get(existing) ?? assert.fail('the index was removed'))
      },
      remove: (name) => {
        this.#files.delete(name)
        this.#postings.remove(name)
      },
    }
  }
}

/** A SHA-256 and JSON. The length of V8's own serialization depends on the state of its heap. */
function encodeIndex(stored: Stored): Buffer {
  const json = JSON.stringify(stored, (_, value: unknown) =>
    value instanceof Uint32Array || value instanceof Float32Array ? [...value] : value,
  )
  return Buffer.from(sha256Hex(Buffer.from(json)) + json)
}

/** Null if the bytes are corrupt. */
function decodeIndex(bytes: Buffer): Stored | null {
  const json = bytes.subarray(SHA256_DIGITS)
  if (sha256Hex(json) !== bytes.toString('latin1', 0, SHA256_DIGITS)) return null
  return JSON.parse(json.toString(), (key, value: number[]) => {
    if (key === 'vectors') return Float32Array.from(value)
    return key === 'rows' || key === 'rowIds' ? Uint32Array.from(value) : value
  }) as Stored
}

/** Creates spill files whose writes tear and whose reads fail or return flipped bits. The files do not survive their process. */
function faultySpillFiles(random: SimRandom): () => MemorySpillFile {
  let readFaults = 0
  return () =>
    new MemorySpillFile((operation) => {
      if (operation === 'write') return random.chance(WRITE_FAILURE_SHARE) ? 'error' : null
      if (readFaults === READ_FAULTS_MAX || !random.chance(READ_FAULT_SHARE)) return null
      readFaults += 1
      return random.pick(['error', 'flip'] as const)
    })
}

class ExactIndex implements NearestIndex {
  readonly rowIds: Uint32Array
  readonly settings: GraphSettings
  readonly #stored: Stored

  constructor(stored: Stored) {
    assert.equal(stored.shape.metric, 'L2')
    this.#stored = stored
    this.settings = stored.settings
    this.rowIds = stored.batches.at(-1)?.rowIds ?? assert.fail('the last batch must have the row IDs')
  }

  search(query: Float32Array, limit: number): { readonly rows: Uint32Array; readonly scores: Float32Array } {
    const found = this.#stored.batches.flatMap(({ rows, vectors }) =>
      Array.from(rows, (row, at) => ({ row, score: squaredDistance(query, vectors, at * query.length) })),
    )
    const near = found.toSorted((left, right) => left.score - right.score || left.row - right.row)
    const best = near.slice(0, limit)
    return {
      rows: Uint32Array.from(best, ({ row }) => row),
      scores: Float32Array.from(best, ({ score }) => score),
    }
  }

  close(): void {}
}

function squaredDistance(query: Float32Array, vectors: Float32Array, from: number): number {
  return query.reduce((sum, value, at) => sum + (value - (vectors[from + at] as number)) ** 2, 0)
}
