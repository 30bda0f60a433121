/**
 * `scrub.json` in the data directory records when each part was last scrubbed, so that a node that restarts
 * often still completes its passes. If it is missing, all parts are due.
 */
import type { Disk } from '../../env/disk.ts'
import { readAdvice, writeAdvice } from '../../storage/advice-file.ts'

export const SCRUB_FILE = 'scrub.json'

/** Wall clock times, by part. */
export type ScrubTimes = ReadonlyMap<string, number>

export async function readScrubTimes(disk: Disk): Promise<ScrubTimes> {
  const found = await readAdvice(disk, SCRUB_FILE)
  const entries = typeof found === 'object' && found !== null ? Object.entries(found) : []
  return new Map(entries.filter((entry): entry is [string, number] => Number.isSafeInteger(entry[1])))
}

export function writeScrubTimes(disk: Disk, times: ScrubTimes): Promise<void> {
  return writeAdvice(disk, SCRUB_FILE, Object.fromEntries(times))
}
