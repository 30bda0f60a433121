/** The rules of a migration step. Each refusal stands beside a correct program that it must accept. */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, beforeEach, describe, test } from 'node:test'
import {
  and,
  gt,
  increment,
  isNull,
  type Migration,
  type MigrationStep,
  open,
  type Row,
} from '../../../src/index.ts'
import { dropJournal } from '../api/migrate-alone.ts'

type Call = (step: MigrationStep) => Promise<unknown>

const PRICES = { schema: { tenant: 'string', price: 'integer?', tax: 'integer?', note: 'string?' } } as const
const db = await open({ dataDir: ':memory:', onLog: () => {} })
const { tables } = db
after(() => db.close())
// Each test has a list of steps of its own.
beforeEach(() => dropJournal(db))
let tableCount = 0

const cents = (row: Row): Row => ({ price: Number(row['price']) * 100 })
const breaksAt30 = (change: typeof cents) => (row: Row) =>
  row['id'] === 30 ? assert.fail('interrupted') : change(row)
const breaks = breaksAt30(cents)
const surcharge = (row: Row): Row => ({ price: Number(row['price']) + 1 })
const taxed = (row: Row): Row => ({ tax: row['price'] })
const UNTAXED = { where: { tax: isNull() } }

/** A table with the IDs 10 to 49 and the price 5, and a step of the same name that makes the given calls. */
async function setUp(shardBy?: 'tenant' | 'id') {
  const name = `t${++tableCount}`
  await tables.create(name, { ...PRICES, ...(shardBy && { shardBy }) })
  const table = tables.get(name)
  const add = (...ids: number[]) => table.insert(ids.map((id) => ({ id, tenant: `t${id % 2}`, price: 5 })))
  await add(...Array.from({ length: 40 }, (_, at) => 10 + at))
  const deploy = (...calls: Call[]) => {
    const run: Call = async (step) => {
      for (const call of calls) await call(step)
    }
    return db.migrate([{ name, run }])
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
      (change: (row: Row) => unknown, settings?: object): Call =>
      ({ backfill }) =>
        backfill(name, change as never, settings),
    raise:
      (label?: string): Call =>
      ({ transaction }) =>
        transaction((tx) => tx.table(name).updateMany({ where: { id: gt(0) } }, { price: increment(1) }), {
          name: label,
        }),
    rebuild:
      (change: typeof cents, key?: string): Call =>
      () =>
        tables.rebuild(name, PRICES, change, { key }),
    drop:
      (field: string): Call =>
      () =>
        tables.dropField(name, field),
    counts: async (field = 'price') =>
      Object.fromEntries((await table.countBy(field)).map(({ value, count }) => [value, count])) as Row,
  }
}

describe('plain writes', () => {
  const WRITES: Record<string, (name: string) => Promise<unknown>> = {
    insert: (name) => tables.get(name).insert([{ id: 1, tenant: 't', price: 1 }]),
    upsert: (name) => tables.get(name).upsert([{ id: 10, tenant: 't', price: 1 }]),
    update: (name) => tables.get(name).update([10], { price: increment(1) }),
    updateMany: (name) => tables.get(name).updateMany({ where: { price: 5 } }, { price: 1 }),
    delete: (name) => tables.get(name).delete([10]),
    deleteMany: (name) => tables.get(name).deleteMany({ where: { price: 5 } }),
    'a key': (name) => db.keys.set(name, 1),
    'a batch of keys': (name) => db.keys.transaction([['incr', name]]),
    'a blocking command': (name) => db.keys.command('BLPOP', name, 1),
    'a job': (name) => db.queues.get(name).add(1),
    'db.atomic()': (name) => db.atomic().deleteRows(name, [10]).commit(),
    'db.transaction() of rows': (name) => db.transaction((tx) => tx.table(name).delete([10])),
    'db.transaction() of keys': (name) => db.transaction((tx) => tx.keys.increment(name)),
  }
  for (const [what, write] of Object.entries(WRITES))
    test(`${what} is refused before it is sent, wherever the step makes it`, async () => {
      const { name, deploy, pass, rebuild, drop, counts } = await setUp()
      const places: Call[] = [
        () => write(name),
        ({ once }) => once('write', () => write(name)),
        // A step that ignores the refusal must neither go on to the drop nor be recorded.
        ({ once }) => once('ignored', () => write(name).catch(() => {})),
        pass(() => write(name).then(() => null)),
        rebuild(((row: Row) => write(name).then(() => row)) as never),
      ]
      for (const place of places)
        await assert.rejects(deploy(place, drop('price')), {
          message: /outside its transaction\(\)/,
          hint: /transaction\(/,
        })
      await assert.rejects(
        deploy(() => write(name).catch(() => {})),
        /outside its transaction/,
      )
      assert.deepEqual([await counts(), await db.keys.has(name)], [{ 5: 40 }, false])
    })

  test('a step may read, also in a backfill, and once() skips a finished effect', async () => {
    const { name, table, deploy, interrupt, pass, counts } = await setUp()
    await db.keys.set(`${name}:rate`, 2)
    let effects = 0
    const calls: Call[] = [
      () => db.transaction((tx) => tx.table(name).count()),
      () => db.transaction((tx) => tx.table(name).count(), { readOnly: true }),
      () => db.publish('news', 'migrating'),
      ({ once }) => once('mail', () => effects++),
      pass(async () => ({ tax: Number(await db.keys.get(`${name}:rate`)) * (await table.count()) })),
    ]
    await interrupt(...calls)
    await deploy(...calls)
    assert.deepEqual([effects, await counts('tax')], [1, { 80: 40 }])
  })
})

describe('names', () => {
  for (const kind of ['backfill', 'transaction', 'rebuild'] as const) {
    const setUpKind = async () => {
      const scene = await setUp()
      const { pass, raise, rebuild } = scene
      const change = (name?: string): Call =>
        ({
          backfill: pass(surcharge, { name }),
          transaction: raise(name),
          rebuild: rebuild(surcharge, name),
        })[kind]
      return { ...scene, change }
    }

    test(`a second unnamed change is refused, and runs once it has a name: ${kind}`, async () => {
      const { deploy, rebuild, change, counts } = await setUpKind()
      const inOnce: Call = (step) => step.once('block', () => change()(step))
      for (const second of [change(), inOnce])
        await assert.rejects(deploy(rebuild(cents), second), {
          message: /second change without a name/,
          hint: /(name|key): 'NAME'/,
        })
      await deploy(rebuild(cents), change('second'))
      assert.deepEqual(await counts(), { 501: 40 })
    })

    test(`a name cannot be used twice, and survives a move into once(): ${kind}`, async () => {
      const { deploy, change, counts } = await setUpKind()
      await assert.rejects(deploy(change('a'), change('a')), /'a'.* twice/)
      await deploy((step) => step.once('block', () => change('a')(step)))
      assert.deepEqual(await counts(), { 6: 40 })
    })

    test(`an applied unnamed change is not repeated when it gets a name: ${kind}`, async () => {
      const { deploy, interrupt, change, raise, counts } = await setUpKind()
      await interrupt(change())
      await assert.rejects(deploy(change('new')), {
        message: /before it has reached an unnamed/,
        hint: /'unnamed 1'/,
      })
      await assert.rejects(deploy(raise('other'), change()), /before it has reached an unnamed/)
      assert.deepEqual(await counts(), { 6: 40 })
      await interrupt(change('unnamed 1'), raise('next'))
      await deploy(change('unnamed 1'), raise('next'))
      assert.deepEqual(await counts(), { 7: 40 })
    })

    test(`an applied change is not repeated when it loses its name or changes its kind: ${kind}`, async () => {
      const { deploy, interrupt, change, pass, raise, counts } = await setUpKind()
      await interrupt(change('a'))
      for (const edited of [change(), kind === 'backfill' ? raise('a') : pass(surcharge, { name: 'a' })])
        await assert.rejects(deploy(edited), {
          message: /before it has reached the \w+ 'a'/,
          hint: /: 'a' }/,
        })
      assert.deepEqual(await counts(), { 6: 40 })
    })
  }

  test('named changes may be edited, reordered and removed', async () => {
    const { deploy, interrupt, pass, raise, rebuild, counts } = await setUp()
    await interrupt(raise('raise'), rebuild(cents, 'cents'), pass(surcharge, { name: 'plus' }))
    await deploy(pass(taxed, { name: 'new' }), pass(cents, { name: 'plus' }), rebuild(surcharge, 'cents'))
    assert.deepEqual([await counts(), await counts('tax')], [{ 601: 40 }, { 601: 40 }])
  })

  test('an edited unnamed function continues, and a change that has failed may be replaced', async () => {
    const { deploy, interrupt, pass, rebuild, counts } = await setUp()
    await interrupt(({ transaction }) => transaction(() => assert.fail('interrupted')))
    await interrupt(rebuild(breaks))
    await interrupt(pass(() => assert.fail('interrupted'), { name: 'failed' }))
    await interrupt(pass(breaks))
    await deploy(pass((row) => ({ price: Math.round(100 * Number(row['price'])) })))
    assert.deepEqual(await counts(), { 500: 40 })
  })

  test('concurrent changes resume, although the named one had not begun', async () => {
    const [first, second] = [await setUp(), await setUp()]
    const both =
      (change: typeof cents): Call =>
      (step) =>
        Promise.all([first.pass(change, { name: 'first' })(step), second.pass(cents)(step)])
    await first.interrupt(both(() => assert.fail('interrupted')))
    await first.deploy(both(cents))
    assert.deepEqual([await first.counts(), await second.counts()], [{ 500: 40 }, { 500: 40 }])
  })

  test('a transaction that was committed but not marked as done is skipped', async () => {
    const { deploy, interrupt, raise, counts } = await setUp()
    await interrupt(raise())
    // A process that dies directly after the commit leaves this entry.
    const journal = tables.get<{ id: string; value: string }>('holdfast_migrations')
    const { id, value } = (await journal.first({ filter: 'id like "call %"' })) ?? assert.fail()
    assert.match(value, /"isDone":true/)
    await journal.update([id], { value: value.replace('"isDone":true', '"isDone":false') })
    await deploy(raise())
    assert.deepEqual(await counts(), { 6: 40 })
  })

  test('two steps cannot share the key of a rebuild', async () => {
    const { rebuild, counts } = await setUp()
    const steps = (key: string) => [
      { name: 'a', run: rebuild(cents, 'same') },
      { name: 'b', run: rebuild(surcharge, key) },
    ]
    await assert.rejects(db.migrate(steps('same')), /which another step has used/)
    assert.deepEqual([await db.migrate(steps('other')), await counts()], [['b'], { 501: 40 }])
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
      assert.deepEqual([await counts(), (await db.queues.get(name).stats()).waiting], [{ 5: 20, 6: 20 }, 1])
      await db.migrate([{ name, run: raise() }], { redo: name })
      assert.deepEqual(await counts(), { 5: 20, 7: 20 })
    })
})

describe('schema calls', () => {
  test('they need no names, and "drop, create" does not empty the new table again', async () => {
    const { name, add, deploy, interrupt, drop, table } = await setUp()
    const calls = [() => tables.drop(name), () => tables.create(name, PRICES), drop('note'), drop('tax')]
    await interrupt(...calls)
    await add(1)
    await deploy(...calls)
    assert.deepEqual(await table.query({ limit: 9 }), [{ id: 1, tenant: 't1', price: 5 }])
  })

  test('a step is not recorded without a call that its earlier run has undone', async () => {
    const { name, deploy, interrupt } = await setUp()
    const rename = () => tables.rename(name, `${name}_old`)
    await interrupt(rename, () => tables.rename(`${name}_old`, name))
    await assert.rejects(deploy(rename), /skipped rename.* and then undid/)
    await db.migrate([
      { name, run() {} },
      { name: 'again', run: rename },
    ])
    assert.equal(await tables.get(`${name}_old`).count(), 40)
  })

  test('create in a later step restores a dropped constraint, unless the rows violate it', async () => {
    const options = {
      schema: { price: 'integer', tax: 'integer?' },
      unique: ['price'],
      indexes: ['tax'],
    } as const
    const table = await tables.create('restored', options)
    const steps: Migration[] = [
      { name: 'relax', run: () => table.dropIndex('price').then(() => table.dropIndex('tax')) },
    ]
    const create = (name: string) => steps.push({ name, run: () => tables.create(table.name, options) })
    await db.migrate(steps)
    await table.insert([1, 2].map((id) => ({ id, price: 1 })))
    create('violated')
    await db.migrate(steps)
    assert.deepEqual(await table.listIndexes(), ['tax'])
    await table.delete([2])
    create('restore')
    await db.migrate(steps)
    await assert.rejects(table.insert([{ id: 2, price: 1 }]), { code: 'uniqueViolation' })
  })
})

describe('resumed backfills', () => {
  for (const shardBy of [undefined, 'tenant', 'id'] as const)
    test(`one takes the rows behind its position if where fixes a field that it changes (shardBy: ${shardBy})`, async () => {
      const { add, deploy, interrupt, pass, counts } = await setUp(shardBy)
      const change = (row: Row): Row => ({ ...cents(row), tax: 1 })
      await interrupt(pass(breaksAt30(change), UNTAXED))
      await add(1, 2, 99)
      await interrupt(pass(change, UNTAXED))
      await add(3, 4, 100)
      await deploy(pass(change, UNTAXED))
      assert.deepEqual(await counts(), { 500: 46 })
    })

  const marked = (row: Row): Row => ({ ...cents(row), tax: 1 })
  const EDITS: Record<
    string,
    readonly [before: typeof cents, where: object | undefined, after: typeof cents]
  > = {
    'its results stay selected': [cents, UNTAXED, cents],
    'only its second result would leave the selection': [
      (row) => ({ ...cents(row), tax: row['price'] === 5 ? null : 1 }),
      UNTAXED,
      (row) => ({ ...cents(row), tax: row['price'] === 5 ? null : 1 }),
    ],
    'its author adds a where': [cents, undefined, marked],
    'its author adds the value that ends the selection': [cents, UNTAXED, marked],
    'its author changes the where': [
      (row) => ({ ...cents(row), note: 'x' }),
      { where: { note: isNull() } },
      marked,
    ],
  }
  for (const [what, [before, where, edited]] of Object.entries(EDITS))
    test(`one converts no row twice if ${what}`, async () => {
      const { deploy, interrupt, pass, counts } = await setUp()
      await interrupt(pass(breaksAt30(before), where))
      await interrupt(pass(edited, UNTAXED))
      await deploy(pass(edited, UNTAXED))
      assert.deepEqual(await counts(), { 500: 40 })
    })

  test('one leaves the rows that a later change of the step has selected again', async () => {
    for (const kind of ['backfill', 'transaction', 'rebuild'] as const) {
      await dropJournal(db)
      const { name, deploy, interrupt, pass, rebuild, counts } = await setUp()
      const clear: Call = {
        backfill: pass(() => ({ tax: null }), { name: 'clear' }),
        transaction: ({ transaction }: MigrationStep) =>
          transaction((tx) => tx.table(name).updateMany({ where: { tax: 1 } }, { tax: null }), {
            name: 'clear',
          }),
        rebuild: rebuild(() => ({ tax: null }), 'clear'),
      }[kind]
      await interrupt(pass(marked, UNTAXED), clear)
      await deploy(pass(marked, UNTAXED), clear)
      assert.deepEqual(await counts(), { 500: 40 }, kind)
    }
  })

  test('two fills and a write to a key all take the new rows before the drop', async () => {
    const { name, add, deploy, interrupt, pass, drop, counts } = await setUp()
    const calls: Call[] = [
      pass(taxed, UNTAXED),
      pass(({ price }) => ({ note: String(price) }), { name: 'note', where: and({ note: isNull() }) }),
      ({ transaction }) => transaction((tx) => tx.keys.increment(name), { name: 'version' }),
    ]
    await interrupt(...calls)
    await add(1, 99)
    await deploy(...calls, drop('price'))
    assert.deepEqual(
      [await counts('tax'), await counts('note'), await db.keys.get(name)],
      [{ 5: 42 }, { 5: 42 }, '1'],
    )
  })

  test('a backfill of fields of every type resumes', async () => {
    const values = { json: { a: 1 }, bytes: new Uint8Array(2), list: ['a'], at: new Date(1), vector: [1, 0] }
    const schema = {
      json: 'json?',
      bytes: 'bytes?',
      list: 'string[]?',
      at: 'date?',
      mark: 'integer?',
    } as const
    for (const [field, value] of Object.entries(values)) {
      await dropJournal(db)
      const { deploy, interrupt, name } = await setUp()
      await tables.create(`${name}_all`, { schema, dimension: 2, optionalVector: true })
      const table = tables.get(`${name}_all`)
      const call: Call = ({ backfill }) =>
        backfill(table, () => ({ [field]: value, mark: 1 }), { where: { mark: isNull() } })
      await table.insert([{ id: 2 }])
      await interrupt(call)
      await table.insert([{ id: 1 }])
      await deploy(call)
      assert.notEqual((await table.get([1]))[0]?.[field], null, field)
    }
  })

  test('a backfill does not mistake an oversized value for an oversized batch', async () => {
    const table = await db.tables.create('tagged', { schema: { tags: 'string[]?' } })
    await table.insert([0, 1, 2, 3].map((id) => ({ id })))
    const run: Call = ({ backfill }) =>
      backfill(table, ({ id }) => ({ tags: Array.from({ length: id === 3 ? 5_000 : 1 }, () => 'tag') }))
    await assert.rejects(db.migrate([{ name: 'tagged', run }]), /the limit is 4096/)
    assert.equal(await table.count({ filter: 'tags is null' }), 4)
  })
})

describe('a drop after a backfill', () => {
  for (const call of ['drop', 'dropField', 'rebuild'] as const)
    test(`${call} waits until where selects no row, in the first run too`, async () => {
      const { name, add, deploy, pass, drop, rebuild, counts } = await setUp()
      const other = await setUp()
      const last = {
        drop: () => tables.drop(other.name),
        dropField: drop('price'),
        rebuild: rebuild(cents, 'last'),
      }[call]
      const [passed, added] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
      const pause: Call = () => (passed.resolve(), added.promise)
      const refused = assert.rejects(
        deploy(pass(taxed, UNTAXED), pause, last),
        /stops before .* still selects 1 row/,
      )
      await passed.promise
      await add(1).finally(added.resolve)
      await refused
      assert.deepEqual([await counts(), await other.counts()], [{ 5: 41 }, { 5: 40 }])
      assert.deepEqual([await deploy(pass(taxed, UNTAXED), last), await counts('tax')], [[name], { 5: 41 }])
    })

  test('it is refused without where, and runs in a step of its own', async () => {
    const { name, deploy, pass, drop, counts } = await setUp()
    await assert.rejects(deploy(pass(taxed), drop('price')), {
      message: /has no where/,
      hint: /newField: isNull\(\)/,
    })
    await db.migrate([
      { name, run: pass(taxed) },
      { name: 'drop', run: drop('price') },
    ])
    assert.deepEqual(await counts('tax'), { 5: 40 })
  })

  test('it is refused if a finished once() has skipped the backfill', async () => {
    const { add, deploy, interrupt, pass, drop, counts } = await setUp()
    const inOnce: Call = (step) => step.once('copy', () => pass(taxed, UNTAXED)(step))
    await interrupt(inOnce)
    await add(1)
    await assert.rejects(deploy(inOnce, drop('price')), /was left out of this run/)
    await deploy(pass(taxed, UNTAXED), drop('price'))
    assert.deepEqual(await counts('tax'), { 5: 41 })
  })

  test('after an interruption between two drops, the second is checked too', async () => {
    const { add, deploy, interrupt, pass, drop, counts } = await setUp()
    const calls = [pass(taxed, UNTAXED), drop('note')]
    await interrupt(...calls)
    await add(1)
    await assert.rejects(deploy(...calls, drop('price')), /still selects 1 row/)
    await deploy(...calls, pass(taxed, { ...UNTAXED, name: 'rest' }), drop('price'))
    assert.deepEqual(await counts('tax'), { 5: 41 })
  })

  test('it follows a renamed table, and a where that names a dropped field', async () => {
    const { name, deploy, interrupt, pass } = await setUp()
    const calls = [
      pass(taxed, { where: { tax: isNull(), note: isNull() } }),
      () => tables.rename(name, `${name}_new`),
      () => tables.dropField(`${name}_new`, 'note'),
    ]
    await interrupt(...calls)
    await deploy(...calls, () => tables.dropField(`${name}_new`, 'price'))
    assert.deepEqual(await tables.get(`${name}_new`).get([10]), [{ id: 10, tenant: 't0', tax: 5 }])
  })
})

describe('the list of steps', () => {
  for (const state of ['completed', 'unfinished'] as const)
    test(`a renamed step does not run again: ${state}`, async () => {
      const { name, deploy, interrupt, pass, counts } = await setUp()
      await (state === 'completed' ? deploy : interrupt)(pass(cents))
      await assert.rejects(db.migrate([{ name: 'corrected', run: pass(cents) }]), {
        message: new RegExp(`lacks the ${state} step '${name}'`),
        hint: /restore its name/,
      })
      await db.migrate([
        { name, run() {} },
        { name: 'next', run: pass(surcharge) },
      ])
      assert.deepEqual(await counts(), { 501: 40 })
    })

  test('the previous deployment starts beside steps that it does not know', async () => {
    const { pass } = await setUp()
    const steps = [
      { name: 'a', run() {} },
      { name: 'b', run() {} },
      { name: 'c', run: pass(breaks) },
    ]
    await assert.rejects(db.migrate(steps), /interrupted/)
    assert.deepEqual(await db.migrate(steps.slice(0, 1)), [])
  })

  test('redo runs a completed step again, and resumes an unfinished one', async () => {
    const { name, pass, rebuild, counts } = await setUp()
    const steps = (change: typeof cents): Migration[] => [
      { name, run: (step) => rebuild(surcharge)(step).then(() => pass(change, { name: 'cents' })(step)) },
    ]
    await db.migrate(steps(cents))
    await assert.rejects(db.migrate(steps(breaks), { redo: name }), /interrupted/)
    assert.deepEqual(
      [await db.migrate(steps(cents), { redo: name }), await db.migrate(steps(cents))],
      [[name], []],
    )
    assert.deepEqual(await counts(), { 60100: 40 })
    await assert.rejects(db.migrate(steps(cents), { redo: 'other' }), /redo must be/)
  })
})

test('a step waits for the calls that it does not await, and fails with them', async () => {
  const all = [await setUp(), await setUp()]
  const steps = (change: typeof cents): Migration[] => [
    {
      name: 'unawaited',
      run({ backfill }) {
        for (const { name, table } of all)
          void table.count().then(() => void backfill(name, change, { name }))
      },
    },
    { name: 'drop', run: () => Promise.all(all.map(({ name }) => tables.dropField(name, 'price'))) },
  ]
  await assert.rejects(db.migrate(steps(() => assert.fail('interrupted'))), /interrupted/)
  await db.migrate(steps(({ price }) => ({ tax: price })))
  for (const { counts } of all) assert.deepEqual(await counts('tax'), { 5: 40 })
})

test('a failed backfill fails its step, unless the step handles the error', async () => {
  const { name, deploy } = await setUp()
  await assert.rejects(
    deploy(
      async ({ backfill }) => [backfill(name, null as never), backfill(name, taxed, { name: 'tax' })][1],
    ),
    /takes a table and a function/,
  )
  assert.deepEqual(
    await deploy(({ backfill }) => assert.rejects(backfill('absent', taxed, { name: 'absent' }))),
    [name],
  )
})

test('concurrent calls on many tables resume, and leave no entries behind', async () => {
  const all = await Promise.all(Array.from({ length: 20 }, () => setUp()))
  const { deploy, interrupt } = await setUp()
  const entries = () => tables.get('holdfast_migrations').count({ filter: 'id like "call %"' })
  const run =
    (change: typeof cents) =>
    ({ backfill }: MigrationStep) =>
      Promise.all(
        all.map(async ({ name }, at) => {
          await backfill(name, at % 2 === 0 ? change : cents, { name })
          await tables.rename(name, `${name}_new`)
        }),
      )
  await interrupt(run(breaks))
  await deploy(run(cents))
  for (const { name } of all)
    assert.deepEqual(await tables.get(`${name}_new`).countBy('price'), [{ value: 500, count: 40 }])
  assert.equal(await entries(), 0)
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
