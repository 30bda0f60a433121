/** Test stubs as programs for releases 0.5.0 and 0.6.0 wrote them. They must keep compiling. */
import assert from 'node:assert/strict'
import type { Collection, Id, Returning, Selection, TypedCollection } from 'holdfast'
import type { Cases } from './suite.ts'

type Note = { id: number; title: string }
type Writes = 'insert' | 'upsert' | 'update' | 'delete'
const NOTES = { schema: { title: 'string' } } as const

const untyped: Pick<Collection<Note>, Writes> = {
  insert: async (rows) => rows.map(({ id }) => id),
  upsert: async (rows: readonly Note[]): Promise<Id[]> => rows.map(({ id }) => id),
  update: async (_rows, changes) => Object.keys(changes).length,
  delete: async (rows: Selection<Id>) => (typeof rows.filter === 'string' ? null : 1),
}
const typed: Pick<TypedCollection<typeof NOTES>, Writes> = {
  insert: async (rows) => rows.map(({ id }) => id),
  upsert: async () => [],
  update: async () => 1,
  delete: async (rows) => (Array.isArray(rows) ? rows.length : null),
}

function save<R extends object>(rows: Collection<R>, row: R, options: Returning): Promise<R[]> {
  return rows.insert([row], options)
}

export const STUB_CASES: Cases = {
  async 'a stub of a write stands in for a handle, and returned rows keep their types'(db) {
    const notes = await db.collections.create('stubs', NOTES)
    const note = { id: 1, title: 'a' }
    const other = await db.collections.create('stubs_other', { schema: { n: 'integer' } })
    assert.deepEqual(
      [await notes.insert([note]), await typed.insert([note]), await untyped.insert([note])],
      [[1], [1], [1]],
    )
    assert.equal(await notes.count(), 1)
    for (const each of [notes, typed, untyped]) assert.equal(await each.delete([1]), 1)
    for (const each of [notes, other]) assert.equal(await each.delete({ filter: 'id > 0' }), 0)
    // @ts-expect-error The row has no such field.
    await assert.rejects(notes.delete([1], { returning: ['other'] }), { code: 'parameterInvalid' })
    const plain = db.collections.get<Note>('stubs')
    assert.deepEqual(await save(plain, note, { returning: true }), [note])
    // @ts-expect-error The field was not selected.
    assert.equal((await notes.upsert([note], { returning: [] }))[0]?.title, undefined)
    // @ts-expect-error The row has no such field.
    assert.equal((await plain.upsert([note], { returning: true }))[0]?.other, undefined)
  },
}
