/**
 * The time from the start of a node to its first read of a large table, with a warm page cache.
 * `--data-dir` keeps the rows for later runs.
 *
 *   node bench/tables/first-read.ts [--kind uuids|integers|vectors] [--rows 10000000] [--rounds 3] [--data-dir DIR]
 */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { describeRestart, diskMib, fillTable, KINDS, nodeOn, startAndRead } from './large-table.ts'

const { values } = parseArgs({
  options: {
    kind: { type: 'string', default: 'uuids' },
    rows: { type: 'string' },
    rounds: { type: 'string', default: '3' },
    'data-dir': { type: 'string' },
  },
})
const kind = KINDS.find((one) => one === values.kind) ?? assert.fail(`--kind is one of ${KINDS.join(', ')}`)
const rows = Number(values.rows ?? (kind === 'vectors' ? 1_000_000 : 10_000_000))
const directory = values['data-dir'] ?? mkdtempSync(join(tmpdir(), 'holdfast-first-read-'))
const node = nodeOn(directory)

try {
  await node.start()
  await fillTable(node, kind, rows)
  await node.terminate()
  console.log(`${rows} ${kind}: ${diskMib(directory)} MiB on disk`)
  for (let round = 0; round < Number(values.rounds); round++) {
    console.log(describeRestart(await startAndRead(node, kind, rows - 1)))
    await node.terminate()
  }
} finally {
  if (values['data-dir'] === undefined) rmSync(directory, { recursive: true, force: true })
}
