/** Steps that are edited after a failure, steps that omit an `await`, and rebuilds that lose something. */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { HoldfastError, type Migration, type MigrationStep, open, type Row } from '../../../src/index.ts'

const PRICES = { schema: { price: 'integer', tax: 'integer?' } } as const
const REFUSED = {
  code: 'parameterInvalid',
  message: /already applied a (backfill|rebuild) of 't\d+'/,
  hint: /once\(/,
}
const warnings: string[] = []
const db = await open({ dataDir: ':memory:', strict: true, onLog: ({ message }) => warnings.push(message) })
const { tables } = db
after(() => db.close())
let tableCount = 0

const cents = (row: Row): Row => ({ price: Number(row['price']) * 100 })
/** `cents` after a minifier. */
const bundled = (e: Row): Row => ({ price: 1e2 * Number(e['price']) })
const breaks = (row: Row): Row => (row['id'] === 30 ? assert.fail('interrupted') : cents(row))
const surcharge = (row: Row): Row => ({ price: Number(row['price']) + 1 })
const rounded = (row: Row): Row => ({ price: Math.round(Number(row['price']) * 100) })
/** These two have the same shape. */
const viaCents = (row: Row): Row => cents(row)
const viaSurcharge = (row: Row): Row => surcharge(row)
const taxed = (): Row => ({ tax: 1 })

/** A table of 40 rows with the price 5, and a step of the same name. */
async function setUp(shardBy?: 'id') {
  const name = `t${++tableCount}`
  const table = await tables.create(name, { ...PRICES, ...(shardBy && { shardBy }) })
  await table.insert(Array.from({ length: 40 }, (_, id) => ({ id, price: 5 })))
  const deploy = (run: Migration['run']) => db.migrate([{ name, run }])
  return {
    name,
    table,
    deploy,
    interrupt: (run: (step: MigrationStep) => Promise<unknown>) =>
      assert.rejects(
        deploy((step) => run(step).then(() => assert.fail('interrupted'))),
        /interrupted/,
      ),
    backfills:
      (...changes: (typeof cents)[]) =>
      async ({ backfill }: MigrationStep) => {
        for (const change of changes) await backfill(name, change)
      },
    values: async (field = 'price') => (await tables.get(name).countBy(field)).map(({ value }) => value),
  }
}

for (const [what, before, edited] of [
  ['of another field', [cents], [taxed, cents]],
  ['of the same field', [cents], [surcharge, cents]],
  ['of the same field, in a new bundle', [cents], [surcharge, bundled]],
  ['of the same shape', [viaCents], [viaSurcharge, viaCents]],
  ['while the finished one is edited', [cents], [surcharge, rounded]],
  ['while the old one is corrected', [breaks], [taxed, cents]],
  ['after the old one was corrected', [breaks, cents], [surcharge, cents]],
] as const)
  test(`a backfill that is put first is refused: ${what}`, async () => {
    const { deploy, interrupt, backfills, values } = await setUp()
    for (const change of before) await interrupt(backfills(change))
    for (const _ of [1, 2]) await assert.rejects(deploy(backfills(...edited)), REFUSED)
    await deploy(backfills(before[0] === viaCents ? viaCents : cents, taxed))
    assert.deepEqual([await values(), await values('tax')], [[500], [1]])
  })

test('a new backfill of the same field does not continue an unfinished one that the step still has', async () => {
  const { name, deploy, interrupt, backfills, values } = await setUp()
  await interrupt(({ backfill }) => backfill(name, (row) => breaks(row)))
  await assert.rejects(
    deploy(({ backfill }) => backfill(name, surcharge).then(() => backfill(name, (row) => breaks(row)))),
    REFUSED,
  )
  await deploy(backfills(cents))
  assert.deepEqual(await values(), [500])
})

test('backfills that differ only in a captured field are told apart', async () => {
  const { deploy, interrupt, backfills, values } = await setUp()
  const scale = (field: string) => (row: Row) => ({ [field]: Number(row[field]) * 100 })
  await interrupt(backfills(scale('price')))
  await assert.rejects(deploy(backfills(scale('tax'), scale('price'))), REFUSED)
  await deploy(backfills(scale('price'), scale('tax')))
  assert.deepEqual([await values(), await values('tax')], [[500], [0]])
})

test('a new backfill runs first inside once(), or if the old one has changed no row', async () => {
  const first = await setUp()
  await first.interrupt(first.backfills(cents))
  await first.deploy((step) =>
    step.once('tax', () => first.backfills(taxed)(step)).then(() => first.backfills(cents)(step)),
  )
  assert.deepEqual([await first.values(), await first.values('tax')], [[500], [1]])
  const { deploy, backfills, values } = await setUp()
  const halve = (row: Row): Row => ({ price: Number(row['price']) / 2 })
  await assert.rejects(deploy(backfills(halve)), /price/)
  await deploy(backfills(surcharge, halve))
  assert.deepEqual(await values(), [3])
})

test('a corrected function and a new bundle resume', async () => {
  const { deploy, interrupt, backfills, values } = await setUp()
  await interrupt(backfills(breaks, taxed))
  await interrupt(backfills(cents))
  await deploy(backfills(bundled, taxed))
  assert.deepEqual([await values(), await values('tax')], [[500], [1]])
})

test('two backfills of one field resume in a new bundle', async () => {
  const { deploy, interrupt, backfills, values } = await setUp()
  await interrupt(backfills(cents))
  await deploy(backfills(bundled, surcharge))
  assert.deepEqual(await values(), [501])
})

for (const [what, before, edited, price] of [
  ['is extended', cents, [rounded, surcharge], 501],
  ['moves to a helper', cents, [viaCents, surcharge], 501],
  ['is inlined', viaCents, [cents, viaSurcharge], 501],
  ['is extended, and the next has its old shape', cents, [rounded, bundled], 50_000],
] as const)
  for (const call of ['backfill', 'rebuild'])
    test(`a finished ${call} needs a name if it ${what}`, async () => {
      const { name, deploy, interrupt, values } = await setUp()
      const run =
        (...changes: (typeof cents)[]) =>
        async ({ backfill }: MigrationStep) => {
          for (const change of changes)
            await (call === 'backfill' ? backfill(name, change) : tables.rebuild(name, PRICES, change))
        }
      await interrupt(run(before))
      await assert.rejects(deploy(run(...edited)), REFUSED)
      const named = async (step: MigrationStep) => {
        for (const [change, label] of [
          [edited[0], 'unnamed 1'],
          [edited[1], 'next'],
        ] as const)
          await (call === 'backfill'
            ? step.backfill(name, change, { name: label })
            : tables.rebuild(name, PRICES, change, { key: label }))
      }
      await interrupt(named)
      await deploy(named)
      assert.deepEqual(await values(), [price])
    })

test('a rebuild that is put first is refused', async () => {
  const { name, deploy, interrupt, values } = await setUp()
  const rebuilds =
    (...changes: (typeof cents)[]) =>
    async () => {
      for (const change of changes) await tables.rebuild(name, PRICES, change)
    }
  await interrupt(rebuilds(cents))
  await assert.rejects(deploy(rebuilds(taxed, cents)), REFUSED)
  await assert.rejects(deploy(rebuilds(taxed, rounded)), REFUSED)
  await deploy(rebuilds(bundled, taxed))
  assert.deepEqual([await values(), await values('tax')], [[500], [1]])
})

for (const shardBy of [undefined, 'id'] as const)
  test(`a finished backfill continues with newer rows until its source is dropped (shardBy: ${shardBy})`, async () => {
    const { name, table, deploy, interrupt, values } = await setUp(shardBy)
    const fill = ({ backfill }: MigrationStep) =>
      backfill(name, ({ price }) => ({ tax: price ?? -1 }), { where: { tax: null } })
    const run = (step: MigrationStep) => fill(step).then(() => tables.dropField(name, 'price'))
    await interrupt(fill)
    await table.insert([{ id: 99, price: 7 }])
    await interrupt(run)
    assert.deepEqual(await values('tax'), [5, 7])
    await tables.get(name).insert([{ id: 100 }])
    await deploy(run)
    assert.deepEqual(await table.get([100], { fields: ['tax'] }), [{ id: 100, tax: null }])
  })

test('a backfill does not convert the rows that its step has inserted after it', async () => {
  const { name, table, deploy, interrupt, values } = await setUp()
  const run = ({ backfill }: MigrationStep) =>
    backfill(name, cents).then(() => table.insert([{ id: 99, price: 700 }], { onConflict: 'ignore' }))
  await interrupt(run)
  await deploy(run)
  assert.deepEqual(await values(), [500, 700])
})

for (const writer of ['step', 'application'] as const)
  test(`concurrent transactions keep their owner, if the ${writer} inserts a row`, async () => {
    const [{ name, deploy, interrupt, values }, other] = [await setUp(), await setUp()]
    const gate = Promise.withResolvers<void>()
    const ready = Promise.withResolvers<void>()
    let waiting = 0
    // The other table's transaction ends first, so a group would be sent in its async context.
    const write = (owner: typeof writer) =>
      db.transaction(async (tx) => {
        const row = { id: 99, price: writer === 'step' ? 700 : 7 }
        await tx.table(owner === writer ? name : other.name).upsert([row])
        if (++waiting === 2) ready.resolve()
        await (owner === writer ? ready.promise.then(() => {}) : ready.promise)
      })
    const outside = gate.promise.then(() => write('application'))
    const run = async ({ backfill, once }: MigrationStep) => {
      await backfill(name, cents)
      gate.resolve()
      await once('seed', () => Promise.all([write('step'), outside]))
    }
    await interrupt(run)
    await deploy(run)
    assert.deepEqual(await values(), [500, 700])
  })

test('a backfill continues after a rebuild that did not switch', async () => {
  const { name, table, deploy, interrupt, values } = await setUp()
  const run =
    (change: typeof cents) =>
    ({ backfill }: MigrationStep) =>
      backfill(name, surcharge).then(() => tables.rebuild(name, PRICES, change))
  await interrupt(run(breaks))
  await table.insert([{ id: 99, price: 7 }])
  await deploy(run(cents))
  assert.deepEqual(await values(), [600, 800])
})

test('after a skipped write, a new dropField is refused, and the drop of a scratch table is not', async () => {
  const { name, table, deploy, interrupt, values } = await setUp()
  const run =
    (added?: () => Promise<void>) =>
    async ({ backfill }: MigrationStep) => {
      await table.updateMany({ where: { tax: null } }, { price: 6 })
      await (await tables.create('scratch', PRICES)).count()
      await tables.drop('scratch')
      await added?.()
      await backfill(name, cents)
    }
  await interrupt(run())
  await assert.rejects(deploy(run(() => tables.dropField(name, 'tax'))), /new dropField.* before backfill/)
  await deploy(run())
  assert.deepEqual(await values(), [600])
  assert(warnings.some((one) => one.includes(`skips its writes to '${name}'`)))
})

test('a step that reverts its calls after a failure makes them again', async () => {
  const { name, deploy, values } = await setUp()
  const [moved, scratch] = [`${name}_moved`, `${name}_scratch`]
  const run =
    (change: typeof cents): Migration['run'] =>
    async ({ backfill }) => {
      await tables.rename(name, moved)
      await db.snapshots.create(moved, 'before')
      await (await tables.create(scratch, PRICES)).insert([{ id: 1, price: 1 }])
      try {
        await backfill(moved, change)
        assert.equal(await tables.get(scratch).count(), 1)
        await db.snapshots.describe(moved, 'before')
      } finally {
        await tables.drop(scratch)
        await db.snapshots.drop(moved, 'before')
        await tables.rename(moved, name)
      }
    }
  await assert.rejects(deploy(run(breaks)), /interrupted/)
  await deploy(run(cents))
  assert.deepEqual(await values(), [500])
})

test('a repeated step repeats the writes that no later call has superseded', async () => {
  const { table, deploy, interrupt, values } = await setUp()
  const run = () =>
    table.updateMany({ where: { tax: null } }, { tax: 1 }).then(() => table.createIndex('tax'))
  await interrupt(run)
  await table.insert([{ id: 99, price: 7 }])
  await deploy(run)
  assert.deepEqual(await values('tax'), [1])
})

test('a step waits for the calls that it does not await, and fails with them', async () => {
  const all = [await setUp(), await setUp()]
  const steps = (change: typeof cents): Migration[] => [
    {
      name: 'unawaited',
      run({ backfill }) {
        for (const { name, table } of all) void table.count().then(() => void backfill(name, change))
      },
    },
    { name: 'drop', run: () => Promise.all(all.map(({ name }) => tables.dropField(name, 'price'))) },
  ]
  await assert.rejects(db.migrate(steps(() => assert.fail('interrupted'))), /interrupted/)
  await db.migrate(steps(({ price }) => ({ tax: price })))
  for (const { values } of all) assert.deepEqual(await values('tax'), [5])
})

test('a failed backfill fails its step, unless the step handles the error', async () => {
  const { name, deploy } = await setUp()
  await assert.rejects(
    deploy(({ backfill }) => [backfill(name, null as never), backfill(name, taxed)][1]),
    /takes a table and a function/,
  )
  assert.deepEqual(await deploy(({ backfill }) => assert.rejects(backfill('absent', taxed))), [name])
})

test('concurrent calls on many tables resume, and leave no entries behind', async () => {
  const all = await Promise.all(Array.from({ length: 20 }, () => setUp()))
  const { deploy, interrupt } = await setUp()
  const entries = () => tables.get('holdfast_migrations').count({ filter: 'id like "call %"' })
  const before = await entries()
  const run =
    (change: typeof cents) =>
    ({ backfill }: MigrationStep) =>
      Promise.all(
        all.map(async ({ name }, at) => {
          await backfill(name, at % 2 === 0 ? change : cents)
          await tables.rename(name, `${name}_new`)
        }),
      )
  await interrupt(run(breaks))
  await deploy(run(cents))
  for (const { name } of all)
    assert.deepEqual(await tables.get(`${name}_new`).countBy('price'), [{ value: 500, count: 40 }])
  assert.equal(await entries(), before)
})

test('redo runs a completed step again, and resumes an unfinished one', async () => {
  const { name, values } = await setUp()
  const steps = (change: typeof cents): Migration[] => [
    {
      name,
      run: ({ backfill }) => tables.rebuild(name, PRICES, surcharge).then(() => backfill(name, change)),
    },
  ]
  await db.migrate(steps(cents))
  await assert.rejects(db.migrate(steps(breaks), { redo: name }), /interrupted/)
  assert.deepEqual(
    [await db.migrate(steps(cents), { redo: name }), await db.migrate(steps(cents))],
    [[name], []],
  )
  assert.deepEqual(await values(), [60_100])
  await assert.rejects(db.migrate(steps(cents), { redo: 'other' }), /redo must be/)
})

test('a strict backfill that writes is told what it can do instead', async () => {
  const { name, deploy } = await setUp()
  await assert.rejects(
    deploy(({ backfill }) => backfill(name, () => db.keys.set('key', 1).then(taxed))),
    /return the new values/,
  )
  const own = new HoldfastError({ code: 'parameterInvalid', message: 'use txt files' })
  await assert.rejects(
    deploy(({ backfill }) => backfill(name, () => Promise.reject(own))),
    own,
  )
})

test('create in a later step restores a dropped constraint, unless the rows violate it', async () => {
  const options = { ...PRICES, unique: ['price'], indexes: ['tax'] } as const
  const table = await tables.create('restored', options)
  const create = (name: string) => db.migrate([{ name, run: () => tables.create(table.name, options) }])
  await db.migrate([
    { name: 'relax', run: () => table.dropIndex('price').then(() => table.dropIndex('tax')) },
  ])
  await table.insert([1, 2].map((id) => ({ id, price: 1 })))
  await create('violated')
  assert.deepEqual(await table.listIndexes(), ['tax'])
  assert(warnings.some((one) => one.includes(`constraint "price" of table 'restored' was dropped`)))
  await table.delete([2])
  await create('restore')
  await assert.rejects(table.insert([{ id: 2, price: 1 }]), { code: 'uniqueViolation' })
})

test('a sole open() takes the lock of its predecessor without waiting', async (t) => {
  const dataDir = mkdtempSync(join(tmpdir(), 'holdfast-lock-'))
  t.after(() => rmSync(dataDir, { recursive: true }))
  const first = await open({ dataDir })
  await assert.rejects(first.migrate([{ name: 'step', run: () => first.close() }]), { code: 'closed' })
  await using second = await open({ dataDir })
  const applied = await second.migrate([{ name: 'step', run() {} }], {
    onProgress: ({ state }) => assert.notEqual(state, 'waiting'),
  })
  assert.deepEqual(applied, ['step'])
})

test('a rebuild names each loss, and with allowLoss refuses those that are not listed', async () => {
  const before = {
    id: 'auto',
    schema: { tenant: 'string', mail: 'string', until: 'date?', role: 'string' },
    shardBy: 'tenant',
    unique: [['tenant', 'mail']],
    indexes: ['until', 'role'],
    expiryField: 'until',
    defaults: { role: 'guest' },
    dimension: 2,
    metric: 'L2',
    vectorIndex: { M: 8 },
    analyzer: 'english',
  } as const
  const next = {
    schema: { tenant: 'string', email: 'string', role: 'string', text: 'string' },
    dimension: 2,
  } as const
  const losses = [
    'field mail',
    'field until',
    'default role',
    'index until',
    'unique (tenant, mail)',
    'id',
    'shardBy',
    'expiryField',
    'analyzer',
    'metric',
    'vectorIndex',
  ]
  for (const name of ['warned', 'guarded']) {
    await (await tables.create(name, before)).insert([{ tenant: 't', mail: 'a', text: 'x', vector: [1, 2] }])
    await tables.rebuild(name, before, (row) => row, { allowLoss: [] })
  }
  await tables.rebuild('warned', next, (row) => ({ email: row['mail'] as string }))
  const rebuild = (allowLoss: string[]) =>
    tables.rebuild('guarded', next, (row) => ({ ...row, email: row['mail'] as string }), { allowLoss })
  for (const loss of losses)
    await assert.rejects(rebuild(losses.filter((one) => one !== loss)), ({ message }: Error) =>
      message.includes(`would lose ["${loss}"]`),
    )
  assert.equal(await (await rebuild(losses)).count({ where: { email: 'a' } }), 1)
  assert.deepEqual(
    warnings.filter((one) => /'(warned|guarded)' loses/.test(one)),
    [`the rebuild of 'warned' loses ${JSON.stringify(losses)}`],
  )
  await (await tables.create('dynamic', {})).insert([{ id: 1, price: 5, fax: 'f' }])
  await assert.rejects(tables.rebuild('dynamic', PRICES, cents, { allowLoss: [] }), /\["field fax"\]/)
})

test('a rebuild to generated IDs does not reissue a deleted ID', async () => {
  await using fresh = await open({ dataDir: ':memory:' })
  const table = await fresh.tables.create('rows', PRICES)
  await table.insert([1, 2, 3, 900].map((id) => ({ id, price: 5 })))
  await table.delete([3, 900])
  const [id = 0] = await (await fresh.tables.rebuild('rows', { ...PRICES, id: 'auto' })).insert([
    { price: 5 },
  ])
  assert(id > 900, String(id))
})

for (const [from, to] of [
  [undefined, 'id'],
  ['id', undefined],
  ['id', 'id'],
  [undefined, undefined],
] as const)
  test(`a report expires if a rebuild replaces its table (shardBy: ${from} to ${to})`, async () => {
    const { name } = await setUp(from)
    const report = db.transaction(
      async (tx) => {
        await tx.table(name).get([1])
        await tables.rebuild(name, { ...PRICES, ...(to && { shardBy: to }) })
        await tx.table(name).get([1])
      },
      { readOnly: true },
    )
    await assert.rejects(report, { code: 'transactionExpired', message: /^[^#]+$/ })
  })
