/** A commit repeats the reads of its transaction at most once, and equal rows then have equal digests. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { gt, lt } from '../../../src/api/operators.ts'
import { ShardView } from '../../../src/state/tables/view/shard-view.ts'
import { runConnected } from './connect-scenario.ts'

const TABLE = { schema: { n: 'integer', note: 'string?' } } as const

for (const [kind, where] of Object.entries({ 'an equality': { n: 999 }, 'a range': { n: gt(998) } }))
  test(`a callback that has read with ${kind} runs again only if the result has changed`, ({ mock }) =>
    runConnected({ seed: kind, nodes: 1 }, async ({ connect }) => {
      const db = await connect()
      const outside = await (await connect()).tables.create('rows', TABLE)
      await outside.insert(Array.from({ length: 1_000 }, (_, id) => ({ id, n: id })))
      const queries = mock.method(ShardView.prototype, 'read').mock
      const after = async (interfere: () => unknown): Promise<object> => {
        queries.resetCalls()
        const result = await db.transaction(async (tx) => {
          const found = await tx.table('rows').query({ where, fields: ['n'] })
          if (tx.attempt === 1) await db.outside(interfere)
          await tx.table('rows').upsert([{ id: -1, n: found.length }])
          return { attempts: tx.attempt, found: found.length }
        })
        return { ...result, repeats: queries.callCount() - result.attempts }
      }
      assert.deepEqual(await after(() => {}), { attempts: 1, found: 1, repeats: 0 })
      assert.deepEqual(await after(() => outside.update([1], { n: 2 })), {
        attempts: 1,
        found: 1,
        repeats: 1,
      })
      assert.deepEqual(await after(() => outside.update([999], { note: 'unread' })), {
        attempts: 1,
        found: 1,
        repeats: 1,
      })
      assert.deepEqual(await after(() => outside.update([1], { n: 999 })), {
        attempts: 2,
        found: 2,
        repeats: 1,
      })
      assert.deepEqual(await after(() => outside.delete([999])), { attempts: 2, found: 1, repeats: 1 })
    }))

test('a transaction that reads its own rows commits at once', () =>
  runConnected({ seed: 'own rows', nodes: 1 }, async ({ connect }) => {
    const db = await connect()
    for (const width of [1, 12, 60]) {
      const names = Array.from({ length: width }, (_, at) => `field${at}`)
      const table = `rows${width}`
      await db.tables.create(table, {
        schema: { ...TABLE.schema, ...Object.fromEntries(names.map((name) => [name, 'string?' as const])) },
      })
      const stored = Array.from({ length: 100 }, (_, id) => ({
        id,
        n: 0,
        note: id % 50 === 49 ? null : 'text'.repeat(10),
        ...(id === 1 && { field0: 'long'.repeat(600) }),
      }))
      await db.tables.get(table).insert(stored)
      for (const [updated, read] of [
        [1, 1],
        [2, 2],
        [5, 10],
        [40, 40],
        [100, 40],
        [100, 100],
      ] as const)
        await db.transaction(async (tx) => {
          assert.equal(tx.attempt, 1, `${table}: ${updated} updated, ${read} read`)
          await tx.table(table).updateMany({ where: { id: lt(updated) } }, { n: read })
          assert.equal((await tx.table(table).query({ where: { id: lt(read) } })).length, read)
        })
    }
  }))

test('a filter finds the first insert of a transaction among many later ones', () =>
  runConnected({ seed: 'first insert', nodes: 1 }, async ({ connect }) => {
    const db = await connect()
    const rows = await db.tables.create('rows', { ...TABLE, unique: ['n'] })
    await db.transaction(async (tx) => {
      for (let id = 0; id < 12; id++) await tx.table(rows).insert([{ id, n: id }])
      for (const n of [0, 1, 11]) assert.equal((await tx.table(rows).getBy({ n }))?.id, n)
      assert.equal(tx.attempt, 1)
    })
    await assert.rejects(
      db.transaction((tx) =>
        tx.table(rows).insert([
          { id: 20, n: 20 },
          { id: 21, n: 3 },
        ]),
      ),
      { code: 'uniqueViolation' },
    )
    assert.equal(await rows.count(), 12)
  }))
