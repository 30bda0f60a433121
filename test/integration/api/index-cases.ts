/** Scalar indexes, `page` and `explain`. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import type { RowPage } from 'holdfast'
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
  async 'indexes on columns and on dynamic fields serve queries and searches'({ tables }) {
    await tables.create('x_columns', { dimension: 2, schema: SCHEMA, indexes: INDEXES })
    await tables.create('x_dynamic', { dimension: 2, indexes: INDEXES })
    for (const rows of [tables.get('x_columns'), tables.get('x_dynamic')]) {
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

  async 'a compound index serves the pages of a tenant'({ tables }) {
    const indexes = [['tenant', 'created']]
    await tables.create('x_paged', { dimension: 2, schema: SCHEMA, indexes })
    await tables.create('x_paged_dynamic', { dimension: 2, indexes })
    const stored = ROWS.map((row) => ({
      ...row,
      tenant: row.id < 2_000 ? 't7' : 'other',
      created: row.id % 3,
    }))
    const expected = stored.slice(0, 2_000).sort((left, right) => right.created - left.created)
    const options = { ...IN_TENANT, orderBy: { created: 'desc' }, limit: 500, fields: [] } as const
    for (const rows of [tables.get('x_paged'), tables.get('x_paged_dynamic')]) {
      await rows.insert(stored)
      let after: string | null = null
      for (let from = 0; from < 2_000; from += 500) {
        const plan = { access: 'index', indexes: ['(tenant, created)'], rowsExamined: 500, unindexed: [] }
        assert.deepEqual(await rows.explain({ ...options, after }), plan)
        const page: RowPage<unknown> = await rows.page({ ...options, after })
        const ids = expected.slice(from, from + 500).map(({ id }) => id)
        assert.deepEqual(
          page.rows,
          ids.map((id) => ({ id })),
        )
        // The cursor outlives its row.
        await rows.delete(ids.slice(-1))
        after = page.next
      }
      assert.equal(after, null)
    }
  },

  async 'pages follow nulls, dates and JSON values of mixed types, and a bad cursor is refused'({ tables }) {
    const rows = await tables.create('x_cursors', {
      id: 'string',
      schema: { due: 'date?', meta: 'json' },
    })
    const values = [null, true, -1.5, 2n ** 53n + 1n, 2n ** 53n, '', 'é"\0', '😀', [1], {}]
    await rows.insert(
      values.map((value, at) => ({
        id: `ü${at}`,
        due: at % 3 === 0 ? null : new Date(at % 2),
        meta: { value },
      })),
    )
    for (const orderBy of [
      {},
      { id: 'desc' },
      { due: 'desc' },
      { 'meta["value"]': 'asc', due: 'asc' },
    ] as const) {
      let page = await rows.page({ orderBy, limit: 1 })
      const found = page.rows
      while (page.next !== null) {
        assert.match(page.next, /^[\w-]+$/)
        page = await rows.page({ orderBy, limit: 1, after: page.next })
        found.push(...page.rows)
      }
      assert.deepEqual(found, await rows.query({ orderBy, limit: 100 }))
    }
    const orderBy = { due: 'asc' } as const
    const next = (await rows.page({ orderBy, limit: 1 })).next as string
    const edited = (value: string): string =>
      Buffer.from(Buffer.from(next, 'base64url').toString().replace('"i0"', value)).toString('base64url')
    const reversed = (await rows.page({ orderBy: { due: 'desc' }, limit: 1 })).next
    for (const after of [
      7,
      {},
      'x',
      next.slice(0, -4),
      reversed,
      ...['0', '"sa"', '"nNaN"', '"i1.5"'].map(edited),
    ])
      await assert.rejects(rows.page({ orderBy, after: after as string }), {
        code: 'parameterInvalid',
        message: /cursor/,
      })
  },

  async 'compound indexes are created, listed and dropped by their fields or name'({ tables }) {
    const rows = await tables.create('x_lists', { schema: { ...SCHEMA, tags: 'string[]' } })
    const lists = [['tenant'], ['tenant', 'id'], ['meta["a, b)"]', `meta['"']`]] as const
    for (const fields of lists) await Promise.all([rows.createIndex(fields), rows.createIndex(fields)])
    const names = ['tenant', '(tenant, id)', '(meta["a, b)"], meta["\\""])']
    assert.deepEqual(await rows.listIndexes(), names)
    const tooMany = Array.from({ length: 9 }, (_, at) => `meta["${at}"]`)
    for (const fields of [
      [],
      ['id', 'id'],
      ['id', 'tags'],
      ['id', 'meta'],
      ['id', 'tenat'],
      [['id']],
      tooMany,
    ])
      await assert.rejects(rows.createIndex(fields as never), { code: 'parameterInvalid', message: /index/ })
    for (const fields of [lists[1], lists[1], names[2] as string]) await rows.dropIndex(fields)
    assert.deepEqual(await rows.listIndexes(), ['tenant'])
  },

  async 'create() adds missing indexes and keeps others, and index changes can be repeated'({ tables }) {
    const rows = await tables.create('x_later', { dimension: 2, schema: SCHEMA, indexes: ['tenant'] })
    const next = {
      dimension: 2,
      schema: { ...SCHEMA, tags: 'string[]?' },
      indexes: ['tags', 'meta["a"]["b"]'],
    } as const
    await Promise.all([tables.create('x_later', next), tables.create('x_later', next)])
    for (const path of ["meta['a']['b']", 'meta["a/b"]', `meta['"']`] as const) await rows.createIndex(path)
    const all = await rows.listIndexes()
    assert.deepEqual(all, ['tenant', ...next.indexes, 'meta["a/b"]', 'meta["\\""]'])
    for (const path of [...all.slice(1), 'tags']) await rows.dropIndex(path)
    assert.deepEqual(await rows.listIndexes(), ['tenant'])
    // @ts-expect-error misspelt field
    await assert.rejects(rows.createIndex('tenat'), /no field tenat/)
    await assert.rejects(rows.dropIndex('vector'), { code: 'parameterInvalid' })
  },

  async 'an invalid index is refused before the collection is created'({ tables }) {
    for (const indexes of [['tenat'], ['vector'], ['meta'], ['tenant["a"]'], ['a == 1'], [''], [7], 'tenant'])
      await assert.rejects(
        tables.create('x_bad', { dimension: 2, schema: SCHEMA, indexes: indexes as never }),
        { code: 'parameterInvalid', message: /index/ },
      )
    assert(!(await tables.list()).includes('x_bad'))
  },
}
