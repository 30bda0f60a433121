import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { readManualFiles, readManualProgram } from '../library-manual.ts'

for (const page of [
  'keys.md',
  'tables.md',
  'search.md',
  'errors.md',
  'testing.md',
  'deploying.md',
  'growing.md',
  'library.md',
  'queries.md',
  'user-input.md',
  'indexes.md',
  'migrations.md',
  'constraints.md',
  'transactions.md',
  'procedures.md',
  'relations.md',
  'reports.md',
  'sharded-tables.md',
  'queues.md',
  'schema-changes.md',
])
  test(`the examples of docs/guide/${page} give the results that they show`, (t) => {
    const cwd = mkdtempSync(join(tmpdir(), 'holdfast-manual-'))
    t.after(() => rmSync(cwd, { recursive: true }))
    const source = JSON.stringify(new URL('../../../src/index.ts', import.meta.url))
    const files = { ...readManualFiles(page), 'manual.mts': readManualProgram(page) }
    for (const [name, text] of Object.entries(files))
      writeFileSync(join(cwd, name), text.replaceAll(/from 'holdfast(\/connect)?'/g, `from ${source}`))
    const backups = join(cwd, 'backups')
    mkdirSync(backups)
    const env = { TMPDIR: tmpdir(), BACKUP_URL: pathToFileURL(backups).href }
    const options = { cwd, env, encoding: 'utf8', timeout: 120_000, killSignal: 'SIGKILL' } as const
    const { status, stdout, stderr } = spawnSync(process.execPath, ['manual.mts'], options)
    assert.deepEqual({ status, stderr }, { status: 0, stderr: '' }, stdout + stderr)
  })
