/** The tables on a Holdfast node through `connect()`, and on PostgreSQL at SERIALIZABLE. Both sync every commit. */

import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { isIncrement } from '../../src/api/increment.ts'
import type * as Library from '../../src/connect.ts'
import { ConnectionPool } from '../application/connection-pool.ts'
import { holdfastServer, type MeasuredServer, postgresServer, requirePeer } from '../application/servers.ts'
import { probeEnvironment } from '../probes/thread-profiles.ts'
import { INDEXES, SCHEMAS, TABLE_NAMES, type TableName } from './tables.ts'
import type { Body, Selection, Table, Tables } from './workload.ts'

type Row = Record<string, unknown>

export type Store = {
  readonly name: string
  readonly server: MeasuredServer
  readonly pool?: ConnectionPool
  load(table: TableName, rows: readonly Row[]): Promise<unknown>
  /** Retries until the transaction commits, or its body throws. */
  transaction(body: Body): Promise<unknown>
  dump(table: TableName): Promise<Row[]>
  close(): Promise<unknown>
}

type Client = {
  connect(): Promise<void>
  query(statement: string | { name: string; text: string; values: unknown[] }): Promise<{ rows: Row[] }>
  end(): Promise<void>
}

const LOAD_ROWS = 2_000
/** Serialization failure and deadlock. */
const RETRIED_CODES = ['40001', '40P01']
const BIGINT_TYPE = 20
const SQL_TYPES = {
  integer: 'bigint NOT NULL',
  string: 'text NOT NULL',
  date: 'timestamptz NOT NULL',
  'integer?': 'bigint',
  'date?': 'timestamptz',
}
const SQL_OPERATORS: Readonly<Record<string, string>> = { eq: '=', in: '= ANY', gte: '>=', lt: '<' }

async function insertAll(table: Pick<Table<Row>, 'insert'>, rows: readonly Row[]): Promise<void> {
  for (let from = 0; from < rows.length; from += LOAD_ROWS)
    await table.insert(rows.slice(from, from + LOAD_ROWS))
}

/** The client and the node both come from `checkout`. */
export async function holdfastStore(
  name: string,
  checkout: string,
  options: { readonly profile?: string; readonly counts?: boolean },
): Promise<Store> {
  const { connect } = (await import(pathToFileURL(join(checkout, 'src/connect.ts')).href)) as typeof Library
  const server = await holdfastServer(
    options.profile,
    join(checkout, 'src/cli/main.js'),
    options.counts ? probeEnvironment() : {},
  )
  const db = await connect(server.url, { deadlineMs: 120_000 })
  const handles = new Map<TableName, { readonly name: string }>()
  return {
    name,
    server,
    async load(table, rows) {
      const index = INDEXES[table] ?? []
      handles.set(
        table,
        await db.collections.create(table, {
          schema: SCHEMAS[table],
          indexes: (index.length > 1 ? [index] : index) as never,
        }),
      )
      await insertAll(db.collections.get(table), rows)
    },
    transaction: (body) =>
      db.transaction((tx) => body((table) => tx.collection(handles.get(table) as never) as never)),
    async dump(table) {
      const rows: Row[] = []
      for await (const row of db.collections.get(table).scan()) rows.push(row)
      return rows
    },
    close: () => db.close().then(() => server.stop()),
  }
}

export async function postgresStore(callers: number): Promise<Store> {
  const pg = requirePeer('pg') as {
    readonly Client: new (url: string) => Client
    readonly types: { setTypeParser(type: number, parse: (text: string) => unknown): void }
  }
  pg.types.setTypeParser(BIGINT_TYPE, Number)
  const server = await postgresServer(512)
  const clients = Array.from({ length: callers }, () => new pg.Client(server.url))
  await Promise.all(clients.map((client) => client.connect()))
  const first = clients[0] as Client
  const tables = clients.map((client) => new Map(TABLE_NAMES.map((name) => [name, sqlTable(client, name)])))
  const pool = new ConnectionPool(callers)
  return {
    name: 'PostgreSQL',
    pool,
    server,
    async load(table, rows) {
      const columns = Object.entries(SCHEMAS[table]).map(([name, type]) => `${name} ${SQL_TYPES[type]}`)
      await first.query(
        `CREATE TABLE ${table} (id bigint PRIMARY KEY, ${columns.join()}) WITH (fillfactor = 80)`,
      )
      await insertAll(sqlTable(first, table), rows)
      if (table in INDEXES) await first.query(`CREATE INDEX ON ${table} (${INDEXES[table]?.join()})`)
      await first.query(`VACUUM ANALYZE ${table}`)
      // A sequential scan of a small table takes a predicate lock on all of it, which causes needless serialization failures.
      await Promise.all(clients.map((client) => client.query('SET enable_seqscan = off; SET jit = off')))
    },
    transaction: (body) =>
      pool.use(async (connection) => {
        const client = clients[connection] as Client
        for (;;) {
          try {
            await client.query('BEGIN ISOLATION LEVEL SERIALIZABLE')
            await body(((name) => tables[connection]?.get(name) as unknown) as Tables)
            return await client.query('COMMIT')
          } catch (error) {
            await client.query('ROLLBACK')
            if (!RETRIED_CODES.includes((error as { code: string }).code)) throw error
          }
        }
      }),
    dump: async (table) => (await first.query(`SELECT * FROM ${table}`)).rows,
    close: () => Promise.all(clients.map((client) => client.end())).then(() => server.stop()),
  }
}

const statementNames = new Map<string, string>()

function sqlTable(client: Client, table: TableName): Table<Row> {
  let values: unknown[] = []
  const bind = (value: unknown): string => `$${values.push(value)}`
  const run = async (text: string): Promise<Row[]> => {
    const name = statementNames.get(text) ?? `s${statementNames.size}`
    statementNames.set(text, name)
    const result = client.query({ name, text, values })
    values = []
    return (await result).rows
  }
  const matching = (where: Row = {}): string =>
    Object.entries(where)
      .flatMap(([field, test]) =>
        Object.entries(typeof test === 'object' ? (test as Row) : { eq: test }).map(
          ([operator, value]) => `${field} ${SQL_OPERATORS[operator]} (${bind(value)})`,
        ),
      )
      .join(' AND ')
  const withIds = (ids: readonly number[]): Row => ({ id: ids.length === 1 ? ids[0] : { in: ids } })
  const query = ({ where, fields, orderBy, limit }: Selection<Row>): Promise<Row[]> => {
    const order = orderBy ? `ORDER BY ${Object.entries(orderBy).flat().join(' ')}` : ''
    return run(
      `SELECT ${fields ? `id,${fields.join()}` : '*'} FROM ${table} WHERE ${matching(where)} ${order} ${limit ? `LIMIT ${limit}` : ''}`,
    )
  }
  const columns = ['id', ...Object.keys(SCHEMAS[table])]
  return {
    query,
    get: (ids, options) => query({ where: withIds(ids), ...options }),
    count: async ({ where }) =>
      (await run(`SELECT count(*) FROM ${table} WHERE ${matching(where)}`))[0]?.['count'] as number,
    insert: (rows) =>
      run(
        `INSERT INTO ${table} VALUES ${rows.map((row) => `(${columns.map((name) => bind(row[name])).join()})`).join()}`,
      ),
    update(ids, changes) {
      const assignments = Object.entries(changes).map(
        ([field, value]) => `${field} = ${isIncrement(value) ? `${field} + ${bind(value.by)}` : bind(value)}`,
      )
      return run(`UPDATE ${table} SET ${assignments.join()} WHERE ${matching(withIds(ids))}`)
    },
    delete: (ids) => run(`DELETE FROM ${table} WHERE ${matching(withIds(ids))}`),
  }
}
