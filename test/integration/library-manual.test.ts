import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { readManualProgram } from './library-manual.ts'

for (const page of [
  'library.md',
  'queries.md',
  'indexes.md',
  'atomic.md',
  'transactions.md',
  'queues.md',
  'schema-changes.md',
])
  test(`the examples of docs/guide/${page} give the results that they show`, (t) => {
    const cwd = mkdtempSync(join(tmpdir(), 'holdfast-manual-'))
    t.after(() => rmSync(cwd, { recursive: true }))
    const source = JSON.stringify(new URL('../../src/index.ts', import.meta.url))
    writeFileSync(
      join(cwd, 'manual.mts'),
      readManualProgram(page).replaceAll("from 'holdfast'", `from ${source}`),
    )
    const options = { cwd, encoding: 'utf8', timeout: 120_000 } as const
    const { status, stderr } = spawnSync(process.execPath, ['manual.mts'], options)
    assert.deepEqual({ status, stderr }, { status: 0, stderr: '' })
  })
