/** The request on PostgreSQL, with prepared statements. It takes one connection of node-postgres' own pool, whose timeout sheds load. */
import { Pool } from 'pg'
import { postgresServer } from '../application/servers.ts'
import { Connection, encodeVector, Postgres } from '../stores/postgres.ts'
import { DIMENSION, HITS, MAX_WAIT_MS, PRODUCTS, productOf, type Store, TIMEOUT_MS } from './workload.ts'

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
  const { url } = running.use(await postgresServer(128))
  const { first: admin } = running.use(await Postgres.connect(url, 1))
  await admin.execute(TABLES)
  await admin.rows(
    `INSERT INTO products (${COLUMNS}) SELECT ${COLUMNS} FROM json_populate_recordset(null::products, $1)`,
    JSON.stringify(PRODUCTS),
  )
  await admin.execute(INDEXES)
  const pool = new Pool({
    connectionString: url,
    connectionTimeoutMillis: MAX_WAIT_MS,
    statement_timeout: TIMEOUT_MS,
    idleTimeoutMillis: 0,
  })
  running.defer(() => pool.end())
  const column = async (text: string): Promise<number[]> =>
    (await admin.rows<{ id: number }>(text)).map(({ id }) => id)
  return {
    async request(number, acknowledged) {
      const { id, vector, text } = productOf(number)
      const client = await pool
        .connect()
        .catch((error: Error) => (error.message.includes('timeout') ? null : Promise.reject(error)))
      if (client === null) return false
      const connection = new Connection(client)
      const run = (name: keyof typeof STATEMENTS, ...values: unknown[]): Promise<unknown> =>
        connection.query(STATEMENTS[name], values)
      try {
        await run('get', id)
        await run('aggregate')
        await run('search', encodeVector(Float32Array.from(vector)), text.replaceAll(' ', ' | '))
        await connection.transaction(async () => {
          await run('lock', id)
          await run('sell', id)
          await run('order', number, id)
        })
        acknowledged.orders.push(number)
        await run('job', number)
        acknowledged.jobs.push(number)
        return true
      } catch (error) {
        if ((error as { readonly code?: string }).code !== QUERY_CANCELED) throw error
        return false
      } finally {
        client.release()
      }
    },
    readBack: async () => ({
      orders: await column('SELECT id FROM orders'),
      jobs: await column('SELECT data AS id FROM jobs'),
      sold: Number((await column('SELECT sum(sold) AS id FROM stock'))[0]),
    }),
  }
}
