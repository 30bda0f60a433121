/**
 * Restarts a node with more rows than it would have accepted under its new memory limit. Rows that still load must stay writable,
 * and rows that do not must load once most of them are listed and deleted.
 *
 *   node test/faults/memory-limit/lowered-limit.ts
 */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Collection, Database, HoldfastError, Row } from '../../../src/index.ts'
import { LimitedCluster, MIB } from './limited-cluster.ts'

const root = mkdtempSync(join(tmpdir(), 'holdfast-lowered-'))
const cluster = new LimitedCluster(root, 1, 2_048)
const range = (count: number, first = 0): number[] => Array.from({ length: count }, (_, at) => first + at)

async function writeReleased(rows: Collection, count: number, rowOf: (id: number) => Row): Promise<void> {
  await rows.release()
  for (let first = 0; first < count; first += 500)
    await rows.insert(range(500, first).map(rowOf), { onConflict: 'replace' })
}

function withVector(dimension: number): (id: number) => Row {
  return (id) => ({ id, vector: new Float32Array(dimension).fill(Math.sin(id), 0, 8).fill(Math.cos(id), 8) })
}

async function withLimit(mib: number, use: (db: Database) => Promise<void>): Promise<void> {
  cluster.cgroups[0]?.setLimit(mib * MIB)
  await cluster.start()
  const db = await cluster.connect()
  await cluster.survive(use(db))
  await db.close()
  await cluster.node().terminate()
}

function isShortage(error: HoldfastError): false {
  if (error.code !== 'memoryExhausted') throw error
  return false
}

try {
  await withLimit(2_048, async ({ tables }) => {
    await writeReleased(await tables.create('rows', { dimension: 768 }), 45_000, withVector(768))
    await writeReleased(await tables.create('vectors', { dimension: 7_500 }), 10_000, withVector(7_500))
    await writeReleased(await tables.create('texts', {}), 10_000, (id) => ({
      id,
      body: 'b'.repeat(30_000),
    }))
    await (await tables.create('small', {})).insert([{ id: 1 }])
  })
  await withLimit(512, async ({ tables }) => {
    const rows = tables.get('rows')
    await rows.load()
    assert.equal(await rows.count(), 45_000)
    await cluster.until(
      'the rows exceed the planned budget',
      async () => ((await cluster.status()).storage.collectionMemory?.usedBytes ?? 0) > 160 * MIB,
    )
    for (const name of ['rows', 'small']) assert.equal(await tables.get(name).update([1], { seen: true }), 1)
    console.log('45,000 rows of 768 dimensions accept updates in 512 MiB')
    await rows.release()
  })
  await withLimit(420, async ({ tables }) => {
    for (const name of ['vectors', 'texts']) {
      const rows = tables.get(name)
      await rows.load()
      if (name === 'vectors') await assert.rejects(rows.count(), { code: 'memoryExhausted' })
      const ids: number[] = []
      for await (const { id } of rows.scan({ fields: [] })) ids.push(id as number)
      assert.deepEqual(ids, range(10_000))
      await rows.delete(ids.filter((id) => id % 100 >= 3))
      const startedMs = performance.now()
      await cluster.until('the rest has loaded', () => rows.count().then(() => true, isShortage))
      assert.equal(await rows.count(), 300)
      console.log(
        `3% of 10,000 ${name} of 30 KB loaded in 420 MiB after ${Math.round(performance.now() - startedMs)} ms`,
      )
    }
  })
} finally {
  await cluster.close()
  rmSync(root, { recursive: true, force: true })
}
