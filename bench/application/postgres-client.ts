/**
 * The application's calls on PostgreSQL, with prepared statements and a connection per caller. Every search is within a
 * tenant, so B-trees serve them all; HNSW and GIN indexes would only slow the writes.
 */
import { type Connection, encodeVector, GENERIC_PLANS, Postgres, placeholders } from '../stores/postgres.ts'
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

type Execute = (caller: number, text: string, values?: readonly unknown[]) => Promise<number>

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

export async function postgresClient(url: string, callers: number): Promise<StoreClient> {
  const postgres = await Postgres.connect(url, callers, GENERIC_PLANS)
  const connectionOf = (caller: number): Connection => postgres.connections[caller] as Connection
  const execute: Execute = async (caller, text, values) =>
    (await connectionOf(caller).query(text, values)).rowCount ?? 0
  await postgres.first.execute('CREATE EXTENSION vector; CREATE EXTENSION pg_prewarm')
  return {
    loadRows: async (data) => {
      await load(postgres.first, data)
      return rowCalls(execute, data)
    },
    createTenant: async (number, caller) => {
      const { client } = connectionOf(caller)
      await client.query(
        `CREATE TABLE tenant${number} (id text PRIMARY KEY, text text, vector vector(${DIMENSION}))`,
      )
      const values = new Rows(DOCUMENT_ROWS)
        .document(0)
        .flatMap((row) => [row.id, row.text, encodeVector(row.vector)])
      // The statement runs only once, so it is not prepared.
      return (
        (await client.query(`INSERT INTO tenant${number} VALUES ${placeholders(DOCUMENT_ROWS, 3)}`, values))
          .rowCount ?? 0
      )
    },
    searchTenant: (number, caller) =>
      execute(caller, `SELECT id, text FROM tenant${number} ORDER BY vector <-> $1 LIMIT ${HITS}`, [
        encodeVector(randomVector()),
      ]),
    [Symbol.asyncDispose]: () => postgres[Symbol.asyncDispose](),
  }
}

async function load(connection: Connection, data: Rows): Promise<void> {
  await connection.execute(TABLES)
  const copyLines = (target: string, lines: readonly string[]): Promise<void> =>
    connection.copy(`COPY ${target} FROM STDIN`, [lines.join('')])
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
  await connection.execute(INDEXES, 'VACUUM ANALYZE', 'CHECKPOINT', PREWARM)
}

function rowCalls(execute: Execute, data: Rows): Awaited<ReturnType<StoreClient['loadRows']>> {
  const select = (clauses: string, valuesOf: (number: number) => unknown[]): Call => {
    const text = `SELECT id, text FROM chunks ${clauses}`
    return (number, caller) => execute(caller, text, valuesOf(number))
  }
  const insert = `INSERT INTO chunks ${COLUMNS} VALUES ${placeholders(DOCUMENT_ROWS, 8)}`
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
