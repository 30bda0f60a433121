/** The application's calls through one `connect()` handle. */
import { connect, type Database } from '../../src/index.ts'
import { writeConcurrently } from '../vectors/store.ts'
import {
  cursorOf,
  DIMENSION,
  DOCUMENT_ROWS,
  documentOf,
  HITS,
  idOf,
  keyOf,
  PAGE_ROWS,
  queryWordsOf,
  Rows,
  randomVector,
  type StoreClient,
  sourceOf,
} from './workload.ts'

const CHUNKS = {
  id: 'string',
  dimension: DIMENSION,
  metric: 'L2',
  analyzer: 'standard',
  schema: { tenant: 'string', doc: 'integer', created: 'integer', views: 'integer', meta: 'json' },
} as const
const TENANT = { id: 'string', dimension: DIMENSION, metric: 'L2', schema: { text: 'string' } } as const
const fields = ['text'] as const

export async function holdfastClient(url: string): Promise<StoreClient> {
  const db = await connect(url)
  return {
    loadRows: (data) => loadRows(db, data),
    createTenant: async (number) => {
      const own = await db.tables.create(`tenant${number}`, { ...TENANT, hashTag: `tenant${number}` })
      const rows = new Rows(DOCUMENT_ROWS).document(0)
      return (await own.insert(rows.map(({ id, text, vector }) => ({ id, text, vector })))).length
    },
    searchTenant: async (number) =>
      (await db.tables.get(`tenant${number}`, TENANT).search(randomVector(), { fields, limit: HITS })).length,
    [Symbol.asyncDispose]: () => db.close(),
  }
}

async function loadRows(db: Database, data: Rows): ReturnType<StoreClient['loadRows']> {
  const chunks = await db.tables.create('chunks', {
    ...CHUNKS,
    indexes: ['tenant', 'doc', 'created', 'meta["source"]'],
  })
  await writeConcurrently(data.batches(), async (rows) => {
    await chunks.insert(rows)
    await db.keys.command('MSET', ...rows.flatMap((row) => [keyOf(row), row.meta.source]))
  })
  const query = async (filter: string, value: string | number): Promise<number> =>
    (await chunks.query({ filter, values: { value }, fields, limit: PAGE_ROWS })).length
  const search = async (number: number, wanted: string | Float32Array): Promise<number> => {
    const values = { tenant: data.tenantOf(number) }
    return (await chunks.search(wanted, { filter: 'tenant == {tenant}', values, fields, limit: HITS })).length
  }
  return {
    byId: async (number) => (await chunks.get([idOf(number)], { fields })).length,
    byDocument: (number) => query('doc == {value}', documentOf(number)),
    bySource: (number) => query('meta["source"] == {value}', sourceOf(number)),
    newest: async () =>
      (await chunks.query({ orderBy: { created: 'desc' }, fields, limit: PAGE_ROWS })).length,
    nextPage: (number) => query('id > {value}', cursorOf(number)),
    vectorSearch: (number) => search(number, randomVector()),
    textSearch: (number) => search(number, queryWordsOf(number).join(' ')),
    listKeys: async (number) => {
      let keys = 0
      for await (const _ of db.keys.scan(`{${data.tenantOf(number)}}:*`)) keys++
      return keys
    },
    update: (number) => chunks.update([idOf(number)], { views: number }),
    replace: async (number) => {
      const rows = data.document(number)
      const old = { filter: 'doc == {doc}', values: { doc: documentOf(number) } }
      const { ok } = await db.atomic().deleteManyRows(chunks, old).upsertRows(chunks, rows).commit()
      return ok ? rows.length : 0
    },
  }
}
