/** The request on PostgreSQL, with prepared statements. It takes one connection of the default pool, which has a timeout. */
import { postgresServer, requirePeer } from '../application/servers.ts'
import { encodeVector } from '../vectors/postgres-vector.ts'
import { DIMENSION, HITS, MAX_WAIT_MS, PRODUCTS, productOf, type Store, TIMEOUT_MS } from './workload.ts'

type Queries = {
  query(query: string | object, values?: unknown[]): Promise<{ readonly rows: { id: number }[] }>
}
type Connection = Queries & { release(): void }
type Pool = Queries & { connect(): Promise<Connection>; end(): Promise<void> }

const QUERY_CANCELED = '57014'
const TABLES = `
  CREATE EXTENSION IF NOT EXISTS vector;
  CREATE TABLE products (id integer PRIMARY KEY, category text, price integer, text text, vector vector(${DIMENSION}),
    words tsvector GENERATED ALWAYS AS (to_tsvector('simple', text)) STORED);
  CREATE TABLE orders (id integer PRIMARY KEY, product integer);
  CREATE TABLE stock (id integer PRIMARY KEY, sold integer);
  CREATE TABLE jobs (id bigserial PRIMARY KEY, data integer)`
const COLUMNS = 'id, category, price, text, vector'
const INDEXES = `
  INSERT INTO stock SELECT id, 0 FROM products;
  CREATE INDEX ON products USING gin (words);
  CREATE INDEX ON products USING hnsw (vector vector_cosine_ops);
  ANALYZE`
const ranked = (rows: string): string =>
  `SELECT id, price, row_number() OVER () AS rank FROM (SELECT id, price FROM ${rows} LIMIT ${HITS}) hits`
const STATEMENTS = {
  get: 'SELECT id, price FROM products WHERE id = $1',
  aggregate: 'SELECT category, count(*), sum(price) FROM products GROUP BY category',
  search: `SELECT id, price FROM (${ranked('products ORDER BY vector <=> $1')} UNION ALL
    ${ranked("products, to_tsquery('simple', $2) query WHERE words @@ query ORDER BY ts_rank(words, query) DESC")}) fused
    GROUP BY id, price ORDER BY sum(1.0 / (60 + rank)) DESC LIMIT ${HITS}`,
  lock: 'SELECT sold FROM stock WHERE id = $1 FOR UPDATE',
  sell: 'UPDATE stock SET sold = sold + 1 WHERE id = $1',
  order: 'INSERT INTO orders VALUES ($1, $2)',
  job: 'INSERT INTO jobs (data) VALUES ($1)',
}

export async function postgresStore(running: AsyncDisposableStack): Promise<Store> {
  const pg = requirePeer('pg') as { readonly Pool: new (options: object) => Pool }
  const { url } = running.adopt(await postgresServer(128), (server) => server.stop())
  const poolWith = (options: object): Pool =>
    running.adopt(new pg.Pool({ connectionString: url, ...options }), (one) => one.end())
  const admin = poolWith({})
  await admin.query(TABLES)
  await admin.query(
    `INSERT INTO products (${COLUMNS}) SELECT ${COLUMNS} FROM json_populate_recordset(null::products, $1)`,
    [JSON.stringify(PRODUCTS)],
  )
  await admin.query(INDEXES)
  const pool = poolWith({
    connectionTimeoutMillis: MAX_WAIT_MS,
    statement_timeout: TIMEOUT_MS,
    idleTimeoutMillis: 0,
  })
  const column = async (text: string): Promise<number[]> => (await admin.query(text)).rows.map(({ id }) => id)
  return {
    async request(number, acknowledged) {
      const { id, vector, text } = productOf(number)
      const connection = await pool
        .connect()
        .catch((error: Error) => (error.message.includes('timeout') ? null : Promise.reject(error)))
      if (connection === null) return false
      const run = (name: keyof typeof STATEMENTS, ...values: unknown[]): Promise<unknown> =>
        connection.query({ name, text: STATEMENTS[name], values })
      try {
        await run('get', id)
        await run('aggregate')
        await run('search', encodeVector(Float32Array.from(vector)), text.replaceAll(' ', ' | '))
        await connection.query('BEGIN')
        await run('lock', id)
        await run('sell', id)
        await run('order', number, id)
        await connection.query('COMMIT')
        acknowledged.orders.push(number)
        await run('job', number)
        acknowledged.jobs.push(number)
        return true
      } catch (error) {
        if ((error as { readonly code?: string }).code !== QUERY_CANCELED) throw error
        await connection.query('ROLLBACK')
        return false
      } finally {
        connection.release()
      }
    },
    readBack: async () => ({
      orders: await column('SELECT id FROM orders'),
      jobs: await column('SELECT data AS id FROM jobs'),
      sold: Number((await column('SELECT sum(sold) AS id FROM stock'))[0]),
    }),
  }
}
