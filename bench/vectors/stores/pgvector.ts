/**
 * PostgreSQL with pgvector through node-postgres, following pgvector's advice: binary COPY, then a parallel HNSW build
 * with the graph parameters that Holdfast uses; inline vectors; prepared statements with binary parameters; and for the
 * filter, a B-tree and iterative scans, between which the planner chooses.
 */
import assert from 'node:assert/strict'
import type { Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { settingsFor } from '../../../src/env/nearest-index.ts'
import { type DataSet, filterOf, LIMIT, readBatches, shareOf } from '../data-set.ts'
import { encodeVector } from '../postgres-vector.ts'
import { CLIENTS_MAX, requirePeer, type StoreDriver } from '../store.ts'

type CopyStream = Writable & { readonly submit: unknown }
type Client = {
  connect(): Promise<void>
  query(copy: CopyStream): CopyStream
  query(query: string | object): Promise<{ readonly rows: readonly { readonly id: number }[] }>
  on(event: 'notice', listener: (notice: Error) => void): void
  end(): Promise<void>
}

const pg = requirePeer('pg') as { readonly Client: new (url: string) => Client }
const copy = requirePeer('pg-copy-streams') as { readonly from: (statement: string) => CopyStream }

/** The signature, then empty flags and an empty extension. */
const COPY_HEADER = Buffer.from('PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0', 'latin1')
const COPY_TRAILER = Buffer.from([0xff, 0xff])

export const pgvector: StoreDriver = {
  build: async ({ address, data }, timed) => {
    const client = await connect(address)
    // pgvector sends a notice if the graph outgrows maintenance_work_mem, which makes the build much slower.
    client.on('notice', ({ message }) => console.error(`pgvector: ${message}`))
    await client.query('SET min_parallel_table_scan_size = 0')
    await client.query('CREATE EXTENSION vector; CREATE EXTENSION pg_prewarm')
    await client.query(
      `CREATE TABLE items (id int, share int, vector vector(${data.dimension}) STORAGE PLAIN)`,
    )
    const { connectivity, expansionAdd } = settingsFor(data.dimension)
    await timed(async () => {
      await pipeline(copyData(data), client.query(copy.from('COPY items FROM STDIN (FORMAT BINARY)')))
      await client.query('ALTER TABLE items ADD PRIMARY KEY (id)')
      if (data.hasFilter) await client.query('CREATE INDEX ON items (share)')
      await client.query(
        `CREATE INDEX items_hnsw ON items USING hnsw (vector vector_l2_ops) WITH (m = ${connectivity}, ef_construction = ${expansionAdd})`,
      )
      await client.query('ANALYZE items')
    })
    // Otherwise autovacuum would run during the measurements.
    await client.query('VACUUM items')
    await client.end()
  },
  open: async ({ address }) => {
    const clients = await Promise.all(Array.from({ length: CLIENTS_MAX }, () => connect(address)))
    await clients[0]?.query("SELECT pg_prewarm('items'), pg_prewarm('items_hnsw')")
    return async (ef, scope) => {
      // A cached plan would not reflect the cost of the new ef_search.
      const settings = `SET hnsw.ef_search = ${ef ?? 'DEFAULT'}; SET hnsw.iterative_scan = ${scope !== 'all' ? 'relaxed_order' : 'off'}; DISCARD PLANS`
      for (const client of clients) await client.query(settings)
      const text = `SELECT id FROM items ${scope !== 'all' ? `WHERE ${filterOf(scope)}` : ''} ORDER BY vector <-> $1 LIMIT ${LIMIT}`
      return async (vector, at) => {
        const client = clients[at] ?? assert.fail(`no client ${at}`)
        const { rows } = await client.query({ name: scope, text, values: [encodeVector(vector)] })
        return rows.map(({ id }) => id)
      }
    }
  },
}

async function connect(address: string): Promise<Client> {
  const client = new pg.Client(`postgres://bench@${address}/postgres`)
  await client.connect()
  return client
}

/** A tuple is a 16-bit field count, then a 32-bit length and the bytes of each field, all big-endian. */
function* copyData(data: DataSet): Generator<Buffer> {
  yield COPY_HEADER
  for (const { from, vectors } of readBatches(data)) {
    const parts = vectors.flatMap((vector, at) => {
      const encoded = encodeVector(vector)
      const head = Buffer.allocUnsafe(22)
      let offset = head.writeInt16BE(3)
      for (const word of [4, from + at, 4, shareOf(from + at), encoded.length])
        offset = head.writeInt32BE(word, offset)
      return [head, encoded]
    })
    yield Buffer.concat(parts)
  }
  yield COPY_TRAILER
}
