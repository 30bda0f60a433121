/** Commits that are mixed with reads on one handle share WAL syncs, and keep the call order. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { connect, open } from '../../../src/index.ts'

const PAIRS = 500
/** The count depends on the speed of the disk. sim/regressions/cluster/call-order.test.ts has a tight bound. */
const SYNCS_MAX = PAIRS / 4

test('commits share WAL syncs', async (t) => {
  await using embedded = await open({ dataDir: ':memory:', listen: { redis: 0, http: 0 }, onLog: () => {} })
  const { redis, http } = embedded.endpoints
  await using remote = await connect(`holdfast://${redis?.host}:${redis?.port}`)
  const syncs = async (): Promise<number> => {
    const metrics = await (await fetch(`http://${http?.host}:${http?.port}/metrics`)).text()
    return Number(/^holdfast_storage_syncs_total\S* (\d+)/m.exec(metrics)?.[1])
  }
  const burst = (name: string, pair: (at: number) => Promise<void>): Promise<void> =>
    t.test(name, async (inner) => {
      const before = await syncs()
      await Promise.all(Array.from({ length: PAIRS }, (_, at) => pair(at)))
      const count = (await syncs()) - before
      inner.diagnostic(`${count} syncs`)
      assert(count > 0 && count <= SYNCS_MAX, `${count} syncs`)
    })

  for (const [name, db] of Object.entries({ open: embedded, connect: remote })) {
    const rows = await db.tables.create(name, { dimension: 2 })
    await burst(`${name}(): unrelated reads and commits`, async (at) => {
      const results = await Promise.all([
        db.keys.get(`absent:${at}`),
        db.atomic().set(`${name}:${at}`, at).commit(),
      ])
      assert.deepEqual(results, [null, { ok: true, replies: ['OK'] }])
    })
    await burst(`${name}(): commits with rows, and reads that see exactly the earlier ones`, async (at) => {
      const [revision, value, result] = await Promise.all([
        db.keys.revision(name),
        db.keys.get(name),
        db
          .atomic()
          .deleteRows(rows, [at - 1])
          // Only a write that replaces whole rows needs no stored state, so only its commit is pipelined.
          .insertRows(rows, [{ id: at, vector: [1, at] }], { onConflict: 'replace' })
          .command('INCR', name)
          .commit(),
      ])
      assert.deepEqual(
        [revision === null, Number(value), result],
        [at === 0, at, { ok: true, replies: [at + 1], inserted: [[at]], updated: [] }],
      )
    })
    assert.deepEqual(await rows.query({ limit: 10, fields: ['id'] }), [{ id: PAIRS - 1 }])
  }
})
