/** Snapshots through the embedded library. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { open } from '../../../src/index.ts'
import { temporaryDirectory } from '../holdfast-process.ts'

const ROWS = [{ id: 1, vector: [1, 2], name: 'tomato' }]
const SOURCE = { table: 'colors', snapshot: 'first' }

test('a snapshot survives a drop and a restart, and restores into another database', async (t) => {
  const directory = await temporaryDirectory(t)
  {
    const db = await open({ dataDir: join(directory, 'a') })
    t.after(() => db.close())
    await (await db.tables.create('colors', { dimension: 2 })).insert(ROWS)
    await db.snapshots.create('colors', 'first', { description: 'red' })
    await db.tables.drop('colors')
    await db.close()
  }
  const db = await open({ dataDir: join(directory, 'a'), settings: { 'snapshot-keep-dropped': '7d' } })
  t.after(() => db.close())
  const { snapshots } = db
  const progress: number[] = []
  const colors = await snapshots.restore(SOURCE, 'colors', {
    onProgress: (job) => progress.push(job.progress),
  })
  assert.deepEqual([await colors.get([1]), progress.at(-1)], [ROWS, 100])
  assert.partialDeepStrictEqual(await snapshots.jobs(), [{ state: 'Completed', collection: 'colors' }])
  await assert.rejects(snapshots.restore(SOURCE, 'colors'), { code: 'collectionExists' })
  await assert.rejects(snapshots.restore('first' as never, 'copy'), { code: 'parameterInvalid' })
  await assert.rejects(snapshots.create('colors', 'a b'), { code: 'parameterInvalid' })

  const other = await open({ dataDir: join(directory, 'b') })
  t.after(() => other.close())
  const { url, description } = await snapshots.describe('colors', 'first')
  assert.deepEqual(
    [await (await other.snapshots.restore({ url }, 'copy')).get([1]), description],
    [ROWS, 'red'],
  )

  const pin = await snapshots.pin('colors', 'first', { ttlMs: 600_000 })
  await assert.rejects(snapshots.drop('colors', 'first'), { code: 'snapshotPinned' })
  assert.deepEqual(
    [await snapshots.unpin(pin), await snapshots.drop('colors', 'first'), await snapshots.list()],
    [true, true, []],
  )
  assert.equal((await snapshots.collectGarbage()).referencedObjects, 0)
  await Promise.all([db.close(), other.close()])
})
