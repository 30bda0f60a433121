/** Large values, bytes, optional vectors and `release()`. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import type { Cases } from './suite.ts'

const LIMIT = 16 * 1024 * 1024
const INVALID = { code: 'parameterInvalid' }

export const DOCUMENT_CASES: Cases = {
  async 'large values are stored, filtered and updated, and larger ones are refused'({ tables }) {
    const schema = { body: 'string?', meta: 'json?', file: 'bytes?' } as const
    const rows = await tables.create('d_large', { schema })
    const body = `${'é'.repeat(200_000)} needle`
    const row = { id: 1, body, meta: { body, n: 7 }, file: new Uint8Array(300_000).fill(255) }
    await rows.insert([row, { id: 2, body: 'short' }])
    assert.deepEqual(await rows.query({ filter: 'body like "%needle" and meta["n"] == 7' }), [row])
    await rows.update([1], { body: 'replaced' })
    const long = 'x'.repeat(LIMIT + 1)
    for (const value of [{ body: long }, { meta: long }, { file: new Uint8Array(LIMIT + 1) }])
      await assert.rejects(rows.upsert([{ id: 1, ...value }]), { ...INVALID, message: /16777216/ })
    assert.deepEqual(await rows.get([1]), [{ ...row, body: 'replaced' }])

    const dynamic = await tables.create('d_dynamic', {})
    await dynamic.insert([{ id: 1, body }])
    await dynamic.update([1], { n: 1 })
    assert.deepEqual(await dynamic.get([1]), [{ id: 1, body, n: 1 }])
  },

  async 'bytes keep every value, and filters test them only for null'({ tables }) {
    const files = await tables.create('d_bytes', { schema: { data: 'bytes?' } })
    const all = Uint8Array.from({ length: 256 }, (_, byte) => byte)
    const given = [all, Buffer.from(all).subarray(254), new Uint8Array(), null]
    await files.insert(given.map((data, id) => ({ id, data })))
    const expected = given.map((data, id) => ({ id, data: data && new Uint8Array(data) }))
    assert.deepEqual(await files.query({ limit: 9 }), expected)
    assert.equal(await files.count({ filter: 'data is null' }), 1)
    const untyped = tables.get('d_bytes')
    assert.deepEqual(await untyped.query({ limit: 9 }), expected)
    for (const data of ['text', [1], Float32Array.of(1)])
      await assert.rejects(untyped.insert([{ id: 9, data }]), /must be a Uint8Array/)
    await assert.rejects(untyped.count({ filter: 'data == "a"' }), INVALID)
    await assert.rejects(untyped.query({ orderBy: { data: 'asc' }, limit: 1 }), INVALID)
    await assert.rejects(untyped.createIndex('data'), INVALID)
  },

  async 'an optional vector is added to a table, filled in later and removed'({ tables }) {
    const schema = { title: 'string' } as const
    await (await tables.create('d_later', { schema })).insert([{ id: 1, title: 'old' }])
    const notes = await tables.create('d_later', { schema, dimension: 2, optionalVector: true })
    await tables.create('d_later', { schema })
    const found = async (): Promise<number[]> => (await notes.search([1, 0])).map(({ id }) => id)
    assert.deepEqual(await found(), [])
    await notes.insert([
      { id: 2, title: 'new' },
      { id: 3, title: 'embedded', vector: [0, 1] },
    ])
    await notes.update([1], { vector: [1, 0] })
    await notes.update([2], { title: 'edited' })
    assert.deepEqual(await found(), [1, 3])
    assert.deepEqual(await notes.query({ filter: 'vector is null' }), [
      { id: 2, title: 'edited', vector: null },
    ])
    await notes.update([1], { vector: null })
    assert.deepEqual(await found(), [3])

    await tables.create('d_required', { dimension: 2 })
    await assert.rejects(tables.create('d_required', { dimension: 2, optionalVector: true }), {
      code: 'collectionExists',
    })
    await assert.rejects(tables.create('d_none', { optionalVector: true }), INVALID)
  },

  async 'a released collection accepts inserts that need no check, and has all rows after load()'({
    tables,
  }) {
    const rows = await tables.create('d_released', {})
    await rows.insert([{ id: 1 }])
    await rows.release()
    await assert.rejects(rows.insert([{ id: 1 }]), { code: 'collectionNotLoaded' })
    await rows.insert([{ id: 2 }], { onConflict: 'replace' })
    await assert.rejects(rows.get([1]), { code: 'collectionNotLoaded' })
    await rows.load()
    assert.equal(await rows.count(), 2)
  },
}
