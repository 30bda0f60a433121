/**
 * A repeated step tells its own writes from the application's, and the calls that a condition leaves out from renamed ones.
 * sim/library/steps/migration-crashes.test.ts covers generated steps, between whose runs nothing writes.
 */
import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { increment, type MigrationStep, open, type Row } from '../../../src/index.ts'

type Call = (step: MigrationStep) => Promise<unknown>

const db = await open({ dataDir: ':memory:', onLog: () => {} })
after(() => db.close())
let tables = 0

const SCHEMA = { price: 'integer?', currency: 'string?', cents: 'integer?' } as const
const STOPS = /stops before it drops/
const toCents = ({ price, currency }: Row): Row => ({ cents: Number(price) * (currency === 'JPY' ? 1 : 100) })
const interrupted = (): never => assert.fail('interrupted')

async function setUp(shardBy?: 'id') {
  const name = `t${++tables}`
  await db.tables.create(name, { schema: SCHEMA, ...(shardBy && { shardBy }) })
  const table = db.tables.get(name)
  await table.insert(['EUR', 'JPY'].map((currency, at) => ({ id: 10 + at, price: 5, currency })))
  const deploy = (...calls: Call[]) => {
    const run: Call = async (step) => {
      for (const call of calls) await call(step)
    }
    return db.migrate([{ name, run }])
  }
  return {
    name,
    table,
    deploy,
    interrupt: (...calls: Call[]) => assert.rejects(deploy(...calls, interrupted), /interrupted/),
    drop: ({ once }: MigrationStep) => once('drop', () => db.tables.dropField(name, 'price')),
    cents: async () => (await table.query({ limit: 9, orderBy: { id: 'asc' } })).map(({ cents }) => cents),
  }
}

for (const shardBy of [undefined, 'id'] as const)
  for (const hasNewRow of [false, true])
    test(`a row that the step has inserted is not missed, and the application's is (${shardBy}, ${hasNewRow})`, async () => {
      const { name, table, deploy, interrupt } = await setUp(shardBy)
      const row = { price: 700, currency: 'EUR' }
      const calls: Call[] = [
        ({ backfill }) => backfill(name, (one) => ({ price: toCents(one)['cents'] }), { name: 'cents' }),
        ({ once }) => once('seed', () => table.insert([{ id: 1, ...row }])),
      ]
      await interrupt(...calls)
      if (hasNewRow) await table.insert([{ id: 2, ...row }])
      const repeated = deploy(...calls, ({ once }) =>
        once('drop', () => db.tables.dropField(name, 'currency')),
      )
      if (hasNewRow) return assert.rejects(repeated, STOPS)
      await repeated
      assert.deepEqual(
        (await table.get([1, 10, 11])).map(({ price }) => price),
        [700, 500, 5],
      )
    })

test('every kind of write marks its rows', async () => {
  const options = { id: 'auto', schema: SCHEMA, unique: ['price'] } as const
  const row = { price: 7, currency: 'EUR' }
  const moved = { currency: 'EUR' }
  const writes: Record<string, (name: string, step: MigrationStep) => Promise<unknown>> = {
    commit: (name) => db.atomic().updateRows(name, [1], { price: 4 }).insertRows(name, [row]).commit(),
    returning: (name) => db.tables.get(name).insert([row], { returning: true }),
    by: (name) => db.tables.get(name, options).upsert([{ price: 6, ...moved }, row], { by: 'price' }),
    limit: (name) => db.tables.get(name).updateMany({ where: { cents: null } }, moved, { limit: 1 }),
    transaction: (name, { transaction }) =>
      transaction((tx) => tx.table(name).insert([row, { ...row, price: 8 }])),
  }
  for (const [kind, write] of Object.entries(writes)) {
    const name = `marked_${kind}`
    await (await db.tables.create(name, options)).upsert([
      { id: 1, price: 5, currency: 'EUR' },
      { id: 2, price: 6, currency: 'JPY' },
    ])
    const deploy = (end: () => unknown) => {
      const run = async (step: MigrationStep): Promise<void> => {
        await step.backfill(name, toCents, { where: { currency: 'EUR' } })
        await step.once('write', () => write(name, step))
        await end()
      }
      return db.migrate([{ name, run }])
    }
    await assert.rejects(deploy(interrupted), /interrupted/)
    await assert.doesNotReject(
      deploy(() => db.tables.dropField(name, 'currency')),
      kind,
    )
    assert.equal(await db.tables.get(name).count({ where: { cents: { ne: null } } }), 1, kind)
  }
})

test('a row that a later backfill moves into the where of an earlier one stays as it is', async () => {
  const { name, deploy, interrupt, drop, cents } = await setUp()
  const calls: Call[] = [
    ({ backfill }) => backfill(name, toCents, { name: 'cents', where: { currency: 'EUR' } }),
    ({ backfill }) => backfill(name, () => ({ currency: 'EUR' }), { name: 'euro' }),
  ]
  await interrupt(...calls)
  await deploy(...calls, drop)
  assert.deepEqual(await cents(), [500, null])
})

test("the application's write to a row that the step has changed is still caught up", async () => {
  const { name, table, deploy, interrupt, drop, cents } = await setUp()
  const calls: Call[] = [
    ({ backfill }) => backfill(name, toCents, { name: 'cents', where: { cents: null } }),
    ({ backfill }) => backfill(name, () => ({ currency: 'USD' }), { name: 'dollar' }),
  ]
  await interrupt(...calls)
  await table.update([10], { cents: null })
  await deploy(...calls, drop)
  assert.deepEqual(await cents(), [500, 5])
})

test('a row that arrives during the step is still caught up after the step has changed its source', async () => {
  const { name, table, deploy, interrupt, drop, cents } = await setUp()
  const first: Call = ({ backfill }) => backfill(name, toCents, { name: 'cents', where: { cents: null } })
  const second: Call = ({ backfill }) => backfill(name, () => ({ currency: 'USD' }), { name: 'dollar' })
  // This callback is registered outside the step, so its insert is the application's.
  const arrival = Promise.withResolvers<void>()
  const inserted = arrival.promise.then(() => table.insert([{ id: 1, price: 7, currency: 'EUR' }]))
  await interrupt(first, () => (arrival.resolve(), inserted), second)
  await deploy(first, second, drop)
  assert.deepEqual(await cents(), [700, 500, 5])
})

test('a step that has missed a row stops again after its later changes have touched that row', async () => {
  const { name, table, deploy, interrupt, drop } = await setUp()
  const first: Call = ({ backfill }) =>
    backfill(name, (row) => ({ price: toCents(row)['cents'] }), { name: 'cents' })
  const second: Call = ({ transaction }) =>
    transaction((tx) => tx.table(name).updateMany({ where: { id: { gt: 0 } } }, { price: increment(1) }), {
      name: 'all',
    })
  await interrupt(first)
  await table.insert([{ id: 1, price: 7, currency: 'EUR' }])
  for (const _ of [1, 2]) await assert.rejects(deploy(first, second, drop), STOPS)
})

test('a key call does not overtake a commit that waits for its marks', async () => {
  const { name, table, deploy } = await setUp()
  await deploy(async ({ backfill }) => {
    await backfill(name, toCents)
    await Promise.all([
      db
        .atomic()
        .upsertRows(table, [{ id: 1 }])
        .set(name, 'first')
        .commit(),
      db.keys.set(name, 'second'),
    ])
  })
  assert.equal(await db.keys.get(name), 'second')
})

test('a copy is not repeated after a drop that a condition now leaves out', async () => {
  const { name, table, deploy, interrupt, cents } = await setUp()
  const run: Call = async () => {
    for await (const row of table.scan())
      await table.update([row['id'] as number], { cents: row['price'] ?? null })
    if ('price' in (await db.tables.describe(name)).fields) await db.tables.dropField(name, 'price')
    await db.keys.set(name, 'done')
  }
  await interrupt(run)
  await db.keys.delete(name)
  await deploy(run)
  assert.deepEqual([await cents(), await db.keys.get(name)], [[5, 5], 'done'])
})

test('a skipped write to a key stops a drop only if it would now write another value', async () => {
  for (const isCopy of [false, true]) {
    const { name, table, deploy, interrupt } = await setUp()
    const calls: Call[] = [
      async () => {
        const text = JSON.stringify(await table.query({ limit: 9 }))
        await db.keys.set(name, isCopy ? text : 'started')
      },
      ({ backfill }) => backfill(name, () => ({ price: 6 })),
      ({ transaction }) => transaction((tx) => tx.table(name).update([11], { currency: 'EUR' })),
    ]
    await interrupt(...calls)
    if (isCopy) await table.update([10], { currency: 'USD' })
    const repeated = deploy(...calls, () => db.tables.dropField(name, 'currency'))
    await (isCopy ? assert.rejects(repeated, STOPS) : repeated)
  }
})

test('a named transaction follows an unnamed one that a condition without a read leaves out', async () => {
  const { name, table } = await setUp()
  let isSeeded = false
  const run = async ({ transaction }: MigrationStep): Promise<void> => {
    if (!isSeeded) {
      await transaction((tx) => tx.table(name).insert([{ id: 2, price: 1 }]))
      isSeeded = true
      interrupted()
    }
    await transaction((tx) => tx.table(name).update([2], { price: increment(1) }), { name: 'raise' })
  }
  await assert.rejects(db.migrate([{ name, run }]), /interrupted/)
  await db.migrate([{ name, run }])
  assert.equal((await table.getBy({ id: 2 }))?.['price'], 2)
})

test('an edited step that reads before its renamed transaction still stops', async () => {
  const { name, table } = await setUp()
  const raise = ({ transaction }: MigrationStep, label?: string): Promise<void> =>
    transaction((tx) => tx.table(name).update([10], { price: increment(1) }), { name: label })
  const deploy = (run: Call) => db.migrate([{ name, run }])
  await assert.rejects(
    deploy((step) => table.count().then(() => raise(step).then(interrupted))),
    /interrupted/,
  )
  await assert.rejects(
    deploy((step) => table.count().then(() => raise(step, 'raise'))),
    /another transaction in its place/,
  )
})
