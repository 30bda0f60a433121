import assert from 'node:assert/strict'
import { existsSync, globSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { open } from '../../../src/index.ts'
import { temporaryDirectory } from '../holdfast-process.ts'

test('a collection on disk returns the same hits as one in memory, even after its spill file is corrupted', async (t) => {
  const dataDir = await temporaryDirectory(t)
  const files = (): string[] => globSync(join(dataDir, 'indexes', '*.vectors'))
  const db = await open({ dataDir })
  try {
    const rows = Array.from({ length: 15_000 }, (_, id) => ({
      id,
      vector: [Math.sin(id), Math.cos(3 * id), id % 7],
    }))
    const inMemory = await db.tables.create('memory', { dimension: 3 })
    await inMemory.insert(rows)
    const expected = await inMemory.search([1, 2, 3], { limit: 20 })
    assert.deepEqual(files(), [])
    for (const onDisk of [true, false]) {
      await db.tables.create('memory', { dimension: 3, onDisk })
      assert.deepEqual(await inMemory.search([1, 2, 3], { limit: 20 }), expected)
      assert.equal(files().length, Number(onDisk))
    }

    const onDisk = await db.tables.create('disk', { dimension: 3, onDisk: true })
    await onDisk.insert(rows.slice(0, 500))
    await onDisk.search([1, 2, 3])
    assert.deepEqual(files(), [], 'a small collection needs no file')
    await onDisk.insert(rows.slice(500))
    const search = () => onDisk.search([1, 2, 3], { limit: 20 })
    assert.deepEqual(await search(), expected)
    const file = files()[0] ?? assert.fail('there is no spill file')
    writeFileSync(file, readFileSync(file).fill(0x3f))
    assert.deepEqual(await search(), expected)
    assert(!existsSync(file))
    assert.equal(files().length, 1)
    await assert.rejects(
      db.tables.create('other', { dimension: 3, onDisk: 1 as never }),
      /onDisk must be a boolean/,
    )
  } finally {
    await db.close()
  }
  assert.deepEqual(files(), [])
})
