/**
 * Random transactions, atomic commits and procedure calls on a few rows of two collections, and on two keys
 * (checkers/transaction-oracle.ts). They start in bursts from several applications, so that they conflict at any pace. Some callbacks
 * hang or omit an `await`, and read-only transactions run beside them.
 */

import assert from 'node:assert/strict'
import { inspect } from 'node:util'
import type { Database, Transaction as Handle, ReadOnlyTransaction } from '../../src/api/api.ts'
import { HoldfastError } from '../../src/api/holdfast-error.ts'
import { increment } from '../../src/api/increment.ts'
import { sleep } from '../../src/env/clock.ts'
import { procedure } from '../../src/library/procedures/procedure.ts'
import { toOperators } from '../../test/support/written-conditions.ts'
import {
  checkTransactions,
  isRead,
  type RowStatement,
  SERIAL_STEP,
  type Statement,
  type Transaction,
} from '../checkers/transaction-oracle.ts'
import type { SimRandom } from '../world/random.ts'
import {
  Application,
  failureOf,
  type LibraryWorkload,
  type LibraryWorld,
  waitingJobs,
} from './application.ts'

const TAG = 'transactions'
/** A queue without a worker. A procedure can add a job, but cannot write a key. */
const ORDER = `{${TAG}}order`
const KEYS = [`{${TAG}}0`, `{${TAG}}1`]
const TABLES = ['members_0', 'members_1']
/** `serial` comes first, as checkers/collection-rows.ts expects. */
const MEMBERS = {
  hashTag: TAG,
  schema: { serial: 'integer', team: 'integer', email: 'string?' },
  unique: ['email'],
} as const
const APPLICATIONS = 4
const BURST = 6
const PAUSE_MS_MAX = 200
const ROLLBACK = new Error('the callback threw on purpose')
const STUCK = new Error('the callback hangs on purpose')
const THROWN_CODE = 'thrownOnPurpose'

/** `number` is null for a call that only reads, and records no position in the commit order. */
type Script = {
  readonly statements: readonly Statement[]
  readonly number: number | null
  readonly throws: boolean
}

/** If the procedure throws, the message of its error has the results. */
const runStatements = procedure(
  { tables: Object.fromEntries(TABLES.map((name) => [name, MEMBERS])), queues: [ORDER] },
  async (tx, { statements, number, throws }: Script) => {
    const results: unknown[] = []
    for (const statement of statements) results.push(await execute(tx as unknown as Handle, statement))
    if (number !== null) tx.enqueue(ORDER, number)
    if (throws) throw Object.assign(new Error(JSON.stringify(results)), { code: THROWN_CODE })
    return results
  },
)

export const TRANSACTION_PROCEDURES = { runStatements }

export class Transactions implements LibraryWorkload {
  readonly #applications: readonly Application[]
  readonly #history: Transaction[] = []
  readonly #done: Promise<void>
  #started = 0
  #time = 0
  #serial = 0

  constructor(world: LibraryWorld) {
    world.onKey(ORDER)
    this.#applications = Array.from(
      { length: APPLICATIONS },
      (_, at) => new Application(world, `transactor-${at}`),
    )
    const first = this.#applications[0] as Application
    const created = first.db.then(async ({ tables }) => {
      for (const name of TABLES) await first.retry(() => tables.create(name, MEMBERS))
    })
    const { random } = first
    const burst = (): Promise<unknown> => {
      if (random.chance(0.3)) return this.#runGroup(random)
      const draw = random.chance(0.5)
        ? this.#drawSkew(random)
        : () => Array.from({ length: random.pick([1, 1, 2, 2, 3, 4]) }, () => this.#draw(random))
      const run = () => this.#run(random.pick(this.#applications), draw())
      const report = () => this.#report(random.pick(this.#applications))
      const runs = Array.from({ length: BURST }, run)
      // The first two calls share a frame. They need one round trip, so only the third can follow a transaction of the burst.
      const caller = random.pick(this.#applications)
      const call = () => this.#call(caller, draw())
      const calls = [call(), call(), Promise.race(runs).then(call)]
      return Promise.all([...runs, ...calls, report(), Promise.race(runs).then(report)])
    }
    this.#done = created.then(() => first.repeat(PAUSE_MS_MAX, burst))
  }

  async verify(): Promise<number> {
    await this.#done
    const reader = this.#applications[0] as Application
    const db = await reader.db
    const readOrder = async (): Promise<number[]> =>
      (await waitingJobs<number>(db, ORDER)).map(({ data }) => data)
    const read = async () => ({
      order: await readOrder(),
      tables: await Promise.all(TABLES.map((name) => db.tables.get(name, MEMBERS).query({ limit: 100 }))),
      keys: await Promise.all(KEYS.map(async (key) => Number(await db.keys.get(key)))),
    })
    for (;;) {
      const { order, ...stored } = await reader.retry(read)
      // A transaction with an unknown outcome may have committed between the reads.
      if ((await reader.retry(readOrder)).length > order.length) continue
      checkTransactions(this.#history, order, stored)
      for (const application of this.#applications) await checkNotBlocked(application, () => ++this.#serial)
      await Promise.all(this.#applications.map((application) => application.close()))
      return order.length
    }
  }

  async #run(
    { db: connecting, random, clock }: Application,
    statements: readonly Statement[],
  ): Promise<void> {
    const db = await connecting
    const [number, startedAt] = [this.#started++, ++this.#time]
    const [first] = statements as [Statement]
    // After repeated slow conflicts, a commit that only deletes by filter may miss a new match (docs/guide/transactions.md).
    const mayMissRows = first.kind === 'delete' && 'team' in first.where
    const isAtomic =
      statements.length === 1 && !mayMissRows && 'table' in first && !isRead(first) && random.chance(0.5)
    const isReadOnly = statements.every(isRead) && random.chance(0.5)
    const [throws, thinkMs] = [random.chance(0.08), random.pick([0, 0, 0, 20])]
    let results: unknown[] | null = null
    const stuckAttempt = random.chance(0.1) ? random.pick([2, 2, 4]) : 0
    const isAwaited = throws || random.chance(0.8)
    const stuck = Promise.withResolvers<never>()
    const work = async (tx: Handle): Promise<void> => {
      const seen: unknown[] = []
      for (const statement of statements) seen.push(await execute(tx, statement))
      if (thinkMs > 0) await sleep(clock, random.next() * thinkMs)
      if (!isReadOnly) tx.enqueue(ORDER, number)
      results = seen
    }
    const callback = async (tx: Handle): Promise<void> => {
      if (!isAwaited) return void Promise.allSettled([work(tx)])
      await work(tx)
      if (tx.attempt === stuckAttempt) await new Promise(() => stuck.reject(STUCK))
      if (throws) throw ROLLBACK
    }
    const ended = isAtomic
      ? commit(db, first, number)
      : Promise.race([db.transaction(callback, { deadlineMs: random.pick([1_000, 20_000]) }), stuck.promise])
    const outcome = await ended.then(
      () => (isReadOnly ? 'observed' : 'committed'),
      (error: unknown) =>
        error === ROLLBACK ? 'observed' : error === STUCK ? 'refused' : rejectionOf(error),
    )
    this.#history[number] = { statements, startedAt, endedAt: ++this.#time, outcome, results }
  }

  /** Runs the statements on rows as a procedure. */
  async #call({ db: connecting, random }: Application, drawn: readonly Statement[]): Promise<void> {
    const db = await connecting
    const statements = drawn.filter((statement) => 'table' in statement)
    const [number, startedAt] = [this.#started++, ++this.#time]
    const isReadOnly = statements.every(isRead)
    const script: Script = { statements, number: isReadOnly ? null : number, throws: random.chance(0.15) }
    const ended = await db.procedures.call('runStatements', script).then(
      (results) =>
        ({ outcome: isReadOnly ? 'observed' : 'committed', results: results as unknown[] }) as const,
      (error: Error & { readonly code?: string }) =>
        error.code === THROWN_CODE
          ? ({ outcome: 'observed', results: JSON.parse(error.message) as unknown[] } as const)
          : { outcome: rejectionOf(error), results: null },
    )
    this.#history[number] = { statements, startedAt, endedAt: ++this.#time, ...ended }
  }

  /** One application reads rows and then writes them by ID, so its writes are staged and its commits form groups. */
  #runGroup(random: SimRandom): Promise<unknown> {
    const application = random.pick(this.#applications)
    const counter: Statement[] = random.chance(0.25) ? [{ kind: 'incrementKey', key: 0 }] : []
    const draw = (): Statement[] => {
      const [table, where] = [random.pick([0, 0, 1]), { id: random.below(5) }]
      const changes = { team: random.below(3), email: random.pick([null, null, null, 'a']) }
      const row = { id: random.below(5), serial: ++this.#serial, ...changes }
      return [
        { kind: 'insert', table: 1 - table, row, onConflict: 'replace' },
        { kind: 'query', table, where },
        random.chance(0.8) ? { kind: 'update', table, where, changes } : { kind: 'delete', table, where },
        ...(random.chance(0.2) ? [this.#draw(random)] : counter),
      ]
    }
    return Promise.all(Array.from({ length: BURST }, () => this.#run(application, draw())))
  }

  async #report({ db: connecting, random, clock }: Application): Promise<void> {
    const db = await connecting
    const [number, startedAt] = [this.#started++, ++this.#time]
    const all = { team: { gte: 0 } }
    const statements = random.shuffle<Statement>([
      { kind: 'query', table: 0, where: all },
      { kind: 'query', table: 0, where: { id: random.below(5) } },
      { kind: random.pick(['query', 'count'] as const), table: 1, where: all },
    ])
    const results: unknown[] = []
    const read = async (tx: ReadOnlyTransaction): Promise<'observed'> => {
      for (const statement of statements) {
        results.push(await execute(tx as unknown as Handle, statement))
        await sleep(clock, random.next() * 20)
      }
      return 'observed'
    }
    const outcome = await db.transaction(read, { readOnly: true }).catch(rejectionOf)
    this.#history[number] = { statements, startedAt, endedAt: ++this.#time, outcome, results }
  }

  /** The transactions of such a burst make the same kind of read and then replace a row, so a single guard must order them. */
  #drawSkew(random: SimRandom): () => Statement[] {
    const kind = random.pick(['query', 'count', 'aggregate'] as const)
    const team = random.below(3)
    const where = random.pick([{ team }, { team }, { team }, { team: { gte: team } }])
    return () => {
      const row = { id: random.below(5), serial: ++this.#serial, team: random.below(3), email: null }
      return [
        { kind, table: 0, where },
        { kind: 'insert', table: random.pick([0, 0, 1]), row, onConflict: 'replace' },
      ]
    }
  }

  #draw(random: SimRandom): Statement {
    const kind = random.pick([
      'query',
      'query',
      'query',
      'count',
      'aggregate',
      'insert',
      'insert',
      'insert',
      'update',
      'update',
      'delete',
      'getKey',
      'incrementKey',
    ] as const)
    if (kind === 'getKey' || kind === 'incrementKey') return { kind, key: random.below(KEYS.length) }
    const [table, id, team, email] = [
      random.pick([0, 0, 0, 1]),
      random.below(5),
      random.below(3),
      random.pick([null, null, 'a', 'b']),
    ]
    if (kind === 'insert')
      return {
        kind,
        table,
        row: { id, serial: ++this.#serial, team, email },
        onConflict: random.pick(['replace', 'replace', 'ignore', 'error'] as const),
      }
    const where = random.pick([{ id }, { id }, { team }, { team: { gte: team } }])
    return kind === 'update'
      ? { kind, table, where, changes: random.pick([{}, { team: random.below(3) }, { email }]) }
      : { kind, table, where }
  }
}

/** Rewrites every row, which the application's stuck callbacks must not prevent. */
async function checkNotBlocked(application: Application, nextSerial: () => number): Promise<void> {
  const db = await application.db
  await application.retry(() => {
    const rows = Array.from({ length: 5 }, (_, id) => ({ id, serial: nextSerial(), team: 0 }))
    return db.transaction((tx) => Promise.all(TABLES.map((name) => tx.table(name).upsert(rows))))
  })
}

export function rejectionOf(error: unknown): 'uniqueViolation' | 'refused' | 'unknown' {
  const code = error instanceof HoldfastError ? error.code : null
  if (code === 'uniqueViolation') return code
  if (code === 'outcomeUnknown')
    assert(
      !inspect(error, { depth: null }).includes('must be unique'),
      'a recorded uniqueViolation was reported as outcomeUnknown',
    )
  return code === 'transactionConflict' ? 'refused' : failureOf(error)
}

async function execute(tx: Handle, statement: Statement): Promise<unknown> {
  if ('key' in statement) {
    const key = KEYS[statement.key] as string
    return Number(await (statement.kind === 'getKey' ? tx.keys.get(key) : tx.keys.increment(key)))
  }
  const rows = tx.table(TABLES[statement.table] as string)
  if (statement.kind === 'insert') return rows.insert([statement.row], { onConflict: statement.onConflict })
  const [predicate, where] = [statement.where, toOperators(statement.where)]
  if (statement.kind === 'update') {
    const changes = { ...statement.changes, serial: increment(SERIAL_STEP) }
    return 'id' in predicate ? rows.update([predicate.id], changes) : rows.updateMany({ where }, changes)
  }
  if (statement.kind === 'delete')
    return 'id' in predicate ? rows.delete([predicate.id]) : rows.deleteMany({ where })
  if (statement.kind === 'count') return rows.count({ where })
  if (statement.kind === 'aggregate') return (await rows.aggregate({ where, sum: 'serial' })).sum.serial
  return 'id' in predicate ? rows.get([predicate.id]) : rows.query({ where })
}

async function commit(db: Database, statement: RowStatement, number: number): Promise<void> {
  const name = TABLES[statement.table] as string
  const atomic = db.atomic().enqueue(ORDER, number)
  if (statement.kind === 'insert')
    atomic.insertRows(name, [statement.row], { onConflict: statement.onConflict })
  else if (statement.kind === 'update')
    atomic.updateManyRows(
      name,
      { where: toOperators(statement.where) },
      { ...statement.changes, serial: increment(SERIAL_STEP) },
    )
  else atomic.deleteManyRows(name, { where: toOperators(statement.where) })
  assert((await atomic.commit()).ok)
}
