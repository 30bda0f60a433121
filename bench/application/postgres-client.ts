/**
 * The application's calls on PostgreSQL, with prepared statements and a connection per caller. Every search is within a
 * tenant, so B-trees serve them all; HNSW and GIN indexes would only slow the writes.
 */
import type { Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { encodeVector } from '../vectors/postgres-vector.ts'
import { requirePeer } from './servers.ts'
import {
  type Call,
  cursorOf,
  DIMENSION,
  DOCUMENT_ROWS,
  documentOf,
  HITS,
  idOf,
  keyOf,
  PAGE_ROWS,
  queryWordsOf,
  type Row,
  Rows,
  randomVector,
  type StoreClient,
  sourceOf,
} from './workload.ts'

type Result = { readonly rowCount: number; readonly rows: readonly unknown[] }
type Client = {
  connect(): Promise<void>
  query(copy: Writable): Writable
  query(query: string | object): Promise<Result>
  end(): Promise<void>
}
type Connections = {
  readonly clients: readonly Client[]
  readonly first: Client
  /** Runs a prepared statement on the caller's connection. */
  readonly query: (caller: number, text: string, values?: readonly unknown[]) => Promise<Result>
}
type Execute = (caller: number, text: string, values?: readonly unknown[]) => Promise<number>

const pg = requirePeer('pg') as { readonly Client: new (url: string) => Client }
const copy = requirePeer('pg-copy-streams') as { readonly from: (statement: string) => Writable }

const COLUMNS = '(id, tenant, doc, created, views, meta, text, vector)'
const TABLES = `
  CREATE TABLE chunks (id text, tenant text, doc bigint, created bigint, views bigint, meta jsonb, text text,
    vector vector(${DIMENSION}) STORAGE PLAIN, words tsvector GENERATED ALWAYS AS (to_tsvector('simple', text)) STORED)
    WITH (fillfactor = 90);
  CREATE TABLE keys (key text, value text)`
const INDEXES = `
  ALTER TABLE chunks ADD PRIMARY KEY (id); ALTER TABLE keys ADD PRIMARY KEY (key);
  CREATE INDEX ON chunks (tenant); CREATE INDEX ON chunks (doc); CREATE INDEX ON chunks (created);
  CREATE INDEX ON chunks ((meta->>'source'))`
const PREWARM = "SELECT pg_prewarm(oid) FROM pg_class WHERE relname ~ '^(chunks|keys)'"

export async function connectPostgres(url: string, callers: number): Promise<Connections> {
  const clients = Array.from({ length: callers }, () => new pg.Client(url))
  await Promise.all(clients.map((client) => client.connect()))
  // Otherwise PostgreSQL plans the key range again for each call.
  await Promise.all(clients.map((client) => client.query('SET plan_cache_mode = force_generic_plan')))
  const first = clients[0] as Client
  await first.query('CREATE EXTENSION IF NOT EXISTS vector; CREATE EXTENSION IF NOT EXISTS pg_prewarm')
  const names = new Map<string, string>()
  const query: Connections['query'] = (caller, text, values) => {
    if (!names.has(text)) names.set(text, `s${names.size}`)
    return (clients[caller] as Client).query({ name: names.get(text), text, values })
  }
  return { clients, first, query }
}

export async function postgresClient(url: string, callers: number): Promise<StoreClient> {
  const { clients, first, query } = await connectPostgres(url, callers)
  const execute: Execute = async (caller, text, values) => (await query(caller, text, values)).rowCount
  return {
    loadRows: async (data) => {
      await load(first, data)
      return rowCalls(execute, data)
    },
    createTenant: async (number, caller) => {
      const client = clients[caller] as Client
      await client.query(
        `CREATE TABLE tenant${number} (id text PRIMARY KEY, text text, vector vector(${DIMENSION}))`,
      )
      const values = new Rows(DOCUMENT_ROWS)
        .document(0)
        .flatMap((row) => [row.id, row.text, encodeVector(row.vector)])
      return (await client.query({ text: `INSERT INTO tenant${number} VALUES ${placeholders(3)}`, values }))
        .rowCount
    },
    searchTenant: (number, caller) =>
      execute(caller, `SELECT id, text FROM tenant${number} ORDER BY vector <-> $1 LIMIT ${HITS}`, [
        encodeVector(randomVector()),
      ]),
    close: async () => {
      await Promise.all(clients.map((client) => client.end()))
    },
  }
}

async function load(client: Client, data: Rows): Promise<void> {
  await client.query(TABLES)
  const copyLines = (target: string, lines: readonly string[]): Promise<void> =>
    pipeline([lines.join('')], client.query(copy.from(`COPY ${target} FROM STDIN`)))
  for (const rows of data.batches()) {
    const vectorText = ({ vector }: Row): string =>
      vector.map((value) => Math.round(value * 1e4)).join('e-4,')
    await copyLines(
      `chunks ${COLUMNS}`,
      rows.map((row) => `${scalarsOf(row).join('\t')}\t[${vectorText(row)}e-4]\n`),
    )
    await copyLines(
      'keys',
      rows.map((row) => `${keyOf(row)}\t${row.meta.source}\n`),
    )
  }
  for (const statement of [INDEXES, 'VACUUM ANALYZE', 'CHECKPOINT', PREWARM]) await client.query(statement)
}

function rowCalls(execute: Execute, data: Rows): Awaited<ReturnType<StoreClient['loadRows']>> {
  const select = (clauses: string, valuesOf: (number: number) => unknown[]): Call => {
    const text = `SELECT id, text FROM chunks ${clauses}`
    return (number, caller) => execute(caller, text, valuesOf(number))
  }
  const insert = `INSERT INTO chunks ${COLUMNS} VALUES ${placeholders(8)}`
  return {
    byId: select('WHERE id = $1', (number) => [idOf(number)]),
    byDocument: select('WHERE doc = $1', (number) => [documentOf(number)]),
    bySource: select("WHERE meta->>'source' = $1", (number) => [sourceOf(number)]),
    newest: select(`ORDER BY created DESC LIMIT ${PAGE_ROWS}`, () => []),
    nextPage: select(`WHERE id > $1 ORDER BY id LIMIT ${PAGE_ROWS}`, (number) => [cursorOf(number)]),
    vectorSearch: select(`WHERE tenant = $1 ORDER BY vector <-> $2 LIMIT ${HITS}`, (number) => [
      data.tenantOf(number),
      encodeVector(randomVector()),
    ]),
    textSearch: select(
      `WHERE tenant = $1 AND words @@ $2::tsquery ORDER BY ts_rank(words, $2) DESC LIMIT ${HITS}`,
      (number) => [data.tenantOf(number), queryWordsOf(number).join('|')],
    ),
    listKeys: (number, caller) =>
      execute(
        caller,
        'SELECT key FROM keys WHERE key >= $1 AND key < $2',
        [':', ';'].map((end) => `{${data.tenantOf(number)}}${end}`),
      ),
    update: (number, caller) =>
      execute(caller, 'UPDATE chunks SET views = $2 WHERE id = $1', [idOf(number), number]),
    replace: async (number, caller) => {
      await execute(caller, 'BEGIN')
      await execute(caller, 'DELETE FROM chunks WHERE doc = $1', [documentOf(number)])
      const values = data.document(number).flatMap((row) => [...scalarsOf(row), encodeVector(row.vector)])
      const inserted = await execute(caller, insert, values)
      await execute(caller, 'COMMIT')
      return inserted
    },
  }
}

function scalarsOf({ id, tenant, doc, created, views, meta, text }: Row): (string | number)[] {
  return [id, tenant, doc, created, views, JSON.stringify(meta), text]
}

/** `($1, $2), ($3, $4), …` for the rows of one document. */
function placeholders(columns: number): string {
  const tuple = (row: number): string =>
    Array.from({ length: columns }, (_, at) => `$${row * columns + at + 1}`).join()
  return Array.from({ length: DOCUMENT_ROWS }, (_, row) => `(${tuple(row)})`).join()
}
