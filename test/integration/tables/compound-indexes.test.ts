/** Compound indexes and cursors with Milvus clients, several shards, values on disk and an earlier cluster version. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { DataType } from '@zilliz/milvus2-sdk-node'
import { type Collection, type Database, open, type Row } from '../../../src/index.ts'
import { temporaryDirectory } from '../holdfast-process.ts'
import { connectMilvus, succeeded } from '../milvus-client.ts'

async function allPages(rows: Collection, options: Parameters<Collection['page']>[0]): Promise<Row[]> {
  const page = await rows.page(options)
  return page.next === null
    ? page.rows
    : [...page.rows, ...(await allPages(rows, { ...options, after: page.next }))]
}

async function checkLongStrings({ tables }: Database): Promise<void> {
  const schema = { title: 'string?', meta: 'json' } as const
  await tables.create('long', { schema, indexes: ['title', ['meta["title"]', 'title']] })
  const rows = tables.get('long')
  const stored: { id: number; title: string; meta: object }[] = []
  // The indexes are built on short values first.
  for (const length of [3, 300, 20_000, 5]) {
    const batch = Array.from({ length: 40 }, (_, at) => {
      const title = `${at % 4}${'é'.repeat(length)}${99 - at}`
      return { id: stored.length + at, title, meta: { title } }
    })
    await rows.insert([...batch, { id: -length, meta: {} }])
    stored.push(...batch)
    stored.sort((left, right) => (left.title < right.title ? -1 : 1))
    for (const field of ['title', 'meta["title"]']) {
      const options = { filter: `${field} is not null`, orderBy: { [field]: 'asc' }, limit: 13 } as const
      assert.deepEqual(await allPages(rows, options), stored)
      const equal = { filter: `${field} == {title}`, values: { title: batch[7]?.title as string } }
      assert.deepEqual(await rows.query(equal), [batch[7]])
      assert((await rows.explain(equal)).rowsExamined <= 20)
    }
  }
}

async function checkSlowSearch({ tables }: Database, messages: readonly string[]): Promise<void> {
  const rows = await tables.create('searched', { dimension: 2, metric: 'L2', schema: { owner: 'integer' } })
  await rows.insert(Array.from({ length: 12_000 }, (_, id) => ({ id, vector: [id, 1], owner: id % 100 })))
  const hits = await rows.search([0, 1], { where: { owner: 7 }, limit: 2 })
  assert.deepEqual(
    hits.map(({ id }) => id),
    [7, 107],
  )
  assert.match(messages.join('\n'), /slow full scan; consider an index.*searched.*owner/)
}

test('compound indexes on a real node', async (t) => {
  const messages: string[] = []
  await using db = await open({
    dataDir: await temporaryDirectory(t),
    listen: { milvus: 0 },
    onLog: (record) => messages.push(JSON.stringify(record)),
  })

  await t.test(
    'Milvus clients are unaffected, and a snapshot of several shards keeps the index',
    async (t) => {
      const client = await connectMilvus(t, { address: `127.0.0.1:${db.endpoints.milvus?.port}` })
      const collection_name = 'sharded'
      const definition = {
        collection_name,
        shards_num: 3,
        enable_dynamic_field: true,
        fields: [
          { name: 'id', data_type: DataType.Int64, is_primary_key: true },
          { name: 'vector', data_type: DataType.FloatVector, dim: 2 },
        ],
        index_params: [{ field_name: 'vector', index_type: 'FLAT', metric_type: 'L2' }],
      }
      await succeeded(client.createCollection(definition))
      await db.tables.get(collection_name).createIndex(['tenant', 'rank'])
      const data = Array.from({ length: 600 }, (_, id) => ({
        id,
        vector: [1, id],
        tenant: id % 2,
        rank: id % 7,
      }))
      await succeeded(client.insert({ collection_name, data }))
      await succeeded(client.createCollection(definition))
      assert.deepEqual((await client.listIndexes({ collection_name })).indexes, ['vector'])
      const malformed = ['[', '7', '[["id"],["vector"]]', '[["id"],["absent"],["$meta","a"]]']
      const properties = Object.fromEntries(malformed.map((text) => [`compound_index.${text}`, 'true']))
      await succeeded(client.alterCollectionProperties({ collection_name, properties }))

      await db.snapshots.create(collection_name, 'all')
      const copy = await db.snapshots.restore({ table: collection_name, snapshot: 'all' }, 'copy')
      const options = { where: { tenant: 1 }, orderBy: { rank: 'desc' }, limit: 25 } as const
      assert.deepEqual(await copy.listIndexes(), ['(tenant, rank)'])
      assert.equal((await copy.explain(options)).rowsExamined, 3 * 25)
      const expected = data.filter(({ tenant }) => tenant === 1).sort((left, right) => right.rank - left.rank)
      assert.deepEqual(await allPages(copy, options), expected)
    },
  )

  await t.test('long strings that share their key are filtered and ordered exactly', () =>
    checkLongStrings(db),
  )

  await t.test('the log recommends the index that a search lacks', () => checkSlowSearch(db, messages))

  await t.test('the log recommends the compound index that a read lacks', async () => {
    const rows = await db.tables.create('logged', {
      schema: { a: 'integer', b: 'integer' },
      indexes: ['a', 'b'],
    })
    await rows.insert(Array.from({ length: 12_000 }, (_, id) => ({ id, a: id % 2, b: id % 2 })))
    assert.deepEqual(await rows.query({ where: { a: 0, b: 1 } }), [])
    await db.close()
    assert.match(messages.join('\n'), /slow read; consider a compound index.*logged.*a, b/)
  })
})
