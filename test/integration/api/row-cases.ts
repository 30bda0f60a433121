/** Collections, searches and snapshots. */
import assert from 'node:assert/strict'
import type { Cases } from './suite.ts'

export const ROW_CASES: Cases = {
  async 'get() returns each row once, and results of any size have the same form'({ tables }) {
    const schema = { at: 'date', text: 'string' } as const
    const texts = await tables.create('r_texts', { id: 'string', dimension: 2, metric: 'L2', schema })
    // Keys sort by their UTF-8 bytes, which put an emoji after U+FF21.
    const ids = ['a', 'ab', 'é', 'Ａ', '😀']
    for (const length of [1, 1_000, 20_000]) {
      const rows = ids.map((id, at) => ({ id, vector: [at, 0], at: new Date(at), text: id.repeat(length) }))
      await texts.upsert(rows.toReversed())
      assert.deepEqual(await texts.get([...ids.toReversed(), 'absent', ...ids]), rows.toReversed())
      assert.deepEqual(await texts.query({ limit: 9 }), rows)
      assert.deepEqual(
        await texts.query({ orderBy: { at: 'asc' }, offset: 1, limit: 9, fields: ['text'] }),
        rows.slice(1).map(({ id, text }) => ({ id, text })),
      )
      assert.deepEqual(
        (await texts.search([0, 0])).map(({ row }) => row),
        rows,
      )
    }
    await tables.drop('r_texts')
  },

  async 'rows keep their values, and every form of vector is accepted'({ tables }) {
    const points = await tables.create('r_points', { dimension: 8, metric: 'L2' })
    const matrix = Float32Array.from({ length: 24 }, (_, at) => at / 2)
    const extra = JSON.parse('{"text":"é値😀","list":[1,[2.5,null],{"__proto__":true}]}') as object
    const ids = await points.insert([
      { id: 1, vector: matrix.subarray(0, 8), extra, absent: undefined },
      { id: 2, vector: Float64Array.from(matrix.subarray(8, 16)) },
      { id: 2n ** 62n, vector: [...matrix.subarray(16)] },
    ])
    assert.deepEqual(ids, [1, 2, 2n ** 62n])
    assert.deepEqual(await points.get([1]), [{ id: 1, vector: [...matrix.subarray(0, 8)], extra }])
    const hits = await points.search(matrix.subarray(16), { limit: 2, fields: [] })
    assert.deepEqual(hits, [
      { id: 2n ** 62n, score: 0, row: { id: 2n ** 62n } },
      { id: 2, score: 128, row: { id: 2 } },
    ])
    await points.deleteMany({ filter: 'id < {id}', values: { id: 3 } })
    assert.equal(await points.count(), 1)
    await tables.drop('r_points')
    assert(!(await tables.list()).includes('r_points'))
  },

  async 'invalid row calls reject with their code'({ tables }) {
    await assert.rejects(tables.get('r_none').count(), {
      name: 'HoldfastError',
      code: 'collectionNotFound',
    })
    const points = await tables.create('r_invalid', { dimension: 2 })
    await assert.rejects(tables.create('r_invalid', { dimension: 3 }), { code: 'collectionExists' })
    await assert.rejects(points.search([1, 2, 3]), { code: 'parameterInvalid' })
    await assert.rejects(points.insert([{ id: 1, vector: [1, 2], run: () => 1 }]), {
      code: 'parameterInvalid',
    })
    // @ts-expect-error -- a misspelt option
    await assert.rejects(points.query({ limt: 1 }), { code: 'parameterInvalid' })
  },

  async 'a burst of inserts and searches waits, and equal inserts are not merged'({ tables }) {
    const points = await tables.create('r_burst', { dimension: 2, id: 'auto' })
    const inserted = await Promise.all(Array.from({ length: 400 }, () => points.insert([{ vector: [1, 2] }])))
    assert.equal(new Set(inserted.flat()).size, 400)
    assert.equal(await points.count(), 400)
    const found = await Promise.all(Array.from({ length: 1_500 }, () => points.search([1, 2], { limit: 1 })))
    assert(found.every((hits) => hits.length === 1))
  },

  async 'a snapshot is created, restored and dropped'({ tables, snapshots }) {
    const source = await tables.create('r_source', { dimension: 2 })
    await source.insert([{ id: 1, vector: [1, 2] }])
    assert.equal((await snapshots.create('r_source', 'first')).name, 'first')
    await source.delete([1])
    const copy = await snapshots.restore({ table: 'r_source', snapshot: 'first' }, 'r_copy')
    assert.deepEqual(await copy.get([1]), [{ id: 1, vector: [1, 2] }])
    assert.equal(await snapshots.drop('r_source', 'first'), true)
  },
}
