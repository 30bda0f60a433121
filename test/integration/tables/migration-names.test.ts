/** Named changes of a step, and the points at which a step with unnamed changes stops. */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { after, test } from 'node:test'
import { inspect } from 'node:util'
import { increment, type MigrateOptions, type MigrationStep, open, type Row } from '../../../src/index.ts'

type Call = (step: MigrationStep) => Promise<unknown>

const warnings: string[] = []
const db = await open({ dataDir: ':memory:', strict: true, onLog: ({ message }) => warnings.push(message) })
const { tables } = db
after(() => db.close())
let tableCount = 0

const cents = (row: Row): Row => ({ price: Number(row['price']) * 100 })
const breaks = (row: Row): Row => (row['id'] === 'k60' ? assert.fail('interrupted') : cents(row))
const surcharge = (row: Row): Row => ({ price: Number(row['price']) + 1 })
const taxed = (row: Row): Row => ({ ...row, tax: row['price'] })

const WITHOUT_PRICE = {
  id: 'string',
  schema: { tenant: 'string', tax: 'integer?', note: 'string?' },
} as const
const WITH_PRICE = { id: 'string', schema: { ...WITHOUT_PRICE.schema, price: 'integer?' } } as const

/** A table of 100 rows with the price 5, and a step of the same name that makes the given calls. */
async function setUp(shardBy?: 'tenant', options?: MigrateOptions) {
  const name = `t${++tableCount}`
  const schema = { tenant: 'string', price: 'integer?', tax: 'integer?', note: 'string?' } as const
  await tables.create(name, { id: 'string', schema, ...(shardBy && { shardBy }) })
  const table = tables.get(name)
  const add = (length: number, idOf: (at: number) => string = () => randomUUID()) =>
    table.insert(Array.from({ length }, (_, at) => ({ id: idOf(at), tenant: `t${at % 2}`, price: 5 })))
  await add(100, (at) => `k${String(at).padStart(2, '0')}`)
  const deploy = (...calls: Call[]) => {
    const run: Call = async (step) => {
      for (const call of calls) await call(step)
    }
    return db.migrate([{ name, run }], options)
  }
  return {
    name,
    table,
    add,
    deploy,
    interrupt: (...calls: Call[]) =>
      assert.rejects(
        deploy(...calls, () => assert.fail('interrupted')),
        /interrupted/,
      ),
    pass:
      (change: (row: Row) => Row | null, settings?: object): Call =>
      ({ backfill }) =>
        backfill(name, change, settings),
    counts: async (field = 'price') =>
      Object.fromEntries((await table.countBy(field)).map(({ value, count }) => [value, count])) as Row,
    logged: () => warnings.filter((one) => one.includes(`step '${name}'`)),
  }
}

test('named backfills may be edited, reordered and removed', async () => {
  const { deploy, interrupt, pass, counts, logged } = await setUp(undefined, { requireNames: true })
  await interrupt(pass(surcharge, { name: 'surcharge' }), pass(breaks, { name: 'cents' }))
  await deploy(
    pass(() => ({ tax: 1 }), { name: 'tax' }),
    pass(cents, { name: 'cents' }),
  )
  assert.deepEqual([await counts(), await counts('tax'), logged()], [{ 600: 100 }, { 1: 100 }, []])
})

test('a call is not repeated when its author writes table for collection', async () => {
  const { name, deploy, interrupt, pass, counts } = await setUp()
  await db.snapshots.create(name, 'before')
  const copy = `${name}_copy`
  await interrupt(
    () => db.tables.renameField(name, 'note', 'remark'),
    () => db.snapshots.restore({ table: name, snapshot: 'before' }, copy),
    pass((row) => (db.tables.get(name).name === name ? cents(row) : null)),
  )
  await deploy(
    () => db.tables.renameField(name, 'note', 'remark'),
    () => db.snapshots.restore({ table: name, snapshot: 'before' }, copy),
    pass((row) => (db.tables.get(name).name === name ? cents(row) : null)),
  )
  assert.deepEqual(await counts(), { 500: 100 })
})

test('a rebuild outside a step is not repeated when its author writes table for collection', async () => {
  const { name, counts } = await setUp()
  await db.tables.rebuild(name, { id: 'string' }, (row) =>
    db.tables.get(name).name === name ? cents(row) : row,
  )
  await db.tables.rebuild(name, { id: 'string' }, (row) =>
    db.tables.get(name).name === name ? cents(row) : row,
  )
  assert.deepEqual(await counts(), { 500: 100 })
})

test('a backfill does not mistake an oversized value for an oversized batch', async () => {
  const table = await db.tables.create('tagged', { schema: { tags: 'string[]?' } })
  await table.insert([0, 1, 2, 3].map((id) => ({ id })))
  const run: Call = ({ backfill }) =>
    backfill(table, ({ id }) => ({ tags: Array.from({ length: id === 3 ? 5_000 : 1 }, () => 'tag') }))
  await assert.rejects(db.migrate([{ name: 'tagged', run }]), /the limit is 4096/)
  assert.equal(await table.count({ filter: 'tags is null' }), 4)
})

test('a name cannot be used twice, and does not restart an unnamed backfill', async () => {
  const { deploy, interrupt, pass, counts } = await setUp()
  await interrupt(pass(breaks))
  for (const _ of [1, 2])
    await assert.rejects(deploy(pass(cents, { name: 'cents' })), { hint: /name: 'unnamed 1'/ })
  const adopted = pass(cents, { name: 'unnamed 1' })
  await assert.rejects(deploy(adopted, adopted), /calls backfill\('unnamed 1'\) twice/)
  assert.deepEqual(await counts(), { 500: 100 })
})

for (const place of [{}, { tenant: 't0' }, { hashTag: 'my-app' }])
  test(`a transaction applies once, with its job: ${JSON.stringify(place)}`, async () => {
    const { name, table, deploy, interrupt, counts } = await setUp('tenant' in place ? 'tenant' : undefined)
    const raise =
      (last = (): void => {}): Call =>
      ({ transaction }) =>
        transaction(async (tx) => {
          await tx.table(table).updateMany({ where: { tenant: 't0' } }, { price: increment(1) })
          tx.enqueue(name, 1)
          last()
        }, place)
    await interrupt(raise(() => assert.fail('interrupted')))
    await interrupt(raise())
    await deploy(raise())
    assert.deepEqual([await counts(), (await db.queues.get(name).stats()).waiting], [{ 5: 50, 6: 50 }, 1])
    await db.migrate([{ name, run: raise() }], { redo: name })
    assert.deepEqual(await counts(), { 5: 50, 7: 50 })
  })

test('a second unnamed change causes one warning, and requireNames refuses it', async () => {
  const lax = await setUp()
  await lax.deploy(lax.pass(cents), lax.pass(surcharge), lax.pass(taxed))
  assert.match(lax.logged().join('\n'), /^the step '\w+' makes several unnamed changes.*$/)
  const { name, table, deploy, pass, counts } = await setUp(undefined, { requireNames: true })
  const changes: Call[] = [
    pass(surcharge),
    () => table.delete(['k00']),
    () => tables.dropField(name, 'price'),
    () => tables.rebuild(name, { id: 'string' }),
    () => db.keys.set(name, 1),
    () => db.queues.get(name).add(1),
    () => db.atomic().set(name, 1).commit(),
    () => db.transaction((tx) => tx.keys.set(name, 1)),
    ({ transaction }) => transaction((tx) => tx.keys.set(name, 1)),
  ]
  for (const change of changes) await assert.rejects(deploy(pass(cents), change), /second unnamed change/)
  await deploy(
    pass(cents),
    () => table.createIndex('tax'),
    () => db.transaction((tx) => tx.keys.get(name)),
  )
  assert.deepEqual([await counts(), await db.keys.has(name)], [{ 500: 100 }, false])
})

for (const call of ['transaction', 'rebuild'] as const) {
  /** Converts the price of every row. `label` is the name of the change. */
  const convert =
    (name: string, change: (row: Row) => Row, label?: string): Call =>
    ({ transaction }) =>
      call === 'rebuild'
        ? tables.rebuild(name, WITH_PRICE, change, { key: label })
        : transaction(
            async (tx) => {
              const rows = await tx.table(name).query({ limit: 100 })
              await tx.table(name).upsert(rows.map((row) => ({ ...row, ...change(row) })))
            },
            { name: label },
          )

  test(`an applied ${call} is not repeated when its author names both changes`, async () => {
    const { name, deploy, interrupt, counts } = await setUp(undefined, { requireNames: true })
    await assert.rejects(deploy(convert(name, cents), convert(name, surcharge)), {
      hint: new RegExp(`^The step has already made its first unnamed change, ${call}\\(`),
    })
    for (const edited of [cents, (row: Row) => ({ price: Math.round(Number(row['price']) * 100) })])
      await assert.rejects(deploy(convert(name, edited, 'cents'), convert(name, surcharge, 'surcharge')), {
        message: new RegExp(`has already applied a ${call}`),
        hint: /: 'unnamed 1' }/,
      })
    assert.deepEqual(await counts(), { 500: 100 })
    const named = [convert(name, cents, 'unnamed 1'), convert(name, surcharge, 'surcharge')]
    await interrupt(...named)
    await deploy(...named)
    assert.deepEqual(await counts(), { 501: 100 })
  })

  test(`an applied ${call} is not repeated when its author puts it in once()`, async () => {
    const { name, deploy, interrupt, counts } = await setUp()
    const inOnce =
      (label?: string): Call =>
      (step) =>
        step.once('cents', () => convert(name, cents, label)(step))
    await interrupt(convert(name, cents))
    if (call === 'transaction') await assert.rejects(deploy(inOnce()), { hint: /name: 'unnamed 1'/ })
    await deploy(inOnce(call === 'transaction' ? 'unnamed 1' : undefined))
    assert.deepEqual(await counts(), { 500: 100 })
  })

  test(`a ${call} that has failed may get any name`, async () => {
    const { name, deploy, interrupt, counts } = await setUp()
    await interrupt(convert(name, breaks))
    await deploy(convert(name, cents, 'cents'))
    assert.deepEqual(await counts(), { 500: 100 })
  })

  test(`a new named ${call} of another table may precede an applied one`, async () => {
    const [{ name, deploy, interrupt, counts }, other] = [await setUp(), await setUp()]
    await interrupt(convert(name, cents))
    await deploy(convert(other.name, cents, 'other'), convert(name, cents))
    assert.deepEqual([await counts(), await other.counts()], [{ 500: 100 }, { 500: 100 }])
  })

  test(`a skipped ${call} that its author may expect to run is logged`, async () => {
    const { name, deploy, interrupt, counts, logged } = await setUp()
    if (call === 'transaction') await interrupt(convert(name, cents))
    else await db.migrate([{ name: `before ${name}`, run: convert(name, cents, 'prices') }])
    await deploy(convert(name, surcharge, call === 'rebuild' ? 'prices' : undefined))
    assert.deepEqual(await counts(), { 500: 100 })
    assert.match(
      logged().join(),
      call === 'rebuild' ? /skips .* the key 'prices'/ : /skips its unnamed transaction/,
    )
  })
}

test('a second unnamed transaction is not taken for the one that has been given a name', async () => {
  const { name, deploy, interrupt } = await setUp()
  const count =
    (label?: string): Call =>
    ({ transaction }) =>
      transaction((tx) => tx.keys.increment(name), { name: label })
  await interrupt(count())
  await assert.rejects(deploy(count('first'), count('second')), /has already applied a transaction/)
  await assert.rejects(deploy(count('unnamed 1'), count()), /twice/)
  await deploy(count('unnamed 1'), count('second'))
  assert.equal(await db.keys.get(name), '2')
})

test('the attempts of a transaction count as one change', async () => {
  const { table, deploy, counts, logged } = await setUp()
  const hasRead = Promise.withResolvers<void>()
  const conflict = hasRead.promise.then(() => table.update(['k00'], { price: 6 }))
  await deploy(() =>
    db.transaction(async (tx) => {
      const [row = {}] = await tx.table(table).get(['k00'])
      hasRead.resolve()
      await conflict
      await tx.table(table).update(['k00'], cents(row))
    }),
  )
  assert.deepEqual([await counts(), logged()], [{ 5: 99, 600: 1 }, []])
})

for (const order of ['before', 'after'])
  test(`a key keeps the rows that the step saved ${order} it dropped their table`, async () => {
    const [{ name, table, deploy, interrupt, logged }, copy] = [await setUp(), await setUp()]
    const run = async (): Promise<void> => {
      const rows = await table.query({ limit: 100 })
      await copy.table.upsert(rows)
      if (order === 'after') await tables.drop(name)
      await db.keys.setJson(name, rows)
      await db.transaction((tx) => tx.keys.setJson(`${name}:tx`, rows))
      if (order === 'before') await tables.drop(name)
    }
    await interrupt(run)
    await (order === 'before' ? deploy(run) : assert.rejects(deploy(run), /would now write other values/))
    for (const key of [name, `${name}:tx`]) assert.equal((await db.keys.getJson<Row[]>(key))?.length, 100)
    assert.match(
      logged().join(),
      order === 'before' ? /skips its transactions, jobs and writes to keys/ : /skips its reads/,
    )
  })

test('a constant is written again after the drop of a copied table', async () => {
  const [{ name, table, deploy, interrupt }, copy] = [await setUp(), await setUp()]
  const calls = [
    async () => copy.table.upsert(await table.query({ limit: 9 })),
    () => tables.drop(name),
    () => db.keys.set(name, 'done'),
  ]
  await interrupt(...calls)
  assert.deepEqual(await deploy(...calls), [name])
})

for (const shardBy of [undefined, 'tenant'] as const) {
  test(`a resumed backfill fills the rows behind its position (shardBy: ${shardBy})`, async () => {
    const { name, add, deploy, interrupt, pass, counts } = await setUp(shardBy)
    await interrupt(pass(taxed, { where: { tax: null, tenant: 't1' } }))
    await add(50)
    await deploy(pass(taxed, { where: { tax: null } }), () => tables.dropField(name, 'price'))
    assert.deepEqual(await counts('tax'), { 5: 150 })
  })

  test(`a skipped write returns its rows (shardBy: ${shardBy})`, async () => {
    const { table, deploy, interrupt, pass, counts } = await setUp(shardBy)
    const seed = async (): Promise<void> => {
      const [row] = await table.insert([{ id: randomUUID(), tenant: 't0', price: 7 }], { returning: true })
      assert.equal(row?.['tenant'], 't0')
    }
    await interrupt(seed, pass(cents))
    await deploy(seed, pass(cents))
    assert.deepEqual(await counts(), { 500: 100, 700: 1 })
  })
}

test('a catch-up does not repeat a result that leaves its row selected', async () => {
  const { deploy, interrupt, pass, counts } = await setUp()
  const call = pass((row) => ({ ...cents(row), tax: row['tenant'] === 't0' ? 1 : null }), {
    where: { tax: null },
  })
  await interrupt(call)
  await deploy(call)
  assert.deepEqual(await counts(), { 500: 100 })
})

test('a step stops before a drop if its backfill cannot find the rows that it has missed', async () => {
  const { name, add, deploy, interrupt, pass } = await setUp()
  await tables.alterField(name, 'tax', { default: 0 })
  await interrupt(pass(taxed))
  await add(50)
  for (const _ of [1, 2])
    await assert.rejects(
      deploy(pass(taxed), () => tables.dropField(name, 'price')),
      /stops before it drops/,
    )
  assert.deepEqual(await deploy(pass(taxed)), [name])
})

test('a conversion in place, an increment and an insert are not repeated after a rename', async () => {
  for (const [kind, expected] of [
    ['convert', { 5: 99, 500: 1 }],
    ['add', { 5: 99, 6: 1 }],
    ['insert', { 5: 101 }],
  ] as const) {
    const { name, table, add, deploy, interrupt, counts } = await setUp()
    const write = {
      convert: async () => table.update(['k00'], cents((await table.get(['k00']))[0] as Row)),
      add: () => table.update(['k00'], { price: increment(1) }),
      insert: () => add(1),
    }[kind]
    const rename = () => tables.renameField(name, 'note', 'remark')
    await interrupt(write, rename)
    await deploy(write, rename)
    assert.deepEqual(await counts(), expected)
  }
})

test('values that the step itself has cleared do not stop it', async () => {
  const { name, table, deploy, interrupt, pass, counts } = await setUp()
  const calls = [pass(taxed, { where: { tax: null } }), () => table.update(['k00'], { tax: null })]
  await interrupt(...calls)
  await deploy(...calls, () => tables.dropField(name, 'price'))
  assert.equal((await counts('tax'))[5], 99)
})

test('a loop of skipped writes ends with an error', async () => {
  const { table, deploy, interrupt, pass } = await setUp()
  const write = () => table.update(['k00'], { price: 7 })
  await interrupt(write, pass(cents))
  const loop = async (): Promise<never> => {
    for (;;) await table.update(['k01'], { price: 7 })
  }
  await assert.rejects(deploy(loop, pass(cents)), /does not get past its writes/)
})

test('a step that has skipped a copying transaction drops no further field', async () => {
  const { name, table, deploy, interrupt } = await setUp()
  const copy = () => db.transaction(async (tx) => tx.keys.setJson(name, await tx.table(table).get(['k00'])))
  const drop = (field: string) => () => tables.dropField(name, field)
  await interrupt(copy, drop('note'))
  await table.update(['k00'], { price: 6 })
  await assert.rejects(deploy(copy, drop('note'), drop('price')), /stops before it drops/)
})

test('a step that no longer makes its applied rename reads the new name', async () => {
  const { name, table, deploy, interrupt } = await setUp()
  await interrupt(() => tables.renameField(name, 'price', 'cost'))
  const typed = tables.get(name, { id: 'string', schema: { cost: 'integer?' } })
  await deploy(async () => {
    assert.deepEqual(await typed.get(['k00']), [{ id: 'k00', cost: 5 }])
    assert.equal((await table.get(['k00']))[0]?.['cost'], 5)
  })
})

test('a backfill does not take the place of an applied one that was deleted', async () => {
  const { name, deploy, interrupt, pass, counts } = await setUp()
  await interrupt(pass(cents))
  await assert.rejects(deploy(pass(surcharge)), /already applied a backfill/)
  await assert.rejects(
    db.migrate([{ name, run: pass(surcharge) }], { redo: name }),
    /already applied a backfill/,
  )
  await deploy((step) => step.once('surcharge', () => pass(surcharge)(step)))
  assert.deepEqual(await counts(), { 501: 100 })
})

test('a fill that is put before an edited backfill converts no row twice', async () => {
  const { deploy, interrupt, pass, counts } = await setUp()
  const fill = ({ price }: Row): Row | null => (price === null ? { price: 0 } : null)
  await interrupt(pass(breaks))
  await assert.rejects(
    deploy(pass(fill, { where: { price: null } }), pass(cents)),
    /already applied a backfill/,
  )
  const refusal = await deploy(pass(fill), pass(cents)).catch(String)
  const [, last] = /up to ID (k\d+), and another function/.exec(String(refusal)) ?? assert.fail('not refused')
  await assert.rejects(deploy(pass(fill), pass(cents)), /another function/)
  await deploy(pass(fill), pass(cents, { name: 'cents', where: { id: { gt: last } } }))
  assert.deepEqual(await counts(), { 500: 100 })
})

test('a backfill of fields of every type resumes', async () => {
  const values = { json: { a: 1 }, bytes: new Uint8Array(2), list: ['a'], at: new Date(1), vector: [1, 0] }
  const schema = { json: 'json?', bytes: 'bytes?', list: 'string[]?', at: 'date?' } as const
  for (const [field, value] of Object.entries(values)) {
    const { deploy, interrupt, name } = await setUp()
    await tables.create(`${name}_all`, { schema, dimension: 2, optionalVector: true })
    const table = tables.get(`${name}_all`)
    const call: Call = ({ backfill }) => backfill(table, () => ({ [field]: value }))
    await table.insert([{ id: 2 }])
    await interrupt(call)
    await table.insert([{ id: 1 }])
    await deploy(call)
    assert.notEqual((await table.get([1]))[0]?.[field], null, field)
  }
})

test("requireNames refuses a step's only change if it could apply twice", async () => {
  const { name, table, add, deploy, interrupt, counts } = await setUp(undefined, { requireNames: true })
  for (const change of [
    () => add(1),
    () => table.upsert([{ id: 'k00', tenant: 't0', price: 1 }], { update: { price: increment(1) } }),
    () => table.update(['k00'], { price: increment(1) }),
    () => db.keys.increment(name),
    () => db.queues.get(name).add(1),
    () => db.transaction((tx) => tx.keys.increment(name)),
  ])
    await assert.rejects(deploy(change), /could apply twice/)
  assert.deepEqual([await counts(), await db.keys.has(name)], [{ 5: 100 }, false])
  await interrupt(() => db.keys.set(name, 1))
  await deploy(() => table.updateMany({ where: { tax: null } }, { tax: 1 }))
})

const SOURCE_LOSSES: Record<string, (name: string, step: MigrationStep) => Promise<unknown>> = {
  dropped: (name) => tables.dropField(name, 'price'),
  'renamed and dropped': (name) =>
    tables.renameField(name, 'price', 'cost').then(() => tables.dropField(name, 'cost')),
  'dropped from the renamed table': (name) =>
    tables.rename(name, `${name}_new`).then(() => tables.dropField(`${name}_new`, 'price')),
  'converted by a backfill': (name, { backfill }) => backfill(name, cents),
  'converted by a rebuild': (name) => tables.rebuild(name, WITH_PRICE, cents),
  'dropped by a rebuild': (name) => tables.rebuild(name, WITHOUT_PRICE, () => ({})),
}
for (const [what, lose] of Object.entries(SOURCE_LOSSES))
  test(`a copy keeps its values after its source was ${what}`, async () => {
    const [{ name, table, deploy, interrupt }, other] = [await setUp(), await setUp()]
    const run: Call = async (step) => {
      const [[row = {}]] = await Promise.all([table.get(['k00']), other.table.count()])
      const tax = row['price'] ?? null
      for (const target of [table, other.table]) await target.update(['k00'], { tax })
      await db.keys.setJson(name, tax)
      await lose(name, step)
    }
    await interrupt(run)
    await deploy(run)
    const source = what.includes('table') ? tables.get(`${name}_new`) : table
    for (const target of [source, other.table]) assert.equal((await target.getBy({ id: 'k00' }))?.['tax'], 5)
    assert.equal(await db.keys.getJson(name), 5)
  })

test('a copy is repeated after a backfill and a rebuild that leave its source unchanged', async () => {
  const [{ name, table, deploy, interrupt, pass }, other] = [await setUp(), await setUp()]
  const calls = [
    async () => other.table.update(['k00'], { tax: (await table.getBy({ id: 'k00' }))?.['price'] }),
    pass(taxed),
    () => tables.rebuild(name, WITH_PRICE, (row) => ({ ...row, note: 'rebuilt' })),
  ]
  await interrupt(...calls)
  await table.update(['k00'], { price: 6 })
  await deploy(...calls, () => tables.dropField(name, 'price'))
  assert.equal((await other.counts('tax'))[6], 1)
})

test('a step can print, clone and edit the rows that it reads', async () => {
  const { table, deploy } = await setUp()
  const plain = await table.get(['k00'])
  await deploy(async () => {
    const rows = await table.get(['k00'])
    assert.deepEqual([inspect(rows), structuredClone(rows), rows], [inspect(plain), plain, plain])
    assert.deepEqual(Object.assign(rows[0] as Row, { price: 6 }), { ...plain[0], price: 6 })
  })
})

test('a backfill that has missed rows does not prevent the drop of a field that it does not read', async () => {
  const { name, table, deploy, interrupt, pass } = await setUp()
  const calls = [pass(({ price }) => ({ tax: price })), () => tables.dropField(name, 'price')]
  await interrupt(...calls)
  await table.insert([{ id: 'a', tenant: 't0' }])
  assert.deepEqual(await deploy(...calls, () => tables.dropField(name, 'note')), [name])
})

test('a named backfill finds its rows by a default that where selects', async () => {
  const { name, add, deploy, interrupt, pass, counts } = await setUp(undefined, { requireNames: true })
  await tables.addField(name, 'total', 'integer', { default: 0 })
  const calls: Call[] = [
    pass(({ price }) => ({ total: price }), { name: 'total', where: { total: 0 } }),
    ({ once }) => once('note', () => tables.dropField(name, 'note')),
  ]
  await interrupt(...calls)
  await add(50)
  await deploy(...calls, () => tables.dropField(name, 'price'))
  assert.deepEqual(await counts('total'), { 5: 150 })
})
