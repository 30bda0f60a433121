/**
 * Merges consecutive runs of a chain into one new run. The old runs stay in the store while an earlier backup references them.
 *
 * Failure model: no manifest references the new run until its backup completes, so an interrupted merge leaves only garbage.
 */
import assert from 'node:assert/strict'
import { type RunSource, readMerged } from '../objects/run-reader.ts'
import type { Run } from '../objects/run-records.ts'
import type { RunWriter } from '../objects/run-writer.ts'

/** Ends each chunk at its minimum size. A merge is never resumed, so its boundaries need not depend on the records. */
const BOUNDARY_LANE = 0

/** `runs` are oldest first. The result keeps their tombstones, which hide records of the runs before them. */
export async function mergeRuns(
  source: RunSource,
  runs: readonly Run[],
  writer: RunWriter,
  yieldLoop: () => Promise<void>,
): Promise<Run> {
  try {
    for await (const records of readMerged(source, runs)) {
      for (const { key, value } of records) if (writer.add(key, value, BOUNDARY_LANE)) await writer.cut()
      await yieldLoop()
    }
    const merged = await writer.finish()
    assert(merged !== null, 'every run has a record')
    assert(runs.every(({ records }) => records <= merged.records))
    return merged
  } finally {
    await writer.abandon()
  }
}
