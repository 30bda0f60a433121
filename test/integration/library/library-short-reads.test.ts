/** Which reads go straight to the views under `open()`, and how they share the application's thread. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { connect, type Database, open } from '../../../src/index.ts'
import { DirectChannel } from '../../../src/runtime/direct-channel.ts'

const NOTES = { schema: { team: 'integer', stars: 'integer?' }, indexes: ['team'] } as const
const ROWS = Array.from({ length: 30 }, (_, id) => ({ id, team: id % 3, stars: id % 4 === 0 ? null : id }))
/** A read gets its permit within a few calls. */
const ATTEMPTS_MAX = 2_000

async function setUp(t: TestContext) {
  const db = await open({ dataDir: ':memory:', listen: { redis: 0 } })
  const other = await connect(`holdfast://127.0.0.1:${db.endpoints.redis?.port}`)
  t.after(() => other.close().then(() => db.close()))
  const notes = await db.tables.create('notes', NOTES)
  await notes.insert(ROWS)
  const { mock } = t.mock.method(DirectChannel.prototype, 'takeResults')
  /** Repeats the read until the views answer it directly, and returns that result. */
  const readDirectly = async <Result>(read: () => Promise<Result>): Promise<Result> => {
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      mock.resetCalls()
      const result = await read()
      if (mock.calls.some((call) => call.result?.some((one) => one !== null))) return result
    }
    return assert.fail('the read did not go straight to the views')
  }
  return { db, other, notes, readDirectly }
}

test('filter strings, pages and aggregates go straight to the views, and return what the node returns', async (t) => {
  const { db, other, readDirectly } = await setUp(t)
  const notesOf = ({ tables }: Database) => tables.get('notes', NOTES)
  const reads: ((notes: ReturnType<typeof notesOf>) => Promise<unknown>)[] = [
    (notes) => notes.query({ filter: 'team == {team}', values: { team: 1 }, limit: 5 }),
    (notes) => notes.page({ where: { team: 1 }, orderBy: { stars: 'desc' }, limit: 5 }),
    (notes) => notes.aggregate({ where: { team: 1 }, sum: 'stars', max: 'stars' }),
    (notes) => notes.aggregate({ where: { team: 7 }, avg: 'stars' }),
    (notes) => notes.aggregate({ groupBy: 'team', avg: 'stars' }),
  ]
  for (const read of reads)
    assert.deepEqual(await readDirectly(() => read(notesOf(db))), await read(notesOf(other)))
  await assert.rejects(notesOf(db).aggregate({ sum: 'missing' } as never), { code: 'parameterInvalid' })
})

test('a direct aggregate in a transaction sees its writes', async (t) => {
  const { db, notes, readDirectly } = await setUp(t)
  await readDirectly(() => notes.aggregate({}))
  const rollBack = new Error('roll back')
  const countWithOneMore = async (): Promise<number> => {
    let count = 0
    const transaction = db.transaction(async (tx) => {
      await tx.table(notes).insert([{ id: ROWS.length, team: 0 }])
      count = (await tx.table(notes).aggregate({})).count
      throw rollBack
    })
    await assert.rejects(transaction, rollBack)
    return count
  }
  for (let round = 0; round < 20; round++) assert.equal(await countWithOneMore(), ROWS.length + 1)
})

test('the event loop turns beside a loop of reads, also if their caller works between them', async (t) => {
  const { notes, readDirectly } = await setUp(t)
  await readDirectly(() => notes.get([1]))
  // The views answer a cold read too slowly for a poll.
  for (let read = 0; read < 1_000; read++) await notes.get([1])
  let [readsInTurn, readsMax] = [0, 0]
  for (let read = 0; read < 50; read++) {
    await notes.get([1])
    if (readsInTurn++ === 0) setImmediate(() => (readsInTurn = 0))
    readsMax = Math.max(readsMax, readsInTurn)
    for (const untilMs = performance.now() + 2; performance.now() < untilMs;);
  }
  // One read ends the previous wait, and one is polled before the work has spent the turn's time.
  assert(readsMax <= 3, `${readsMax} reads ended in one turn`)
})
