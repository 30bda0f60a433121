/** Test stubs and unions of handles must compile. */
import assert from 'node:assert/strict'
import type { Collection, Database, Returning, TypedCollection } from 'holdfast'
import type { Cases } from './suite.ts'

type Note = { id: number; title: string }
type Writes = 'insert' | 'upsert' | 'update' | 'delete'
const NOTES = { schema: { title: 'string' } } as const

const typed: Pick<TypedCollection<typeof NOTES>, Writes> = {
  insert: async (rows: readonly Note[]) => rows.map(({ id }) => id),
  upsert: async () => [],
  update: async (_rows: unknown, _changes: unknown, _options?: Returning) => 1,
  delete: async (ids: readonly number[]) => ids.length,
}

function save<R extends object>(rows: Collection<R>, row: R, options: Returning): Promise<R[]> {
  return rows.insert([row], options)
}

export const STUB_CASES: Cases = {
  async 'a stub of a write stands in for a handle, and returned rows keep their types'(db) {
    const notes = await db.tables.create('stubs', NOTES)
    const note = { id: 1, title: 'a' }
    for (const each of [notes, typed])
      assert.deepEqual([await each.insert([note]), await each.delete([1])], [[1], 1])
    // @ts-expect-error The row has no such field.
    await assert.rejects(notes.delete([1], { returning: ['other'] }), { code: 'parameterInvalid' })
    const plain = db.tables.get<Note>('stubs')
    assert.deepEqual(await save(plain, note, { returning: true }), [note])
    // @ts-expect-error The field was not selected.
    assert.equal((await notes.upsert([note], { returning: [] }))[0]?.title, undefined)
    // @ts-expect-error The row has no such field.
    assert.equal((await plain.upsert([note], { returning: true }))[0]?.other, undefined)
  },

  async 'a stub or wrapper stands in for transaction()'(db) {
    const wrapper: Pick<Database, 'transaction'> = {
      transaction: (run, options) => db.transaction(run, options),
    }
    await wrapper.transaction((outer) => {
      const stub: typeof wrapper = { transaction: async (run) => run(outer) }
      return stub.transaction((tx) => tx.keys.set('stubbed', 'yes'), JSON.parse('{}'))
    })
    assert.equal(await db.keys.command('GETDEL', 'stubbed'), 'yes')
  },

  async 'every write is callable on a union of handles'(db) {
    const notes = await db.tables.create('unions', NOTES)
    const other = await db.tables.create('unions_other', { schema: { title: 'string', n: 'integer?' } })
    const plain = [db.tables.get<Note>('unions'), db.tables.get('unions')] as const
    const note = { id: 1, title: 'a' }
    for (const each of [notes, other] as const) {
      assert.deepEqual([await each.insert([note]), await each.upsert([note])], [[1], [1]])
      assert.equal(await each.deleteMany({ where: { title: 'a' } }), 1)
    }
    for (const each of plain) {
      assert.deepEqual([await each.insert([note]), await each.upsert([note])], [[1], [1]])
      assert.equal(await each.update([1], { title: 'a' }), 1)
      assert.deepEqual(await each.delete([1], { returning: true }), [note])
    }
  },
}
