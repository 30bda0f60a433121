/**
 * Divides a scan into kernel calls that several threads run concurrently on the vectors' shared memory. Each call has its
 * own scratch area (a `Lane`) for its row list and scores. The calling thread ranks the scores in row order, so the hits
 * equal those of a serial scan.
 */
import { collectAllowed } from './allowed-rows.ts'
import type { Ranking } from './ranking.ts'
import { BATCH_ROWS, type Kernel, LANE_COUNT, type Lane, type Region } from './region.ts'

/** The kernel functions that scan threads run. They take equally many arguments. */
export const SCAN_FUNCTIONS = ['score', 'estimate'] as const

export type KernelCall = {
  readonly region: Region
  readonly name: (typeof SCAN_FUNCTIONS)[number]
  readonly args: Parameters<Kernel['score']>
}

/** Threads that help with scans. The simulator has none. */
export interface ScanPool {
  /** Whether scans may use the pool now. True only while several queries are pending; a single query runs on one thread. */
  readonly isActive: boolean
  /** Runs at most `LANE_COUNT` calls, and returns when all have finished. */
  run(calls: readonly KernelCall[]): void
}

type ScannedBlock = { readonly region: Region; readonly firstRow: number; readonly count: number }

export type Scan<Block extends ScannedBlock> = {
  readonly blocks: readonly Block[]
  readonly rowBytes: number
  readonly firstRow: number
  readonly endRow: number
  /** The bitmap of allowed rows; null: all rows. */
  readonly words: Uint32Array | null
  /** The kernel's arguments for `count` rows from row `start` of the block. */
  readonly argumentsOf: (block: Block, start: number, count: number, lane: Lane) => KernelCall['args']
}

type Batch = KernelCall & { readonly lane: Lane; readonly first: number; readonly count: number }

/**
 * The vector bytes scored per kernel call: small enough to balance the threads, large enough to amortise the cost of
 * claiming a call.
 */
const CALL_BYTES = 512 * 1024
/** The minimum size of a parallel scan. A smaller scan takes less time than waking a thread. */
export const PARALLEL_BYTES_MIN: number = 2 * CALL_BYTES

export function scanInParallel<Block extends ScannedBlock>(
  pool: ScanPool,
  { blocks, rowBytes, firstRow, endRow, words, argumentsOf }: Scan<Block>,
  ranking: Ranking,
): void {
  const step = words === null ? Math.min(BATCH_ROWS, Math.ceil(CALL_BYTES / rowBytes)) : BATCH_ROWS
  let batches: Batch[] = []
  const flush = (): void => {
    const rows = batches.reduce((sum, { count }) => sum + count, 0)
    if (rows * rowBytes >= PARALLEL_BYTES_MIN) pool.run(batches)
    else for (const { region, args } of batches) region.kernel.score(...args)
    for (const { lane, count, first } of batches)
      ranking.offer(lane.scores, count, first, words === null ? null : lane.picks)
    batches = []
  }
  for (const block of blocks) {
    const blockEnd = Math.min(block.count, endRow - block.firstRow)
    for (let start = Math.max(0, firstRow - block.firstRow); start < blockEnd; start += step) {
      const { region } = block
      const lane = region.lanes[batches.length] as Lane
      const first = block.firstRow + start
      const end = block.firstRow + Math.min(start + step, blockEnd)
      const count = words === null ? end - first : collectAllowed(words, first, end, lane.picks)
      if (count > 0)
        batches.push({
          region,
          name: 'score',
          args: argumentsOf(block, start, count, lane),
          lane,
          first,
          count,
        })
      if (batches.length === LANE_COUNT) flush()
    }
  }
  flush()
}
