/**
 * Runs the commands of docs/guide/sql-databases.md and docs/guide/export.md#export-all-tables.
 * Needs `bash tools/setup-conda.sh pgvector`.
 */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { Client } from 'pg'
import { postgresServer } from '../../../bench/application/servers.ts'
import { temporaryDirectory } from '../../integration/holdfast-process.ts'
import { MAIN } from '../../support/cli-main.ts'

const PAGES = ['sql-databases', 'export']
  .map((name) => readFileSync(new URL(`../../../docs/guide/${name}.md`, import.meta.url), 'utf8'))
  .join('\n')
const BLOG = `
  CREATE TABLE users (user_id serial PRIMARY KEY, email text NOT NULL UNIQUE, role text NOT NULL DEFAULT 'member'
    CHECK (role IN ('member', 'admin')), credit numeric(10,2),    joined timestamptz NOT NULL DEFAULT now());
  INSERT INTO users (email, joined) VALUES ('a@example.com', '2025-01-01 12:00Z'), ('b@example.com', '2025-02-01 12:00Z')`

const shown = (pattern: RegExp) => pattern.exec(PAGES)?.[1] ?? assert.fail(`the pages have no ${pattern}`)

test('the commands of the guide give the output that it shows', async (t) => {
  const server = await postgresServer(128)
  const sql = new Client(server.url)
  t.after(() => sql.end().then(() => server.stop()))
  await sql.connect()
  await sql.query(BLOG)
  const cwd = await temporaryDirectory(t)
  const run = (command: RegExp) => {
    const words = shown(command)
      .replace(/postgres:\S+/, server.url)
      .split(' ')
    return promisify(execFile)(process.execPath, [MAIN, ...words], { cwd })
  }

  const { stderr } = await run(/^holdfast (.* --dry-run)$/m).then(
    () => assert.fail('the dry run passed'),
    (error: unknown) => error as { stderr: string },
  )
  for (const line of shown(/```text\n(.*?)\n```/s).split('\n'))
    assert(stderr.includes(line.replace(/postgres:\S+/, server.url)), stderr)
  const { stdout } = await run(/^holdfast (.*) > tables\.ts$/m)
  assert.equal(stdout, shown(/```typescript\n(.*?)```/s))
  await run(/^holdfast (export sqlite .*)$/m)
  using exported = new DatabaseSync(join(cwd, 'all.db'))
  assert.deepEqual(
    exported
      .prepare(shown(/^sqlite3 all\.db '(.*)'$/m))
      .all()
      .map(Object.values),
    [
      ['a@example.com', '2025-01-01'],
      ['b@example.com', '2025-02-01'],
    ],
  )
})
