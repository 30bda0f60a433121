/**
 * The time from the start of a node to its first read of a large table, beside the previous release. Both open the same directory in
 * turn, with a warm page cache. `--data-dir` keeps the rows for later runs.
 *
 *   node bench/tables/first-read.ts [--kind uuids|integers|vectors] [--rows 10000000] [--rounds 3] [--data-dir DIR]
 */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { connectOf, entryPointOf, LATEST_RELEASE } from '../../tools/previous-release.ts'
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
const current = nodeOn(directory)
const previous = nodeOn(directory, { program: entryPointOf(LATEST_RELEASE) })

try {
  await current.start()
  await fillTable(current, kind, rows)
  await current.terminate()
  console.log(`${rows} ${kind}: ${diskMib(directory)} MiB on disk`)
  for (let round = 0; round < Number(values.rounds); round++) {
    const before = await startAndRead(previous, kind, rows - 1, await connectOf(LATEST_RELEASE.name))
    await previous.terminate()
    console.log(`${LATEST_RELEASE.name}: ${describeRestart(before)}`)
    const now = await startAndRead(current, kind, rows - 1)
    await current.terminate()
    console.log(
      `this checkout: ${describeRestart(now)}; ${(now.seconds / before.seconds).toFixed(2)}× the time`,
    )
  }
} finally {
  if (values['data-dir'] === undefined) rmSync(directory, { recursive: true, force: true })
}
