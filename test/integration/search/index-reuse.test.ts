/** Index files on a real disk, through a restart, a snapshot restore and rebuilds. */
import assert from 'node:assert/strict'
import { globSync, mkdtempSync, rmSync, statSync, truncateSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { createSimRandom } from '../../../sim/world/random.ts'
import { open } from '../../../src/index.ts'

const OPTIONS = { dimension: 512, analyzer: 'english', vectorIndex: { M: 8, efConstruction: 32 } } as const

test('restarts, restores and rebuilds reuse the index files that fit', { timeout: 180_000 }, async (t) => {
  const dataDir = mkdtempSync(join(tmpdir(), 'holdfast-index-reuse-'))
  let db = await open({ dataDir })
  t.after(async () => {
    await db.close()
    rmSync(dataDir, { recursive: true, force: true })
  })
  const seen = new Set<string>()
  const nextFile = async (extension: string): Promise<string> => {
    for (; ; await sleep(50, null, { signal: t.signal }))
      for (const path of globSync(join(dataDir, 'indexes', `*.${extension}`)))
        if (seen.size < seen.add(path).size) return path
  }
  const random = createSimRandom(1)
  const rows = Array.from({ length: 2_000 }, (_, id) => ({
    id,
    text: `walking w${id % 7} u${id}`,
    vector: Float32Array.from({ length: OPTIONS.dimension }, (_, at) => (at < 8 ? random.next() : 0)),
  }))
  const search = async (name: string): Promise<unknown> => {
    const table = await db.tables.create(name, OPTIONS)
    const vector = rows[5]?.vector ?? assert.fail()
    return Promise.all([table.search('walks w3 u5'), table.search(vector, { limit: 1 })])
  }
  await (await db.tables.create('notes', OPTIONS)).insert(rows)
  const graph = statSync(await nextFile('index')).ino
  const expected = await search('notes')
  await db.close()
  const postings = await nextFile('postings')
  const { mtimeMs, size } = statSync(postings)

  for (const isCorrupt of [false, true]) {
    if (isCorrupt) truncateSync(postings, size - 100)
    db = await open({ dataDir })
    assert.deepEqual(await search('notes'), expected)
    await db.close()
    assert.equal(statSync(postings).mtimeMs !== mtimeMs, isCorrupt, 'only analysis rewrites the file')
  }

  // A restore links its source's files only if the snapshot has none.
  db = await open({ dataDir, settings: { 'backup-skip-indexes': true } })
  await db.snapshots.create('notes', 'saved')
  await db.snapshots.restore({ table: 'notes', snapshot: 'saved' }, 'restored')
  assert.equal(statSync(await nextFile('index')).ino, graph)
  assert.deepEqual(await search('restored'), expected)

  await db.tables.rebuild('notes', OPTIONS)
  assert.equal(statSync(await nextFile('index')).ino, graph)
  assert.deepEqual(await search('notes'), expected)

  await db.tables.rebuild('notes', { ...OPTIONS, vectorIndex: { M: 4, efConstruction: 32 } })
  assert.notEqual(statSync(await nextFile('index')).ino, graph)
})
