/** Each statement of a commit, and each row of a statement, takes effect after the earlier ones. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Database } from '../../../src/api/api.ts'
import { increment } from '../../../src/api/increment.ts'
import { createRequest, ofCollection } from '../../workloads/rows/row-messages.ts'
import { runConnected } from './connect-scenario.ts'

type Execute = (method: string, request: object) => Promise<unknown>

const rowOf = (id: number, serial: number, n = 0) => ({ id, serial, n, place: [1, 0] })

/** With `isKeyed`, `serial` is the partition key of `rows`. */
function scenario(
  title: string,
  shape: { shardCount: number; isKeyed: boolean },
  script: (db: Database, execute: Execute) => Promise<void>,
): void {
  test(title, () =>
    runConnected({ seed: title, nodes: 1 }, async ({ cluster, connect }) => {
      const execute: Execute = async (method, request) =>
        cluster.nodes[0]?.running?.milvus.execute(method, { ...ofCollection('rows'), ...request })
      await execute('CreateCollection', createRequest('rows', { ...shape, isAutoId: false, counters: ['n'] }))
      await execute('LoadCollection', {})
      await script(await connect(), execute)
    }),
  )
}

const PLAIN = { shardCount: 1, isKeyed: false }

scenario('a delete by ID with a limit runs in call order', PLAIN, async (db) => {
  const rows = db.tables.get('rows')
  await db
    .atomic()
    .upsertRows(rows, [rowOf(1, 0)])
    .deleteRows(rows, [1], { limit: 1 })
    .commit()
  assert.equal(await rows.count(), 0)
  await db
    .atomic()
    .deleteRows(rows, [1], { limit: 1 })
    .upsertRows(rows, [rowOf(1, 0)])
    .commit()
  assert.equal(await rows.count(), 1)
})

scenario('two deletes with a limit remove different rows', PLAIN, async (db) => {
  const rows = db.tables.get('rows')
  for (const selection of [[1, 2, 3], { where: { serial: 0 } }]) {
    await rows.upsert([1, 2, 3].map((id) => rowOf(id, 0)))
    const commit = db.atomic()
    for (let count = 0; count < 2; count++)
      if (Array.isArray(selection)) commit.deleteRows(rows, selection, { limit: 1 })
      else commit.deleteManyRows(rows, selection, { limit: 1 })
    await commit.commit()
    assert.deepEqual(await rows.get([1, 2, 3], { fields: ['id'] }), [{ id: 3 }])
  }
})

scenario(
  'a repeated ID with different partition keys keeps its last row',
  { shardCount: 3, isKeyed: true },
  async (db) => {
    const rows = db.tables.get('rows')
    for (let other = 1; other < 8; other++)
      for (const serials of [
        [0, other],
        [other, 0],
        [0, other, 0],
      ]) {
        await rows.upsert(serials.map((serial, at) => rowOf(1, serial, at)))
        assert.deepEqual(await rows.get([1], { fields: ['n'] }), [{ id: 1, n: serials.length - 1 }])
      }
  },
)

scenario(
  'a commit updates the rows that it has inserted into a table with named partitions',
  { shardCount: 3, isKeyed: false },
  async (db, execute) => {
    await execute('CreatePartition', { partition_name: 'named' })
    for (const length of [1, 8, 300]) {
      const inserted = Array.from({ length }, (_, at) => rowOf(1_000 * length + at, length))
      const where = { serial: length }
      const result = await db
        .atomic()
        .insertRows('rows', inserted)
        .updateManyRows('rows', { where }, { n: increment(1) })
        .commit()
      assert.deepEqual(result.ok && result.updated, [length])
      assert.equal(await db.tables.get('rows').count({ where: { ...where, n: 1 } }), length)
    }
  },
)
