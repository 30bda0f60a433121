/**
 * The API suite: the cases of every `*-cases` file in this directory, on one database. Cases import only types from
 * `holdfast`, and use names of keys and collections that no other case uses.
 */
import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { extname } from 'node:path'
import type { TestContext } from 'node:test'
import type { Database } from 'holdfast'
import { runReleasedProgram } from './released-program.ts'

/** `reopen` returns another handle on the same database. A file exports its cases under a name that ends in `_CASES`. */
export type Cases = Readonly<Record<string, (db: Database, reopen: () => Promise<Database>) => Promise<void>>>

export async function runSuite(t: TestContext, reopen: () => Promise<Database>): Promise<void> {
  const files = readdirSync(import.meta.dirname).filter((file) =>
    file.endsWith(`-cases${extname(import.meta.url)}`),
  )
  assert(files.length > 0)
  const db = await reopen()
  try {
    for (const file of files) {
      const exported = Object.entries((await import(`./${file}`)) as Record<string, Cases>)
      const cases = exported.flatMap(([name, value]) =>
        name.endsWith('_CASES') ? Object.entries(value) : [],
      )
      assert(cases.length > 0, `${file} exports no cases`)
      for (const [name, run] of cases) await t.test(name, { timeout: 120_000 }, () => run(db, reopen))
    }
    await t.test('a program written against the previous release runs', () => runReleasedProgram(db))
  } finally {
    await db.close()
  }
}
