/**
 * PostgreSQL with pgvector through node-postgres, following pgvector's advice: binary COPY, then a parallel HNSW build
 * with the graph parameters that Holdfast uses; inline vectors; prepared statements with binary parameters; and for the
 * filter, a B-tree and iterative scans, between which the planner chooses.
 */
import assert from 'node:assert/strict'
import { settingsFor } from '../../../src/env/nearest-index.ts'
import { encodeVector, Postgres } from '../../stores/postgres.ts'
import { postgresUrl } from '../../stores/postgres-server.ts'
import { type DataSet, filterOf, LIMIT, readBatches, type Scope } from '../data-set.ts'
import { CLIENTS_MAX, type StoreDriver } from '../store.ts'
import { columnsOf, conditionOf, type TenantFilter } from '../tenant-filters.ts'

/** The signature, then empty flags and an empty extension. */
const COPY_HEADER = Buffer.from('PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0', 'latin1')
const COPY_TRAILER = Buffer.from([0xff, 0xff])

export const pgvector: StoreDriver = {
  build: async ({ address, data }, timed) => {
    await using postgres = await Postgres.connect(postgresUrl(address), 1)
    const { client } = postgres.first
    // pgvector sends a notice if the graph outgrows maintenance_work_mem, which makes the build much slower.
    client.on('notice', ({ message }) => console.error(`pgvector: ${message}`))
    await client.query('SET min_parallel_table_scan_size = 0')
    await client.query('CREATE EXTENSION vector; CREATE EXTENSION pg_prewarm')
    const columns = columnsOf(data)
    await client.query(
      `CREATE TABLE items (id int, ${columns.map(({ name }) => `${name} int`).join()}, vector vector(${data.dimension}) STORAGE PLAIN)`,
    )
    const { connectivity, expansionAdd } = settingsFor(data.dimension)
    await timed(async () => {
      await postgres.first.copy('COPY items FROM STDIN (FORMAT BINARY)', copyData(data))
      await client.query('ALTER TABLE items ADD PRIMARY KEY (id)')
      for (const { name, isIndexed } of columns)
        if (isIndexed) await client.query(`CREATE INDEX ON items (${name})`)
      await client.query(
        `CREATE INDEX items_hnsw ON items USING hnsw (vector vector_l2_ops) WITH (m = ${connectivity}, ef_construction = ${expansionAdd})`,
      )
      await client.query('ANALYZE items')
    })
    // Otherwise autovacuum would run during the measurements.
    await client.query('VACUUM items')
  },
  open: async ({ address }) => {
    const { connections, first } = await Postgres.connect(postgresUrl(address), CLIENTS_MAX)
    await first.execute("SELECT pg_prewarm('items'), pg_prewarm('items_hnsw')")
    return async (ef, scope) => {
      // A cached plan would not reflect the cost of the new ef_search.
      const settings = `SET hnsw.ef_search = ${ef ?? 'DEFAULT'}; SET hnsw.iterative_scan = ${scope !== 'all' ? 'relaxed_order' : 'off'}; DISCARD PLANS`
      for (const connection of connections) await connection.execute(settings)
      return async (vector, at, number) => {
        const [where, ...values] = whereOf(scope, number)
        const text = `SELECT id FROM items ${where} ORDER BY vector <-> $1 LIMIT ${LIMIT}`
        const connection = connections[at] ?? assert.fail(`no client ${at}`)
        const { rows } = await connection.query<{ id: number }>(text, [encodeVector(vector), ...values])
        return rows.map(({ id }) => id)
      }
    }
  },
}

/** The clause, and the values of its parameters. */
function whereOf(scope: Scope | TenantFilter, number: number): [string, ...number[]] {
  if (typeof scope === 'string') return [scope === 'all' ? '' : `WHERE ${filterOf(scope)}`]
  const { field, from, to } = conditionOf(scope, number)
  return to === null ? [`WHERE ${field} = $2`, from] : [`WHERE ${field} >= $2 AND ${field} < $3`, from, to]
}

/** A tuple is a 16-bit field count, then a 32-bit length and the bytes of each field, all big-endian. */
function* copyData(data: DataSet): Generator<Buffer> {
  const columns = columnsOf(data)
  yield COPY_HEADER
  for (const { from, vectors } of readBatches(data)) {
    const parts = vectors.flatMap((vector, at) => {
      const encoded = encodeVector(vector)
      const words = [4, from + at, ...columns.flatMap(({ of }) => [4, of(from + at)]), encoded.length]
      const head = Buffer.allocUnsafe(2 + 4 * words.length)
      let offset = head.writeInt16BE(2 + columns.length)
      for (const word of words) offset = head.writeInt32BE(word, offset)
      return [head, encoded]
    })
    yield Buffer.concat(parts)
  }
  yield COPY_TRAILER
}
