/** A repeated step must not drop the source of a backfill that has missed rows, and must finish if it has missed none. */
import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { type MigrationStep, open, type Row } from '../../../src/index.ts'
import { BACKFILL_SAMPLES, type BackfillSample, setUpBackfill, TARGETS } from '../backfill-samples.ts'

const db = await open({ dataDir: ':memory:', onLog: () => {} })
after(() => db.close())
let tables = 0

const setUp = (sample: BackfillSample, shardBy?: 'tenant') =>
  setUpBackfill(db, `t${++tables}`, sample, shardBy)
const BY_EQ = { target: TARGETS.text, where: { text: { eq: '' } } }
const OF_ALL_ROWS = { target: TARGETS.text, where: undefined }

test('the samples use every operator of where', async () => {
  const { table } = await setUp(BY_EQ)
  const refusal = await table.count({ where: { text: { unknown: 1 } as never } }).catch(String)
  const [, list = ''] = /the operators are (.*)/.exec(String(refusal)) ?? assert.fail(String(refusal))
  const used = JSON.stringify(BACKFILL_SAMPLES.map(({ where }) => where))
  for (const operator of [...list.split(/, | and /), 'and', 'or', 'not'])
    assert(used.includes(`"${operator}":`), operator)
})

for (const [at, sample] of BACKFILL_SAMPLES.entries())
  test(`no value is lost without a stop: ${sample.target.path} where ${JSON.stringify(sample.where)}`, async () => {
    // The deletes leave as many rows as before, or fewer. The last trial has missed nothing, so it must finish.
    for (const [point, inserts, deletes] of [
      ['after', 3, at % 2 === 0 ? 3 : 5],
      ['during', 3, at % 2 === 0 ? 5 : 3],
      [at % 2 === 0 ? 'after' : 'during', 0, 3],
    ] as const) {
      const { table, interrupt, write, finish } = await setUp(sample)
      await interrupt(db, point)
      await write(inserts, deletes)
      const outcome = await finish(db)
      if (inserts === 0) assert.equal(outcome, 'finished')
      if (outcome === 'stopped' && point === 'after') assert.equal(await finish(db), 'stopped')
      await db.tables.drop(table.name)
    }
  })

for (const sample of [BY_EQ, OF_ALL_ROWS])
  test(`a row of another tenant is not taken for a passed row with its ID: ${JSON.stringify(sample.where)}`, async () => {
    for (const hasMissed of [false, true]) {
      const { table, add, interrupt, write, finish } = await setUp(sample, 'tenant')
      // The tenants' buckets have positions of their own.
      await add(['z'], 'b')
      await interrupt(db, 'after')
      await write(0, 3)
      if (hasMissed) await add(['k10'], 'b')
      assert.equal(await finish(db), hasMissed ? 'stopped' : 'finished')
      await db.tables.drop(table.name)
    }
  })

test('a row that was deleted and inserted again is missed', async () => {
  const { add, interrupt, write, finish } = await setUp(BY_EQ)
  await interrupt(db, 'after')
  await write(0, 1)
  await add(['k00'])
  assert.equal(await finish(db), 'stopped')
})

for (const [what, later] of Object.entries({
  'written a row': (name: string, { transaction }: MigrationStep) =>
    transaction((tx) => tx.table(name).update(['k09'], { word: 'edited' })),
  'dropped another field': (name: string) => db.tables.dropField(name, 'flag'),
  'renamed the table': (name: string) => db.tables.rename(name, `${name}_new`),
}))
  test(`a step that has ${what} after its backfill stops only if it has missed rows`, async () => {
    for (const inserts of [0, 1]) {
      const { table, migrate, finish } = await setUp(BY_EQ)
      const interrupted = migrate(db, BY_EQ.target.fill, (step) =>
        later(table.name, step).then(() => assert.fail('interrupted')),
      )
      await assert.rejects(interrupted, /interrupted/)
      const current = db.tables.get(what === 'renamed the table' ? `${table.name}_new` : table.name)
      await current.delete(['k00'])
      if (inserts > 0) await current.insert([{ id: 'a', tenant: 'a', source: 7 }])
      assert.equal(await finish(db, current.name), inserts > 0 ? 'stopped' : 'finished')
    }
  })

test("a step finishes after the application's writes to passed rows, and new rows that lose nothing", async () => {
  const { table, interrupt, migrate } = await setUp(OF_ALL_ROWS)
  await interrupt(db, 'after')
  await table.update(['k00'], { text: 'edited' })
  await table.insert([
    { id: 'a', tenant: 'a', source: 7, text: 'v7' },
    { id: 'b', tenant: 'a', text: 'without a source' },
  ])
  await migrate(db, OF_ALL_ROWS.target.fill, () => db.tables.dropField(table.name, 'source'))
  assert.deepEqual(
    (await table.get(['b', 'k00'])).map(({ text }) => text),
    ['without a source', 'edited'],
  )
})

test('a step finishes if new rows have values of their own that its function would not return', async () => {
  const own = { id: 'a', tenant: 'a', source: 7, text: 'own' }
  let calls = 0
  type Trial = { fill?: (row: Row) => Row; later: (name: string, step: MigrationStep) => Promise<unknown> }
  const trials: Record<string, Trial> = {
    'the step has inserted the row': {
      later: (name, { transaction }) => transaction((tx) => tx.table(name).insert([{ ...own, id: 'b' }])),
    },
    'the step has dropped another source': {
      fill: ({ word, source }) => ({ text: `${String(word)} ${String(source)}` }),
      later: (name, { once }) => once('word', () => db.tables.dropField(name, 'word')),
    },
    'the function salts its result': {
      fill: ({ source }) => ({ text: `${String(source)} ${++calls}` }),
      later: async () => {},
    },
  }
  for (const [what, { fill = TARGETS.text.fill, later }] of Object.entries(trials))
    for (const text of ['own', '']) {
      const { table, migrate } = await setUp(OF_ALL_ROWS)
      const run = (end: () => unknown) => migrate(db, fill, (step) => later(table.name, step).then(end))
      await assert.rejects(
        run(() => assert.fail('interrupted')),
        /interrupted/,
      )
      await table.insert([{ ...own, text }])
      const repeated = run(() => db.tables.dropField(table.name, 'source'))
      if (text === '') await assert.rejects(repeated, /stops before it drops/, what)
      else await assert.doesNotReject(repeated, what)
    }
})

test('a backfill that replaces different values has missed a new row with any other value', async () => {
  const { table, interrupt, finish } = await setUp(OF_ALL_ROWS)
  await table.update(['k23'], { text: 'outdated' })
  await interrupt(db, 'after')
  await table.insert([{ id: 'a', tenant: 'a', source: 7, text: 'outdated too' }])
  assert.equal(await finish(db), 'stopped')
})

test('a step that has dropped a field of its where stops only if it has missed rows', async () => {
  for (const inserts of [0, 1]) {
    const { table, migrate, write } = await setUp({ target: TARGETS.text, where: { flag: false } })
    await table.insert([{ id: 'excluded', tenant: 'a', source: 7, flag: true }])
    const run = (end: () => unknown) =>
      migrate(db, TARGETS.text.fill, ({ once }) =>
        once('flag', () => db.tables.dropField(table.name, 'flag')).then(end),
      )
    await assert.rejects(
      run(() => assert.fail('interrupted')),
      /interrupted/,
    )
    await write(inserts, 1)
    const repeated = run(() => db.tables.dropField(table.name, 'source'))
    if (inserts > 0) await assert.rejects(repeated, /stops before it drops/)
    else await assert.doesNotReject(repeated)
  }
})

test('a step stops before it drops a field that its function reads only in a missed row', async () => {
  const { table, migrate } = await setUp(BY_EQ)
  const copy = (row: Row): Row => ({ text: String(row['source'] ?? row['optional']) })
  await assert.rejects(
    migrate(db, copy, () => assert.fail('interrupted')),
    /interrupted/,
  )
  await table.insert([{ id: 'a', tenant: 'a', optional: 'fallback' }])
  await assert.rejects(
    migrate(db, copy, () => db.tables.dropField(table.name, 'optional')),
    /stops before it drops/,
  )
})

test('a conversion whose rows still match is not taken for one that has missed them', async () => {
  const fill = ({ number, source }: Row): Row =>
    Number(number) < 10 ? { number: Number(number) + Number(source) } : {}
  const { interrupt, finish } = await setUp({
    target: { ...TARGETS.converted, fill },
    where: { number: { lt: 10 } },
  })
  await interrupt(db, 'after')
  assert.equal(await finish(db), 'finished')
})

test('an abort ends the search for missed rows', async () => {
  const { table, interrupt, write } = await setUp(BY_EQ)
  await interrupt(db, 'after')
  await write(5, 0)
  const controller = new AbortController()
  let calls = 0
  const aborting = (row: Row): Row => {
    calls += 1
    controller.abort()
    return BY_EQ.target.fill(row)
  }
  const ended = Promise.withResolvers<void>()
  const run = ({ backfill }: MigrationStep): Promise<void> =>
    backfill(table.name, aborting, { name: 'copy', where: BY_EQ.where }).finally(ended.resolve)
  await assert.rejects(db.migrate([{ name: table.name, run }], { signal: controller.signal }))
  await ended.promise
  assert.equal(calls, 1)
})

test('a completed step leaves no record of the rows that it has passed', async () => {
  const records = () =>
    db.tables.get('holdfast_migrations').count({ where: { id: { startsWith: 'passed ' } } })
  const { interrupt, finish } = await setUp(BY_EQ)
  await db.migrate([])
  const before = await records()
  await interrupt(db, 'after')
  assert((await records()) > before)
  await finish(db)
  assert.equal(await records(), before)
})
