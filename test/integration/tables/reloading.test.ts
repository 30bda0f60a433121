/** The load of a table on a real node: through its reused buffers, and with a views' thread that cannot start. */
import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Database, open } from '../../../src/index.ts'

const ROWS = 12_000
const BATCH_ROWS = 500

const openNotes = (db: Database) => db.tables.create('notes', { id: 'string', schema: { body: 'string' } })
/** Short and long values, and one that exceeds a page buffer. */
const noteOf = (at: number) => ({
  id: `note-${String(at).padStart(5, '0')}`,
  body: `${at} `.repeat(at === 9_000 ? 1_200_000 : at % 400),
})
const batchFrom = (from: number) => Array.from({ length: BATCH_ROWS }, (_, at) => noteOf(from + at))

test("a crash loop of the views' thread is reported, and the table loads whole once its cause is gone", async (t) => {
  const dataDir = await mkdtemp(join(tmpdir(), 'holdfast-reloading-'))
  let db = await open({ dataDir })
  t.after(async () => {
    await db.close()
    await rm(dataDir, { recursive: true })
  })
  const written = await openNotes(db)
  for (let from = 0; from < ROWS; from += BATCH_ROWS) await written.insert(batchFrom(from))
  await db.close()

  // The thread throws if it cannot create its directory.
  const indexes = join(dataDir, 'indexes')
  await rm(indexes, { recursive: true })
  await writeFile(indexes, '')
  db = await open({ dataDir })
  const count = () => openNotes(db).then((notes) => notes.count())
  await assert.rejects(count(), { code: 'groupUnavailable', message: /keeps crashing/ })
  const { problems } = await db.health({ timeoutMs: 60_000 })
  assert.match(problems[0]?.message ?? '', /^views: .*keeps crashing/)

  await rm(indexes)
  const onRefused = (error: Error): Promise<void> => {
    assert.match(error.message, /keeps crashing/)
    return sleep(100)
  }
  let found: unknown
  while (found === undefined) found = await count().catch(onRefused)
  assert.equal(found, ROWS)
  const notes = await openNotes(db)
  for (let from = 0; from < ROWS; from += BATCH_ROWS)
    assert.deepEqual(await notes.get(batchFrom(from).map(({ id }) => id)), batchFrom(from))
})
