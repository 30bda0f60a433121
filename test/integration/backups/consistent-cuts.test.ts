/** Backups of a real node with 16 groups, while jobs write sharded rows and then complete. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { open } from '../../../src/index.ts'
import { runHoldfast, temporaryDirectory } from '../holdfast-process.ts'

const JOBS = 2_000
const TABLE = { shardBy: 'tenant', schema: { tenant: 'string' } } as const

test('a restored backup has each job or its row', { timeout: 180_000 }, async (t) => {
  const directory = await temporaryDirectory(t)
  const [to, restoredDir] = [join(directory, 'store'), join(directory, 'restored')]
  const ids = Array.from({ length: JOBS }, (_, id) => id)
  await using db = await open({ dataDir: join(directory, 'data'), settings: { groups: 16 } })
  const table = await db.tables.create('results', TABLE)
  const queue = db.queues.get<number>('work')
  const jobIds = await Promise.all(ids.map((id) => queue.add(id)))
  const busy = Promise.withResolvers<void>()
  const worker = queue.work(
    async ({ data: id }) => {
      await table.upsert([{ id, tenant: `t${id}` }])
      if (id === 100) busy.resolve()
    },
    { concurrency: 8 },
  )
  await busy.promise
  const { isConsistent, warning } = await db.backup({ to })
  await worker.stop()

  const { code, err } = await runHoldfast(t, ['backup', 'restore', '--from', to, '--data-dir', restoredDir])
  assert.equal(code, 0, err)
  await using restored = await open({ dataDir: restoredDir })
  const rows = await restored.tables.get('results', TABLE).query({ limit: JOBS })
  const written = new Set(rows.map(({ id }) => id))
  const jobs = await Promise.all(jobIds.map((id) => restored.queues.get('work').get(id)))
  t.diagnostic(`the backup has ${written.size} of ${JOBS} rows`)
  assert.deepEqual(
    ids.filter((id) => !written.has(id) && jobs[id] === null),
    [],
  )
  assert.deepEqual([isConsistent, warning], [true, null])
  assert.doesNotMatch(err, /consistent cut/)
})
