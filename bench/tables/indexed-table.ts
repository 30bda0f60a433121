/**
 * The table of `index-copies.ts`: rows with a vector and a short text, in three segments.
 *
 * A segment ends after 2^20 rows, so the load fills the first two with rows that have no vector, and deletes those at the end. As in a
 * table with a long history, the remaining records then no longer show where a segment ends.
 */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { open } from '../../src/index.ts'
import { parseIndexFile } from '../../src/server/views/vector-indexes/index-file-name.ts'
import { SEGMENT_ROWS_MAX } from '../../src/state/tables/view/segment.ts'
import { LatentRows } from '../vectors/latent-rows.ts'
import { randomText } from './zipf-texts.ts'

export const TABLE = 'documents'
const BATCH_ROWS = 2_000
const TEXT_WORDS = 20
/** The node scans a few rows instead of rewriting an index for them. */
const INDEXED_SHARE_MIN = 0.99
const POLL_MS = 5_000

export type TableSize = { readonly rows: number; readonly dimension: number; readonly segments: number }

/** Creates the table in an empty data directory, and waits for its indexes. */
export async function buildTable(dataDir: string, { rows, dimension, segments }: TableSize): Promise<void> {
  const db = await open({ dataDir })
  const options = { dimension, metric: 'L2', optionalVector: true, analyzer: 'english' } as const
  const table = await db.tables.create(TABLE, options)
  const latent = new LatentRows(rows, dimension)
  const segmentRows = Math.ceil(rows / segments)
  let fillerEnd = rows
  for (let first = 0; first < rows; first += segmentRows) {
    const fillerRows = first === 0 ? 0 : Math.max(0, SEGMENT_ROWS_MAX - segmentRows)
    for (const ids of batchesOf(fillerEnd, fillerEnd + fillerRows))
      await table.insert(ids.map((id) => ({ id, text: '' })))
    fillerEnd += fillerRows
    for (const ids of batchesOf(first, Math.min(rows, first + segmentRows))) {
      await table.insert(ids.map((id) => ({ id, text: randomText(TEXT_WORDS), vector: latent.draw([id]) })))
    }
  }
  for (const ids of batchesOf(rows, fillerEnd)) await table.delete(ids)
  for (let indexed = 0; indexed < INDEXED_SHARE_MIN * rows; indexed = indexedRows(dataDir)) {
    console.error(`indexed ${indexed} of ${rows} vectors`)
    await sleep(POLL_MS)
  }
  await db.close()
}

function indexedRows(dataDir: string): number {
  // A file and its successor exist together for a moment.
  const counts = new Map<number, number>()
  for (const file of readdirSync(join(dataDir, 'indexes')).map(parseIndexFile))
    if (file !== null && 'start' in file) counts.set(file.start, file.count)
  return [...counts.values()].reduce((sum, count) => sum + count, 0)
}

/** The IDs in [from, to). */
export function* batchesOf(from: number, to: number): Generator<number[]> {
  for (let first = from; first < to; first += BATCH_ROWS)
    yield Array.from({ length: Math.min(BATCH_ROWS, to - first) }, (_, at) => first + at)
}
