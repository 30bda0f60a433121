/** Generated and validated fields in every call form. test/compatibility/adapters/validators.spec.mjs uses Valibot. */

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { after, describe, it } from 'node:test'
import { z } from 'zod'
import {
  connect,
  type Database,
  type HoldfastError,
  increment,
  type MigrationStep,
  type NewRowOf,
  open,
  type RowOf,
  type TypedCollection,
} from '../../../src/index.ts'

const local = await open({ dataDir: ':memory:', listen: { redis: 0 }, onLog: () => {} })
const remote = await connect(`holdfast://127.0.0.1:${local.endpoints.redis?.port}`, { strict: true })
after(async () => {
  await remote.close()
  await local.close()
})

let nowMs = 0
const now = (): Date => new Date(nowMs)
const ORDERS = {
  id: 'string',
  schema: {
    status: 'string',
    tags: 'string[]?',
    cents: 'integer?',
    address: 'json?',
    createdAt: 'date',
    updatedAt: 'date',
  },
  defaults: { id: randomUUID, createdAt: now, status: 'open' },
  onUpdate: { updatedAt: now },
  validate: {
    status: ['open', 'paid'],
    tags: ['gift', 'rush'],
    cents: z.string().transform((euros) => 100 * Number(euros)),
    address: z.object({ zip: z.string().length(5), since: z.date().optional() }),
  },
} as const
type Orders = TypedCollection<typeof ORDERS>
type Input = NewRowOf<typeof ORDERS>
type Values = Omit<Input, 'id'>

type Same<Left, Right> = [Left, Right] extends [Right, Left] ? true : false
true satisfies Same<
  Pick<RowOf<typeof ORDERS>, 'status' | 'tags' | 'cents' | 'address'>,
  {
    status: 'open' | 'paid'
    tags: ('gift' | 'rush')[] | null
    cents: number | null
    address: { zip: string; since?: string | undefined } | null
  }
>

const INVALID: readonly (readonly [Values, RegExp])[] = [
  // @ts-expect-error The list lacks the value.
  [{ status: 'piad' }, /field 'status' of .+ is invalid: expected one of "open", "paid", not "piad"/],
  // @ts-expect-error The list lacks the item.
  [{ tags: ['gift', 'slow'] }, /not "slow"/],
  // @ts-expect-error The validator takes a string.
  [{ cents: 5 }, /field 'cents'/],
  [{ address: { zip: '1' } }, /field 'address' of .+ is invalid at zip: /],
]

type Write = (db: Database, orders: Orders, values: Values) => Promise<unknown>
const ALL = { where: { status: { ne: 'paid' } } } as const
const INSERTS: Record<string, Write> = {
  insert: (_, orders, row) => orders.insert([row]),
  upsert: (_, orders, row) => orders.upsert([{ ...row, id: randomUUID() }]),
  insertRows: async (db, orders, row) => db.atomic().insertRows(orders, [row]).commit(),
  upsertRows: async (db, orders, row) =>
    db
      .atomic()
      .upsertRows(orders, [{ ...row, id: randomUUID() }])
      .commit(),
  transaction: (db, orders, row) => db.transaction((tx) => tx.collection(orders).insert([row])),
}
const UPDATES: Record<string, Write> = {
  update: (_, orders, changes) => orders.update(ALL, changes),
  updateRows: async (db, orders, changes) => db.atomic().updateRows(orders, ALL, changes).commit(),
  transaction: (db, orders, changes) => db.transaction((tx) => tx.collection(orders).update(ALL, changes)),
  backfill: (db, orders, changes) =>
    db.migrate([{ name: orders.name, run: ({ backfill }) => backfill(orders, () => changes) }]),
}

let tables = 0
const newName = (): string => `table_${++tables}`

async function assertRefusals(write: (values: Values) => Promise<unknown>): Promise<void> {
  for (const [values, message] of INVALID)
    await assert.rejects(write(values), { code: 'parameterInvalid', fields: Object.keys(values), message })
}

for (const [title, db] of Object.entries({ 'open()': local, 'a strict connect()': remote }))
  describe(title, () => {
    for (const [form, write] of Object.entries(INSERTS))
      it(`a new row is completed and validated: ${form}`, async () => {
        const orders = await db.collections.create(newName(), ORDERS)
        nowMs += 1
        await assertRefusals((values) => write(db, orders, values))
        const given = Object.freeze({ cents: '3', tags: null })
        for (let round = 0; round < 2; round++) await write(db, orders, given)
        const row = {
          status: 'open',
          tags: null,
          cents: 300,
          address: null,
          createdAt: now(),
          updatedAt: now(),
        }
        assert.deepEqual(
          (await orders.query(ALL)).map(({ id, ...rest }) => [id.length, rest]),
          [
            [36, row],
            [36, row],
          ],
        )
      })

    for (const [form, write] of Object.entries(UPDATES))
      it(`changes are completed and validated: ${form}`, async () => {
        const orders = await db.collections.create(newName(), ORDERS)
        const before = await orders.insert([{ cents: '3' }], { returning: true })
        nowMs += 1
        await assertRefusals((values) => write(db, orders, values))
        assert.deepEqual(await orders.query(ALL), before)
        await write(db, orders, { tags: ['rush'] })
        assert.deepEqual(await orders.query(ALL), [{ ...before[0], tags: ['rush'], updatedAt: now() }])
      })

    it('a rebuild generates the missing fields, and validates only what its transform returns', async () => {
      const name = newName()
      const old = await db.collections.create(name, {
        id: 'string',
        schema: { cents: 'integer?', updatedAt: 'date' },
      })
      const stored = { id: 'a', cents: 300, updatedAt: now() }
      await old.insert([stored])
      nowMs += 1
      await assertRefusals((values) => db.collections.rebuild(name, ORDERS, () => values))
      const orders = await db.collections.rebuild(name, ORDERS)
      const row = { ...stored, status: 'open', tags: null, address: null, createdAt: now() }
      assert.deepEqual(await orders.get(['a']), [row])
      nowMs += 1
      await db.collections.rebuild(name, ORDERS, () => ({ cents: '4' }))
      assert.deepEqual(await orders.get(['a']), [{ ...row, cents: 400 }])
    })

    it('given values take precedence, and an invalid row refuses its whole call', async () => {
      const name = newName()
      await db.collections.create(name, ORDERS)
      const orders = db.collections.get(name, ORDERS)
      const given = { id: 'a', createdAt: new Date(-1), updatedAt: new Date(-2) }
      await assert.rejects(orders.insert([given, { address: { zip: '' } }]), (error: HoldfastError) => {
        assert.deepEqual((error.cause as z.core.$ZodIssue[])[0]?.path, ['zip'])
        return error.message.includes('row 1')
      })
      await assertRefusals((values) => orders.insert([{ toJSON: () => values } as never]))
      // @ts-expect-error An upsert names its row.
      await assert.rejects(orders.upsert([{}]), /'id'/)
      assert.equal(await orders.count(), 0)
      assert.deepEqual(await orders.insert([given], { returning: ['createdAt', 'updatedAt'] }), [given])
      await db.collections.get(name).update(['a'], { status: 'piad' })
      assert.equal((await orders.get(['a']))[0]?.status, 'piad')
    })
  })

it('each row of a sharded table gets its own values, and a default precedes onUpdate in an insert', async () => {
  let next = 0
  const table = await local.collections.create(newName(), {
    schema: { tenant: 'string', token: 'string?', isEdited: 'boolean', n: 'integer?' },
    shardBy: 'tenant',
    defaults: { id: () => ++next, tenant: () => 'acme', token: () => 't', isEdited: false },
    onUpdate: { isEdited: () => true },
  })
  assert.deepEqual(await table.insert([{}, { token: null }]), [1, 2])
  await table.update([{ tenant: 'acme', id: 2 }], { n: increment(1) })
  assert.deepEqual(await table.query({ where: { tenant: 'acme' } }), [
    { id: 1, tenant: 'acme', token: 't', isEdited: false, n: null },
    { id: 2, tenant: 'acme', token: null, isEdited: true, n: 1 },
  ])
})

it('an increment or an asynchronous validator cannot skip the validation', async () => {
  const table = await local.collections.create(newName(), {
    schema: { stock: 'integer', name: 'string?' },
    validate: { stock: z.number().min(0), name: z.string().refine(async () => false) },
  })
  await table.insert([{ id: 1, stock: 0 }])
  await assert.rejects(table.update([1], { stock: increment(-1) }), /field 'stock' has a validator/)
  await assert.rejects(table.update([1], { name: 'a' }), /field 'name' needs a synchronous validator/)
})

it('invalid rules create nothing', async () => {
  for (const [options, message] of [
    [{ validate: { other: ['a'] } }, /validate has 'other'/],
    [{ defaults: { other: now } }, /defaults has 'other'/],
    [{ validate: z.object({}) }, /keys are fields/],
    [{ validate: { n: ['a'] } }, /list in validate.n/],
    [{ validate: { s: [] } }, /list in validate.s/],
    [{ validate: { s: () => true } }, /Standard Schema/],
    [{ validate: { s: ['a'] }, defaults: { s: 'b' } }, /field 's' of defaults is invalid/],
    [{ onUpdate: { s: 'a' } }, /must be a function/],
    [{ onUpdate: { id: now } }, /cannot change 'id'/],
    [{ onUpdate: { s: now }, shardBy: 's' }, /cannot change 's'/],
    [{ id: 'auto', defaults: { id: now } }, /'auto'/],
    [{ schema: undefined, defaults: { id: now } }, /require a schema/],
  ] as const)
    await assert.rejects(
      local.collections.create('invalid', { schema: { s: 'string', n: 'integer' }, ...options } as never),
      { code: 'parameterInvalid', message },
    )
  assert(!(await local.collections.list()).includes('invalid'))
})

it('a migration does not convert a stored value twice', async () => {
  const options = {
    schema: { cents: 'integer', email: 'string' },
    validate: { cents: z.number().transform((euros) => 100 * euros), email: z.string().toLowerCase() },
  } as const
  const name = newName()
  const table = await local.collections.create(name, options)
  await local.collections.get(name).insert([{ id: 1, cents: 300, email: 'A' }])
  const refusal = { fields: ['cents'], message: /would convert again/ }
  await assert.rejects(
    local.collections.rebuild(name, options, (row: RowOf<typeof options>) => row),
    refusal,
  )
  await assert.rejects(
    local.migrate([{ name, run: ({ backfill }) => backfill(table, (row) => row) }]),
    refusal,
  )
  await local.migrate([
    { name, run: ({ backfill }) => backfill(table, (row) => Object.assign(row, { cents: 4 })) },
  ])
  assert.deepEqual(await table.get([1]), [{ id: 1, cents: 400, email: 'a' }])
})

it('a new rule does not repeat a rebuild', async () => {
  const options = { schema: { n: 'integer', status: 'string?' } } as const
  const table = await local.collections.create(newName(), options)
  await table.insert([{ id: 1, n: 3 }])
  for (const rules of [{}, { validate: { status: ['open'] } }, { defaults: { n: () => 0 } }])
    await local.collections.rebuild(
      table.name,
      { ...options, ...(rules as object) },
      (row: RowOf<typeof options>) => ({ n: 100 * row.n }),
    )
  assert.equal((await table.get([1]))[0]?.n, 300)
})

it('a skipped write of a repeated step returns no ID that the table lacks', async () => {
  const table = await local.collections.create(newName(), {
    id: 'string',
    schema: { n: 'integer' },
    unique: ['n'],
    defaults: { id: randomUUID },
  })
  // The journal cannot keep this many IDs.
  const rows = Array.from({ length: 300 }, (_, n) => ({ n }))
  const counts: number[] = []
  const run = async ({ backfill }: MigrationStep): Promise<void> => {
    const keyed = rows.map((row) => ({ ...row, id: String(row.n) }))
    counts.push((await table.insert(rows)).length, (await table.upsert(keyed, { by: 'n' })).length)
    await backfill(table, (row) => row)
    if (counts.length === 2) throw new Error('interrupted')
  }
  await assert.rejects(local.migrate([{ name: table.name, run }]), /interrupted/)
  await local.migrate([{ name: table.name, run }])
  assert.deepEqual(counts, [300, 300, 0, 0])
})
