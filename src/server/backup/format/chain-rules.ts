/**
 * Pure rules for a group's chain of runs: when its newest runs are merged into one, and when a full backup replaces it.
 *
 * Merges work as in a tiered LSM tree. They keep a chain short at any backup interval, so only size and age make a full backup due.
 */
import type { Run } from '../objects/run-records.ts'

/** The most runs per group, including the full one. A restore opens all of them at once. */
const RUNS_MAX = 24
/** From this length on, every backup merges some runs. A chain therefore reaches `RUNS_MAX` only if merges fail. */
const CROWDED_RUNS = RUNS_MAX - 2
/**
 * Runs are merged once they are together this many times as large as the largest of them. A record is thus rewritten only when its run
 * grows by that factor: about five times in 2,000 backups.
 */
const MERGE_GROWTH_MIN = 4
/** Limits incremental bytes as a share of the full runs' bytes, which bounds the extra reads of a restore. */
const CHANGES_SHARE_MAX = 0.5
const FULL_AGE_MAX_MS = 7 * 86_400_000
/** Reading one record by its key costs about as much as scanning this many bytes. */
const LOOKUP_COST_BYTES = 1_024

/** Whether the next backup may be incremental. All groups start new full runs together: see `lastGood`. */
export function mayExtend(groups: readonly (readonly Run[])[], fullAgeMs: number): boolean {
  const full = groups.flatMap((runs) => runs.slice(0, 1))
  const changes = groups.flatMap((runs) => runs.slice(1))
  const isShort = groups.every((runs) => runs.length < RUNS_MAX)
  return isShort && fullAgeMs < FULL_AGE_MAX_MS && bytesOf(changes) <= bytesOf(full) * CHANGES_SHARE_MAX
}

/**
 * The number of changed keys beyond which a scan of the group is cheaper than reading each of them. A scan pays for every record,
 * and for every byte. The runs estimate those bytes: the full run dominates a chain.
 */
export function scanCostOf({
  records,
  runs,
}: {
  readonly records: number
  readonly runs: readonly Run[]
}): number {
  return records + Math.floor(runs.reduce((sum, run) => sum + run.plainBytes, 0) / LOOKUP_COST_BYTES)
}

export function isCrowded(runs: readonly Run[]): boolean {
  return runs.length >= CROWDED_RUNS
}

/**
 * The number of newest runs to merge: 0, or at least 2. The full run is never among them. It chooses as many runs as reach
 * `MERGE_GROWTH_MIN` together. If none do and the chain is crowded, it chooses those that come closest.
 */
export function countToMerge(runs: readonly Run[]): number {
  let [totalBytes, largestBytes] = [0, 0]
  let best = { count: 0, growth: 0 }
  for (const [at, { storedBytes }] of runs.slice(1).toReversed().entries()) {
    totalBytes += storedBytes
    largestBytes = Math.max(largestBytes, storedBytes)
    const growth = Math.min(MERGE_GROWTH_MIN, totalBytes / largestBytes)
    if (at > 0 && growth >= best.growth) best = { count: at + 1, growth }
  }
  return best.growth === MERGE_GROWTH_MIN || isCrowded(runs) ? best.count : 0
}

function bytesOf(runs: readonly Run[]): number {
  return runs.reduce((sum, run) => sum + run.storedBytes, 0)
}
