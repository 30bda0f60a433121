/**
 * Constraints and transactions on one node through `connect()`, beside PostgreSQL at SERIALIZABLE. Both sync every commit and run
 * the same statements. Needs bench/application/setup.sh.
 *
 *   node bench/tables/transactions.ts [--rounds 3] [--seconds 0.8] [--only REGEXP] [--profile DIRECTORY]
 */

import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { connect, increment } from '../../src/index.ts'
import { holdfastServer, type MeasuredServer, postgresServer } from '../application/servers.ts'
import type { StoreRounds } from '../reports/rounds.ts'
import { holdfastStore } from '../request/holdfast-store.ts'
import { loadChat } from '../request/workload.ts'
import { commonFlags, flag, startBenchmark } from '../runner/benchmark.ts'
import { runCallers } from '../runner/callers.ts'
import { type Contender, compare } from '../runner/compare.ts'
import { type Connection, Postgres } from '../stores/postgres.ts'

type Load = {
  readonly server: MeasuredServer
  readonly callers: number
  readonly call: (caller: number) => Promise<unknown>
}
/** What a transaction can do with an account, on either store. */
type Accounts = {
  read(id: number): Promise<number>
  write(id: number, balance: number): Promise<unknown>
  add(id: number, amount: number): Promise<unknown>
}

const CALLERS = 32
const MANY_CALLERS = 2_000
const ACCOUNTS = 10_000
const COUNTER = ACCOUNTS

const { values } = parseArgs({
  options: { ...commonFlags(3, 0.8), only: flag(''), profile: { type: 'string' } },
})
const { rounds, ms, report } = startBenchmark(values)

await using holdfast = await holdfastServer(values.profile)
await using postgres = await postgresServer(256)
await using db = await connect(holdfast.url, { deadlineMs: 120_000 })
await using pool = await Postgres.connect(postgres.url, CALLERS, {
  default_transaction_isolation: 'serializable',
})
const accounts = await db.tables.create('accounts', { schema: { balance: 'integer' } })
const pages = await db.tables.create('pages', { schema: { views: 'integer' } })
const plain = await db.tables.create('plain', { schema: { email: 'string' } })
const unique = await db.tables.create('constrained', { schema: { email: 'string' }, unique: ['email'] })
const clicks = await db.tables.create('clicks', {
  id: 'auto',
  schema: { link: 'string', count: 'integer' },
  unique: ['link'],
})
let clickCount = 0
const increments = new Map<MeasuredServer, number>()
let serial = 0
const chat = await holdfastStore(db)
let commitsInTransaction = false
const { turn } = await loadChat(
  { ...chat, commit: (...args) => (commitsInTransaction ? commitTurn(...args) : upsertTurn(...args)) },
  CALLERS,
)

function commitTurn(...[{ id }, message]: Parameters<typeof chat.commit>): Promise<void> {
  return db.transaction(async (tx) => {
    const [user] = await tx.table('users').get([id])
    await tx.table('users').update([id], { sent: Number(user?.['sent']) + 1 })
    await tx.table('messages').insert([message])
  })
}

async function upsertTurn(...[user, message]: Parameters<typeof chat.commit>): Promise<void> {
  assert((await db.atomic().upsertRows('users', [user]).upsertRows('messages', [message]).commit()).ok)
}

function chatTurns(isTransaction: boolean): Load {
  return onHoldfast(async (caller) => {
    commitsInTransaction = isTransaction
    await turn?.(caller)
  })
}

function onHoldfast(call: Load['call'], callers = CALLERS): Load {
  return { server: holdfast, callers, call }
}

function holdfastAccounts(rows: Pick<typeof accounts, 'get' | 'update'>): Accounts {
  return {
    read: async (id) => (await rows.get([id]))[0]?.balance as number,
    write: (id, balance) => rows.update([id], { balance }),
    add: (id, amount) => rows.update([id], { balance: increment(amount) }),
  }
}

function postgresAccounts(connection: Connection): Accounts {
  return {
    read: async (id) =>
      (await connection.rows('SELECT balance FROM accounts WHERE id = $1', id))[0]?.['balance'] as number,
    write: (id, balance) => connection.rows('UPDATE accounts SET balance = $2 WHERE id = $1', id, balance),
    add: (id, amount) =>
      connection.rows('UPDATE accounts SET balance = balance + $2 WHERE id = $1', id, amount),
  }
}

/** `draw` returns the statements of one call, which a retry repeats. A single statement needs no explicit transaction. */
function onBoth(
  isTransaction: boolean,
  draw: (server: MeasuredServer) => (rows: Accounts) => Promise<unknown>,
): [Load, Load] {
  const ours = onHoldfast(() => {
    const body = draw(holdfast)
    return isTransaction
      ? db.transaction((tx) => body(holdfastAccounts(tx.table(accounts))))
      : body(holdfastAccounts(accounts))
  })
  const call = (): Promise<unknown> => {
    const body = draw(postgres)
    const work = (connection: Connection): Promise<unknown> => body(postgresAccounts(connection))
    return isTransaction ? pool.transaction(work) : pool.use(work)
  }
  return [ours, { server: postgres, callers: CALLERS, call }]
}

function drawTransfer(): (rows: Accounts) => Promise<void> {
  // Ascending IDs spare PostgreSQL deadlocks.
  const [from = 0, to = 0] = [Math.random(), Math.random()]
    .map((share) => Math.floor(share * ACCOUNTS))
    .sort((left, right) => left - right)
  return async (rows) => {
    await rows.write(from, (await rows.read(from)) - 1)
    await rows.add(to, 1)
  }
}

function counting(body: (rows: Accounts) => Promise<unknown>): Parameters<typeof onBoth>[1] {
  return (server) => {
    increments.set(server, (increments.get(server) ?? 0) + 1)
    return body
  }
}

const newUser = (): { id: number; email: string } => ({
  id: ++serial,
  email: `${Math.imul(serial, 0x9e37_79b1) >>> 0}@example.com`,
})
const updatePage = (caller: number): Promise<number> => pages.update([caller], { views: ++serial })
const addToCounter = counting((rows) => rows.add(COUNTER, 1))
const plainIncrements = onBoth(false, addToCounter)[0]

function upsertClick(): Promise<unknown> {
  clickCount += 1
  return clicks.upsert([{ link: 'home', count: 1 }], { by: 'link', update: { count: increment(1) } })
}

const upsertCounter = counting(() =>
  accounts.upsert([{ id: COUNTER, balance: 1 }], { update: { balance: increment(1) } }),
)

/** A title names its two sides after the colon. */
const COMPARISONS: Readonly<Record<string, readonly [Load, Load]>> = {
  'Insert: unique / plain': [
    onHoldfast(() => unique.insert([newUser()])),
    onHoldfast(() => plain.insert([newUser()])),
  ],
  'Transfer: Holdfast / PostgreSQL': onBoth(true, drawTransfer),
  'Hot counter, one statement: Holdfast / PostgreSQL': onBoth(false, addToCounter),
  'Hot counter: upsert by key / increment': [onBoth(false, upsertCounter)[0], plainIncrements],
  'Hot counter: upsert by unique field / increment': [onHoldfast(upsertClick), plainIncrements],
  'Hot counter, read and write: Holdfast / PostgreSQL': onBoth(
    true,
    counting(async (rows) => rows.write(COUNTER, (await rows.read(COUNTER)) + 1)),
  ),
  'Chat turn: transaction / blind upserts': [chatTurns(true), chatTurns(false)],
  'Update: 2,000 callers / 32 callers': [onHoldfast(updatePage, MANY_CALLERS), onHoldfast(updatePage)],
}

function contenderOf({ server, callers, call }: Load, name: string): Contender {
  const resizePool = server === postgres ? (size: number) => pool.resize(size) : undefined
  return { name, server, resizePool, run: (extent) => runCallers(callers, extent, call) }
}

await pool.first.execute(`CREATE TABLE accounts (id int PRIMARY KEY, balance int NOT NULL) WITH (fillfactor = 80);
  INSERT INTO accounts SELECT generate_series(0, ${COUNTER}), 0; ANALYZE accounts`)
await accounts.insert(Array.from({ length: COUNTER + 1 }, (_, id) => ({ id, balance: 0 })))
await pages.insert(Array.from({ length: MANY_CALLERS }, (_, id) => ({ id, views: 0 })))
const results: Record<string, StoreRounds> = {}
for (const [title, sides] of Object.entries(COMPARISONS)) {
  if (!new RegExp(values.only).test(title)) continue
  const names = title.replace(/.*: /, '').split(' / ')
  const contenders = sides.map((load, side) => contenderOf(load, names[side] as string))
  results[title] = await compare(title, contenders, { callers: CALLERS, rounds, ms })
}
const total = (rows: readonly { balance: number }[]): number =>
  rows.reduce((sum, { balance }) => sum + balance, 0)
assert.equal(
  total(await accounts.query({ limit: COUNTER + 1 })),
  increments.get(holdfast) ?? 0,
  'Holdfast lost an update',
)
assert.equal(
  total(await pool.rows('SELECT balance FROM accounts')),
  increments.get(postgres) ?? 0,
  'PostgreSQL lost an update',
)
assert.equal((await clicks.first())?.count ?? 0, clickCount, 'Holdfast lost an upsert')
report('transactions', results)
