/**
 * How long the first reads of a large table of texts take after `open()`, and how long the reads of another table wait while the
 * large one is loaded, indexed and compacted. The same reads on the idle node are the baseline.
 *
 *   npm run build && node bench/tables/stalls.ts [--rows 100000] [--words 100] [--library ../dist/index.js]
 */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import type * as Library from '../../src/index.ts'
import { summarize } from '../reports/rounds.ts'
import { printRows, type Row } from '../stores/own-node.ts'
import { randomText, TEXT_QUERY } from './zipf-texts.ts'

const BATCH_ROWS = 500
const PROBE_PAUSE_MS = 2
/** Covers the compactions in memory and on disk, which follow the write that makes them due. */
const COMPACTION_MS_PER_ROW = 0.1

const { values } = parseArgs({
  options: {
    rows: { type: 'string', default: '100000' },
    words: { type: 'string', default: '100' },
    library: { type: 'string', default: '../../dist/index.js' },
  },
})
const { open } = (await import(values.library)) as typeof Library
const rowCount = Number(values.rows)
const dataDir = mkdtempSync(join(tmpdir(), 'holdfast-stalls-'))
const results: Row[] = []

async function forEachBatch(write: (ids: string[]) => Promise<unknown>): Promise<void> {
  for (let from = 0; from < rowCount; from += BATCH_ROWS)
    await write(Array.from({ length: Math.min(BATCH_ROWS, rowCount - from) }, (_, at) => `text-${from + at}`))
}

async function openTables() {
  const db = await open({ dataDir })
  const openedMs = performance.now()
  const texts = await db.tables.create('texts', {
    id: 'string',
    analyzer: 'english',
    schema: { views: 'integer' },
  })
  const other = await db.tables.create('other', { schema: { name: 'string' } })
  const record = (what: string, target: string): void => {
    results.push([`${what} after open()`, target, `${Math.round(performance.now() - openedMs)} ms`])
  }
  return { db, texts, other, record }
}

/** Reads the other table until `work` settles. */
async function probe(during: string, target: string, work: Promise<unknown>): Promise<void> {
  const done = new AbortController()
  const delays: number[] = []
  const read = async (): Promise<void> => {
    do {
      const beganMs = performance.now()
      assert.equal((await tables.other.get([1])).length, 1)
      delays.push(performance.now() - beganMs)
      await sleep(PROBE_PAUSE_MS)
    } while (!done.signal.aborted)
  }
  await Promise.all([read(), work.finally(() => done.abort())])
  const { median, max } = summarize(delays)
  results.push([
    `slowest get of the other table, ${during}`,
    target,
    `${max.toFixed(1)} ms (median ${median.toFixed(1)} ms of ${delays.length})`,
  ])
}

let tables = await openTables()
try {
  await tables.other.insert([{ id: 1, name: 'one' }])
  await forEachBatch((ids) =>
    tables.texts.insert(ids.map((id) => ({ id, views: 0, text: randomText(Number(values.words)) }))),
  )
  await tables.db.close()

  tables = await openTables()
  const { texts, other, record } = tables
  const loaded = texts.get([`text-${rowCount - 1}`]).then((rows) => {
    assert.equal(rows.length, 1)
    record(`first get of ${rowCount} texts`, '≤ 1000 ms')
  })
  // This read includes the start of the search thread and the other table's own load.
  await other.get([1])
  record('first get of the other table', '')
  await probe('load', '≤ 50 ms', loaded)
  const search = () => texts.search(TEXT_QUERY, { fields: [] })
  const hits = search()
  await probe('text indexing', '≤ 50 ms', hits)
  record('first text search', '')
  await probe('idle', '', sleep(2_000))

  const updated = forEachBatch((ids) => texts.update(ids, { views: 1 }))
  await probe('updates of every row', '', updated)
  await probe('compaction', '≤ 50 ms', sleep(COMPACTION_MS_PER_ROW * rowCount))
  assert.deepEqual(await search(), await hits)
  printRows(results)
} finally {
  await tables.db.close()
  rmSync(dataDir, { recursive: true, force: true })
}
