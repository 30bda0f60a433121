/**
 * Constraints and transactions on one node through `connect()`, beside PostgreSQL at SERIALIZABLE. Both sync every commit and run
 * the same statements. The loads of a comparison alternate, and ratios are taken within a round. Needs bench/application/setup.sh.
 *
 *   node bench/tables/transactions.ts [--rounds 3] [--seconds 0.8] [--only REGEXP] [--profile DIRECTORY]
 */

import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { connect, increment } from '../../src/index.ts'
import { numberOption } from '../../tools/number-option.ts'
import { ConnectionPool } from '../application/connection-pool.ts'
import { holdfastServer, type MeasuredServer, postgresServer, requirePeer } from '../application/servers.ts'
import { ratioSpread } from '../reports/markdown.ts'
import { summarize } from '../reports/rounds.ts'
import { holdfastStore } from '../request/holdfast-store.ts'
import { loadChat } from '../request/workload.ts'

type Client = {
  connect(): Promise<void>
  query(
    statement: string | { name: string; text: string; values: number[] },
  ): Promise<{ rows: { balance: number }[] }>
  end(): Promise<void>
}
type Load = {
  readonly server: MeasuredServer
  readonly callers: number
  readonly call: (caller: number) => Promise<unknown>
}
type Figures = { readonly rate: number; readonly cpuUs: number }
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
/** Serialization failure and deadlock. */
const RETRIED_CODES = ['40001', '40P01']

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '0.8' },
    only: { type: 'string', default: '' },
    profile: { type: 'string' },
  },
})
const rounds = numberOption('--rounds', values.rounds)
const durationMs = Number(values.seconds) * 1_000
assert(durationMs > 0, '--seconds must be a positive number')

const pg = requirePeer('pg') as { readonly Client: new (url: string) => Client }
const [holdfast, postgres] = await Promise.all([holdfastServer(values.profile), postgresServer(256)])
const db = await connect(holdfast.url, { deadlineMs: 120_000 })
const clients = Array.from({ length: CALLERS }, () => new pg.Client(postgres.url))
const pool = new ConnectionPool(CALLERS)
const accounts = await db.collections.create('accounts', { schema: { balance: 'integer' } })
const pages = await db.collections.create('pages', { schema: { views: 'integer' } })
const plain = await db.collections.create('plain', { schema: { email: 'string' } })
const unique = await db.collections.create('constrained', { schema: { email: 'string' }, unique: ['email'] })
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
    const [user] = await tx.collection('users').get([id])
    await tx.collection('users').update([id], { sent: Number(user?.['sent']) + 1 })
    await tx.collection('messages').insert([message])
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

function postgresAccounts(client: Client): Accounts {
  const run = (name: string, text: string, ...given: number[]): ReturnType<Client['query']> =>
    client.query({ name, text, values: given })
  return {
    read: async (id) =>
      (await run('read', 'SELECT balance FROM accounts WHERE id = $1', id)).rows[0]?.balance as number,
    write: (id, balance) => run('write', 'UPDATE accounts SET balance = $2 WHERE id = $1', id, balance),
    add: (id, amount) => run('add', 'UPDATE accounts SET balance = balance + $2 WHERE id = $1', id, amount),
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
      ? db.transaction((tx) => body(holdfastAccounts(tx.collection(accounts))))
      : body(holdfastAccounts(accounts))
  })
  const call = async (connection: number): Promise<void> => {
    const [client, body] = [clients[connection] as Client, draw(postgres)]
    for (;;) {
      try {
        if (isTransaction) await client.query('BEGIN')
        await body(postgresAccounts(client))
        if (isTransaction) await client.query('COMMIT')
        return
      } catch (error) {
        if (!RETRIED_CODES.includes((error as { code: string }).code)) throw error
        if (isTransaction) await client.query('ROLLBACK')
      }
    }
  }
  return [ours, { server: postgres, callers: CALLERS, call: () => pool.use(call) }]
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
  'Update: 2,000 / 32 callers': [onHoldfast(updatePage, MANY_CALLERS), onHoldfast(updatePage)],
}

async function measure({ server, callers, call }: Load, ms = durationMs): Promise<Figures> {
  const [startUs, startMs] = [server.cpuUs(), performance.now()]
  let calls = 0
  const loop = async (_: unknown, caller: number): Promise<void> => {
    for (; performance.now() < startMs + ms; calls++) await call(caller)
  }
  await Promise.all(Array.from({ length: callers }, loop))
  return { rate: (1_000 * calls) / (performance.now() - startMs), cpuUs: (server.cpuUs() - startUs) / calls }
}

function cellsOf(pairs: readonly (readonly [Figures, Figures])[], figure: keyof Figures): string {
  const sides = ([0, 1] as const).map((side) =>
    summarize(pairs.map((pair) => pair[side][figure])).median.toFixed(0),
  )
  const ratio = summarize(pairs.map(([left, right]) => left[figure] / right[figure]))
  return `${sides.join(' / ')} | ${ratioSpread(ratio)}`
}

try {
  for (const client of clients) {
    await client.connect()
    await client.query("SET default_transaction_isolation = 'serializable'")
  }
  const first = clients[0] as Client
  await first.query(`CREATE TABLE accounts (id int PRIMARY KEY, balance int NOT NULL) WITH (fillfactor = 80);
    INSERT INTO accounts SELECT generate_series(0, ${COUNTER}), 0; ANALYZE accounts`)
  await accounts.insert(Array.from({ length: COUNTER + 1 }, (_, id) => ({ id, balance: 0 })))
  await pages.insert(Array.from({ length: MANY_CALLERS }, (_, id) => ({ id, views: 0 })))
  console.log('| Load | Calls/s | Ratio | Server CPU time per call (µs) | Ratio |\n|---|---|---|---|---|')
  for (const [name, [left, right]] of Object.entries(COMPARISONS)) {
    if (!new RegExp(values.only).test(name)) continue
    if (right.server === postgres)
      await pool.tune(CALLERS, async () => (await measure(right, durationMs / 4)).rate)
    const pairs: [Figures, Figures][] = []
    for (let round = 0; round <= rounds; round++) pairs.push([await measure(left), await measure(right)])
    // The first round warms up.
    console.log(`| ${name} | ${cellsOf(pairs.slice(1), 'rate')} | ${cellsOf(pairs.slice(1), 'cpuUs')} |`)
  }
  const total = (rows: readonly { balance: number }[]): number =>
    rows.reduce((sum, { balance }) => sum + balance, 0)
  assert.equal(
    total(await accounts.query({ limit: COUNTER + 1 })),
    increments.get(holdfast) ?? 0,
    'Holdfast lost an update',
  )
  assert.equal(
    total((await first.query('SELECT balance FROM accounts')).rows),
    increments.get(postgres) ?? 0,
    'PostgreSQL lost an update',
  )
  assert.equal((await clicks.first())?.count ?? 0, clickCount, 'Holdfast lost an upsert')
} finally {
  await Promise.all([db.close(), ...clients.map((client) => client.end())])
  await Promise.all([holdfast.stop(), postgres.stop()])
}
