/**
 * A node whose threads each have a small JavaScript heap takes many rows with UUIDs, loads them after a restart, and then takes deletes
 * and inserts. `--data-dir` may name the directory of bench/tables/first-read.ts, whose rows then count.
 *
 *   node test/faults/memory-limit/string-ids.ts [--rows 20000000] [--replaced 1000000] [--heap-mib 512] [--data-dir DIR]
 */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { measureHeaps, probeEnvironment } from '../../../bench/probes/thread-profiles.ts'
import {
  describeRestart,
  diskMib,
  fillTable,
  nodeOn,
  rowOf,
  startAndRead,
  withDatabase,
} from '../../../bench/tables/large-table.ts'
import { YOUNG_GENERATION_MIB } from '../../../src/env-node/worker-limits.ts'
import type { Database } from '../../../src/index.ts'

const BATCH_ROWS = 10_000

const { values } = parseArgs({
  options: {
    rows: { type: 'string', default: '20000000' },
    replaced: { type: 'string', default: '1000000' },
    'heap-mib': { type: 'string', default: '512' },
    'data-dir': { type: 'string' },
  },
})
const [rows, replaced, heapMib] = [Number(values.rows), Number(values.replaced), Number(values['heap-mib'])]
const directory = values['data-dir'] ?? mkdtempSync(join(tmpdir(), 'holdfast-string-ids-'))
const environment = probeEnvironment()
environment['NODE_OPTIONS'] += ` --max-old-space-size=${heapMib}`
const node = nodeOn(directory, { environment })
const idOf = (number: number) => rowOf('uuids', number).id

/** Deleting the oldest rows also makes the view compact their segment. */
async function replaceOldest(db: Database): Promise<void> {
  const table = db.tables.get('uuids')
  for (let from = 0; from < replaced; from += BATCH_ROWS) {
    const numbers = Array.from({ length: Math.min(BATCH_ROWS, replaced - from) }, (_, at) => from + at)
    assert.equal(await table.delete(numbers.map(idOf)), numbers.length)
    await table.insert(numbers.map((number) => rowOf('uuids', rows + number)))
  }
}

/** Checks that the table has the rows from `first` on, and that the views' thread has survived under the limit. */
async function verify(phase: string, first: number): Promise<void> {
  await withDatabase(node, async (db) => {
    const table = db.tables.get('uuids')
    const sample = Array.from({ length: BATCH_ROWS }, (_, at) =>
      Math.floor((at * (rows + replaced)) / BATCH_ROWS),
    )
    const present = sample.filter((number) => number >= first && number < first + rows)
    assert.deepEqual(
      await table.get(sample.map(idOf)),
      present.map((number) => rowOf('uuids', number)).sort((left, right) => (left.id < right.id ? -1 : 1)),
    )
    assert.equal(await table.count(), rows)
    assert.deepEqual((await db.health({ timeoutMs: 60_000 })).problems, [])
  })
  assert.doesNotMatch(node.log, /thread died/)
  const heaps = await measureHeaps([node.pid])
  const views = heaps.find(({ thread }) => thread.includes('collections')) ?? assert.fail("no views' thread")
  assert(views.limitMib <= heapMib + YOUNG_GENERATION_MIB, `the views' heap has ${views.limitMib} MiB`)
  const uses = heaps.map(({ thread, usedMib, limitMib }) => `${thread} ${usedMib} of ${limitMib} MiB`)
  console.log(`${phase}; heaps: ${uses.join(', ')}`)
}

try {
  await node.start()
  await fillTable(node, 'uuids', rows)
  await verify(`${rows} rows written`, 0)
  await node.terminate()
  console.log(`${diskMib(directory)} MiB on disk`)
  await verify(`restarted in ${describeRestart(await startAndRead(node, 'uuids', 0))}`, 0)
  await withDatabase(node, replaceOldest)
  await verify(`${replaced} rows deleted and as many inserted`, replaced)
  await node.kill()
  await verify(
    `killed, and restarted in ${describeRestart(await startAndRead(node, 'uuids', rows))}`,
    replaced,
  )
} finally {
  if (node.isRunning) await node.kill()
  if (values['data-dir'] === undefined) rmSync(directory, { recursive: true, force: true })
}
