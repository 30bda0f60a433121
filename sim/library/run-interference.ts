/**
 * Random transactions on one node without faults, each with an event at a random point of its callback: rows change or
 * expire, an alias moves, or a value nears overflow. Without faults, the wait behind a reservation can be bounded too, and so can
 * the attempts of a transaction (held-reads.ts).
 */
import assert from 'node:assert/strict'
import type { Collection, Database } from '../../src/api/api.ts'
import { HoldfastError } from '../../src/api/holdfast-error.ts'
import { increment } from '../../src/api/increment.ts'
import type { TransactionCollection } from '../../src/api/transaction-types.ts'
import { type ConnectScenario, runConnected } from '../regressions/library/connect-scenario.ts'
import { createSimRandom, type SimRandom } from '../world/random.ts'
import { checkHeldReads } from './held-reads.ts'

const ROUNDS = 20
const IDS: readonly number[] = [0, 1, 2]
const TABLES = ['rows_0', 'rows_1']
const ALIAS = 'rows'
const TTL_SECONDS = 3
/** The first attempt that runs under a reservation. */
const RESERVED_ATTEMPT = 4
/** Slow attempts obtain a lease that outlasts `UNRELATED_MS_MAX`. */
const SLOW_ATTEMPT_MS = 800
const UNRELATED_MS_MAX = 1_000
const ROLLBACK = new Error('the callback threw on purpose')

type Statement = (rows: TransactionCollection<Collection>) => Promise<unknown>
type Run = Pick<ConnectScenario, 'wait'> & {
  readonly random: SimRandom
  readonly db: Database
  readonly other: Database
  readonly hasTtl: boolean
}

export function runInterference(seed: number): Promise<void> {
  const random = createSimRandom(seed).fork('interference')
  const node = { heartbeatMs: 200, electionTimeoutMs: 1_000 }
  return runConnected({ seed, nodes: 1, node }, async ({ cluster, connect, wait }) => {
    const run = { random, wait, db: await connect(), other: await connect(), hasTtl: random.chance(0.25) }
    for (const name of TABLES) {
      await run.db.tables.create(name, { schema: { table: 'string', rank: 'integer', n: 'integer' } })
      if (!run.hasTtl) continue
      await cluster.nodes[0]?.running?.milvus.execute('AlterCollection', {
        db_name: '',
        delete_keys: [],
        collection_name: name,
        properties: [{ key: 'collection.ttl.seconds', value: String(TTL_SECONDS) }],
      })
    }
    await moveAlias(run)
    for (let round = 0; round < ROUNDS; round++) await checkResults(run)
    if (!run.hasTtl) await checkUnrelatedProgress(run)
    await checkHeldReads(run)
  })
}

function moveAlias({ other, random }: Run): Promise<unknown> {
  return other.tables.setAlias(ALIAS, random.pick(TABLES))
}

/** Each rank belongs to one random row, so a filter keeps its count while its row changes. */
async function rewrite({ other, random }: Run, n: number): Promise<void> {
  const rows = random.shuffle([...IDS]).map((id, rank) => ({ id, rank, n }))
  for (const table of TABLES) await other.tables.get(table).upsert(rows.map((row) => ({ table, ...row })))
}

function drawStatement(random: SimRandom): Statement {
  const [id, where] = [random.pick(IDS), { rank: random.pick(IDS) }]
  return random.pick<Statement>([
    (rows) => rows.get(IDS.filter((other) => other !== id)),
    (rows) => rows.get(IDS, { fields: ['table'] }),
    (rows) => rows.update([id], { n: increment(1) }),
    (rows) => rows.updateMany({ where }, { n: increment(1) }),
  ])
}

async function execute(statements: readonly Statement[], rows: Parameters<Statement>[0]): Promise<unknown[]> {
  const results: unknown[] = []
  for (const statement of statements) results.push(await statement(rows).catch(codeOfOverflow))
  return results
}

function codeOfOverflow(error: unknown): string {
  if (error instanceof HoldfastError && error.code === 'parameterInvalid') return error.code
  throw error
}

/** A rollback validates its results as a commit does, so the same statements must return them outside a transaction. */
async function checkResults(run: Run): Promise<void> {
  const { db, random, wait, hasTtl } = run
  await rewrite(run, 0)
  const draw = (): Statement[] => Array.from({ length: 1 + random.below(2) }, () => drawStatement(random))
  const [before, after] = [draw(), draw().slice(random.below(2))]
  const event = random.pick([
    () => rewrite(run, 0),
    () => rewrite(run, Number.MAX_SAFE_INTEGER),
    () => (hasTtl ? wait(1_000 * (TTL_SECONDS + 2)) : moveAlias(run)),
  ])
  let seen: unknown[] = []
  const transaction = db.transaction(async (tx) => {
    seen = await execute(before, tx.table(ALIAS))
    if (tx.attempt === 1) await db.outside<Promise<unknown>>(event)
    seen.push(...(await execute(after, tx.table(ALIAS))))
    throw ROLLBACK
  })
  await assert.rejects(transaction, ROLLBACK)
  const [current] = await db.tables.get(ALIAS).get(IDS)
  // Both tables get every write, so that their sequences cannot distinguish them.
  for (const table of TABLES) {
    const expected = await execute([...before, ...after], db.tables.get(table))
    if (table === (current?.['table'] ?? table))
      assert.deepEqual(seen, expected, 'a transaction ended with results that no longer hold')
  }
}

/** While another handle has reserved one row, transactions on the other rows must commit. */
async function checkUnrelatedProgress(run: Run): Promise<void> {
  const { db, other, random, wait } = run
  await rewrite(run, 0)
  const hot = random.pick(IDS)
  const [reserved, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
  const holder = other.transaction(async (tx) => {
    await tx.table(ALIAS).update([hot], { n: increment(1) }, { returning: true })
    if (tx.attempt < RESERVED_ATTEMPT) {
      await db.outside(() => db.tables.get(ALIAS).update([hot], { n: increment(1) }))
      return wait(SLOW_ATTEMPT_MS)
    }
    reserved.resolve()
    return released.promise
  })
  await reserved.promise
  const pending = new Set(random.shuffle([...IDS]))
  const burst = [...pending].map(async (id) => {
    await db.transaction((tx) => tx.table(ALIAS).update([id], { n: increment(1) }))
    pending.delete(id)
  })
  await wait(UNRELATED_MS_MAX)
  assert(pending.delete(hot), 'a transaction wrote a reserved row')
  assert(pending.size === 0, 'a transaction waited for the reservation of an unrelated row')
  released.resolve()
  await Promise.all([holder, ...burst])
}
