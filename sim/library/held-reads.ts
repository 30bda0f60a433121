/**
 * Transactions that read rows and keys in any order, while their own handle and another keep writing both. Every early attempt is
 * stale, so they commit only under holds and key reservations. Without faults, the number of their attempts is bounded.
 */
import assert from 'node:assert/strict'
import type { Database, Transaction } from '../../src/api/api.ts'
import { increment } from '../../src/api/increment.ts'
import type { SimRandom } from '../world/random.ts'

const TABLE = 'held'
const IDS: readonly number[] = [0, 1]
const ROUNDS = 3
const TRANSACTIONS = 2
/** Three attempts precede the holds. An attempt whose keys alone have changed takes no hold on rows, and an older transaction wins. */
const ATTEMPTS_MAX = 6
const ADD = { n: increment(1) }

type World = {
  readonly random: SimRandom
  readonly wait: (delayMs: number) => Promise<void>
  readonly db: Database
  readonly other: Database
}
/** The acknowledged increments of all rows, and of all keys. */
type Totals = { rows: number; keys: number }

const keyOf = (id: number): string => `held:${id}`

export async function checkHeldReads(world: World): Promise<void> {
  const { db, other, random } = world
  const rows = await db.tables.create(TABLE, { schema: { n: 'integer' } })
  await rows.insert(IDS.map((id) => ({ id, n: 0 })))
  for (const id of IDS) await db.keys.set(keyOf(id), 0)
  const totals = { rows: 0, keys: 0 }
  for (let round = 0; round < ROUNDS; round++) {
    const stop = new AbortController()
    const writers = [db, other].map((handle) => keepWriting(world, handle, totals, stop.signal))
    const run = (): Promise<void> => transact(world, random.pick([db, db, other]), totals)
    await Promise.all(Array.from({ length: TRANSACTIONS }, run)).finally(() => stop.abort())
    await Promise.all(writers)
  }
  const keys = await Promise.all(IDS.map((id) => db.keys.get(keyOf(id))))
  const stored = {
    rows: (await rows.aggregate({ sum: 'n' })).sum.n,
    keys: keys.reduce((sum, value) => sum + Number(value), 0),
  }
  assert.deepEqual(stored, totals, 'an increment was lost')
}

async function keepWriting(
  { random, wait }: World,
  db: Database,
  totals: Totals,
  stop: AbortSignal,
): Promise<void> {
  const kinds = random.pick([['commit'], ['both'], ['commit', 'both', 'write', 'key']])
  for (; !stop.aborted; await wait(random.next() * 5)) {
    const [kind, id] = [random.pick(kinds), random.pick(IDS)]
    if (kind === 'write') await db.tables.get(TABLE).update([id], ADD)
    else if (kind === 'key') await db.keys.increment(keyOf(id))
    else {
      const commit = db.atomic().updateRows(TABLE, [id], ADD)
      await (kind === 'both' ? commit.command('INCR', keyOf(id)) : commit).commit()
    }
    totals.rows += Number(kind !== 'key')
    totals.keys += Number(kind === 'key' || kind === 'both')
  }
}

/** Increments one row and one key by reading them first. */
async function transact({ random, wait }: World, db: Database, totals: Totals): Promise<void> {
  const [id, key] = [random.pick(IDS), keyOf(random.pick(IDS))]
  const steps = random.shuffle<(tx: Transaction) => Promise<unknown>>([
    async (tx) => {
      const [row] = await tx.table(TABLE).get([id])
      await tx.table(TABLE).update([id], { n: Number(row?.['n']) + 1 })
    },
    (tx) => tx.keys.increment(key),
  ])
  await db.transaction(async (tx) => {
    assert(tx.attempt <= ATTEMPTS_MAX, `a transaction under holds needs more than ${ATTEMPTS_MAX} attempts`)
    for (const step of steps) await step(tx).then(() => wait(30))
  })
  totals.rows += 1
  totals.keys += 1
}
