/** Four ways to run the same transactions, each on a server of its own. All sync every commit. */

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect } from '../../src/connect.ts'
import { holdfastServer } from '../application/servers.ts'
import { holdfastTables, insertAll, postgresStore, type Store } from '../order-entry/stores.ts'
import { bodyOf, type Drawn } from '../order-entry/workload.ts'
import { type Connection, GENERIC_PLANS, placeholders } from '../stores/postgres.ts'
import { ACCOUNTS, type Account, NO_FUNDS, type Transfer, transferIn } from './transfer.ts'

export const STORE_NAMES = ['procedure', 'PL/pgSQL', 'PostgreSQL', 'transaction'] as const
export type StoreName = (typeof STORE_NAMES)[number]

export type Runner = Omit<Store, 'transaction'> & {
  /** Call after the other tables are loaded. */
  loadAccounts(rows: readonly Account[]): Promise<unknown>
  dumpAccounts(): Promise<unknown[]>
  order(drawn: Drawn): Promise<unknown>
  transfer(input: Transfer): Promise<unknown>
}

export async function holdfastRunner(
  running: AsyncDisposableStack,
  name: StoreName,
  profiles: string | undefined,
): Promise<Runner> {
  const isProcedure = name === 'procedure'
  const variables = isProcedure ? { HOLDFAST_PROCEDURES: join(import.meta.dirname, 'module.ts') } : {}
  const server = running.use(await holdfastServer(profiles, undefined, variables))
  const db = running.use(await connect(server.url, { deadlineMs: 120_000 }))
  const tables = holdfastTables(db)
  const accounts = db.tables.get('accounts', ACCOUNTS)
  return {
    ...tables,
    name,
    server,
    loadAccounts: async (rows) => insertAll(await db.tables.create('accounts', ACCOUNTS), rows),
    dumpAccounts: () => tables.dump('accounts' as never),
    order: (drawn) =>
      isProcedure ? db.procedures.call(drawn.kind, drawn.input) : tables.transaction(bodyOf(drawn)),
    transfer: (input) =>
      isProcedure
        ? db.procedures.call('transfer', input)
        : db.transaction((tx) => transferIn(tx.table(accounts) as never, input)),
  }
}

/** The transactions run at SERIALIZABLE, and the functions at READ COMMITTED with row locks. */
export async function postgresRunner(
  running: AsyncDisposableStack,
  name: StoreName,
  callers: number,
): Promise<Runner> {
  const isFunction = name === 'PL/pgSQL'
  const store = await postgresStore(
    running,
    callers,
    isFunction ? { ...GENERIC_PLANS, enable_seqscan: 'off' } : undefined,
  )
  const { postgres } = store
  const call = (called: string, values: unknown[]): Promise<unknown> =>
    postgres.query(`SELECT * FROM "${called}"${placeholders(1, values.length)}`, values)
  return {
    ...store,
    name,
    loadAccounts: (rows) =>
      postgres.first.execute(
        'CREATE TABLE accounts (id bigint PRIMARY KEY, owner text NOT NULL, balance bigint NOT NULL) WITH (fillfactor = 80)',
        `INSERT INTO accounts VALUES ${rows.map(({ id, owner, balance }) => `(${id}, '${owner}', ${balance})`).join()}`,
        'VACUUM ANALYZE accounts',
        readFileSync(join(import.meta.dirname, 'functions.sql'), 'utf8'),
      ),
    dumpAccounts: () => postgres.rows('SELECT * FROM accounts'),
    order: (drawn) => (isFunction ? call(drawn.kind, parametersOf(drawn)) : store.transaction(bodyOf(drawn))),
    transfer: (input) =>
      isFunction
        ? call('transfer', [input.from, input.to, input.amount])
        : postgres.transaction((connection) => transferInSql(connection, input)),
  }
}

/** The parameters of the kind's function in functions.sql. */
function parametersOf({ kind, input }: Drawn): unknown[] {
  if (kind === 'payment')
    return [input.warehouse, input.district, input.id, input.amount, ...Object.values(input.payer)]
  if (kind !== 'newOrder') return Object.values(input)
  const columns = (['item', 'supplier', 'quantity'] as const).map((field) =>
    input.wanted.map((line) => line[field]),
  )
  return [input.warehouse, input.district, input.customer, ...columns]
}

/** Writes in the order of the IDs, which avoids deadlocks. */
async function transferInSql(connection: Connection, { from, to, amount }: Transfer): Promise<void> {
  const found = await connection.rows<Account>(
    'SELECT id, balance FROM accounts WHERE id IN ($1, $2) ORDER BY id',
    from,
    to,
  )
  if (found.some(({ id, balance }) => id === from && balance < amount)) throw NO_FUNDS
  for (const { id, balance } of found)
    await connection.query('UPDATE accounts SET balance = $2 WHERE id = $1', [
      id,
      id === from ? balance - amount : balance + amount,
    ])
}
