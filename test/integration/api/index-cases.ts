/** Scalar indexes and `explain`. */
import assert from 'node:assert/strict'
import type { Cases } from './suite.ts'

const SCHEMA = { tenant: 'string', created: 'integer', meta: 'json' } as const
const INDEXES = ['tenant', 'created', 'meta["source"]']
const ROWS = Array.from({ length: 5_000 }, (_, id) => ({
  id,
  vector: [1, id],
  tenant: `t${id % 500}`,
  created: -id,
  meta: { source: `s${id % 500}` },
}))
const IN_TENANT = { filter: 'tenant == {tenant}', values: { tenant: 't7' } }

export const INDEX_CASES: Cases = {
  async 'indexes on columns and on dynamic fields serve queries and searches'({ collections }) {
    await collections.create('x_columns', { dimension: 2, schema: SCHEMA, indexes: INDEXES })
    await collections.create('x_dynamic', { dimension: 2, indexes: INDEXES })
    for (const rows of [collections.get('x_columns'), collections.get('x_dynamic')]) {
      await rows.insert(ROWS)
      assert.deepEqual(await rows.listIndexes(), INDEXES)
      for (const [index, options] of [
        ['id', { filter: 'id in [1, 2]' }],
        ['tenant', IN_TENANT],
        ['tenant', { ...IN_TENANT, search: [1, 2] }],
        ['created', { orderBy: { created: 'desc' }, limit: 10 }],
        ['meta["source"]', { filter: 'meta["source"] == "s7"' }],
      ] as const) {
        const { rowsExamined, ...plan } = await rows.explain(options)
        assert.deepEqual(plan, { access: 'index', indexes: [index], unindexed: [] })
        assert(rowsExamined > 0 && rowsExamined < 500, `${rowsExamined} rows examined with ${index}`)
      }
      const found = await rows.query(IN_TENANT)
      assert.deepEqual(
        found,
        ROWS.filter(({ tenant }) => tenant === 't7'),
      )
      await rows.dropIndex('tenant')
      assert.deepEqual(await rows.explain(IN_TENANT), {
        access: 'scan',
        indexes: [],
        rowsExamined: ROWS.length,
        unindexed: ['tenant'],
      })
      assert.deepEqual(await rows.query(IN_TENANT), found)
      await rows.createIndex('tenant')
      assert.deepEqual((await rows.explain(IN_TENANT)).indexes, ['tenant'])
    }
  },

  async 'create() adds missing indexes and keeps others, and index changes can be repeated'({ collections }) {
    const rows = await collections.create('x_later', { dimension: 2, schema: SCHEMA, indexes: ['tenant'] })
    const next = {
      dimension: 2,
      schema: { ...SCHEMA, tags: 'string[]?' },
      indexes: ['tags', 'meta["a"]["b"]'],
    } as const
    await Promise.all([collections.create('x_later', next), collections.create('x_later', next)])
    for (const path of ["meta['a']['b']", 'meta["a/b"]', `meta['"']`] as const) await rows.createIndex(path)
    const all = await rows.listIndexes()
    assert.deepEqual(all, ['tenant', ...next.indexes, 'meta["a/b"]', 'meta["\\""]'])
    for (const path of [...all.slice(1), 'tags']) await rows.dropIndex(path)
    assert.deepEqual(await rows.listIndexes(), ['tenant'])
    // @ts-expect-error misspelt field
    await assert.rejects(rows.createIndex('tenat'), /no field tenat/)
    await assert.rejects(rows.dropIndex('vector'), { code: 'parameterInvalid' })
  },

  async 'an invalid index is refused before the collection is created'({ collections }) {
    for (const indexes of [['tenat'], ['vector'], ['meta'], ['tenant["a"]'], ['a == 1'], [''], [7], 'tenant'])
      await assert.rejects(
        collections.create('x_bad', { dimension: 2, schema: SCHEMA, indexes: indexes as never }),
        { code: 'parameterInvalid', message: /index/ },
      )
    assert(!(await collections.list()).includes('x_bad'))
  },
}
