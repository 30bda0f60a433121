/** Transaction callbacks that hang, omit an `await` or write outside `tx` (docs/guide/transactions.md). */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Transaction } from '../../../src/api/api.ts'
import { increment } from '../../../src/api/increment.ts'
import { type ConnectScenario, runConnected } from './connect-scenario.ts'

const NEVER = new Promise<never>(() => {})
const add = (tx: Transaction, id: number, by: number) => tx.table('rows').update([id], { n: increment(by) })
const duplicate = (tx: Transaction) => tx.table('rows').insert([{ id: 1, n: 0 }], { onConflict: 'error' })

async function setUp({ connect, wait }: ConnectScenario) {
  const warnings: string[] = []
  const db = await connect(undefined, { onLog: ({ message }) => void warnings.push(message) })
  const rows = await db.tables.create('rows', { schema: { n: 'integer' } })
  await rows.insert([1, 2].map((id) => ({ id, n: 0 })))
  const other = (await connect()).tables.get('rows')
  const edit = () => db.outside(() => other.update([1], { n: increment(1) }))
  return { db, rows, wait, warnings, edit, values: async () => (await rows.get([1, 2])).map(({ n }) => n) }
}

function scenario(name: string, script: (parts: Awaited<ReturnType<typeof setUp>>) => Promise<void>): void {
  const node = { heartbeatMs: 200, electionTimeoutMs: 1_000 }
  test(name, () => runConnected({ seed: name, nodes: 1, node }, async (parts) => script(await setUp(parts))))
}

scenario(
  'a stuck callback loses its turn and its reservation, and its signal ends it',
  async ({ db, edit, values }) => {
    for (const stuckAttempt of [2, 4]) {
      const [stop, hung] = [new AbortController(), Promise.withResolvers<Transaction>()]
      const hang = async (tx: Transaction) => {
        await tx.table('rows').get([1])
        await add(tx, 1, 100)
        if (tx.attempt < stuckAttempt) return edit()
        hung.resolve(tx)
        return NEVER
      }
      const stuck = db.transaction(hang, { signal: stop.signal })
      const abandoned = await hung.promise
      await db.transaction((tx) => Promise.all([add(tx, 1, 10), add(tx, 2, 10)]), { deadlineMs: 3_000 })
      stop.abort()
      await assert.rejects(stuck, { name: 'AbortError' })
      await assert.rejects(add(abandoned, 1, 100), { code: 'closed' })
    }
    assert.deepEqual(await values(), [24, 20])
  },
)

scenario('transactions that only read an edited row do not take turns', async ({ db, edit, wait }) => {
  const run = (id: number) => async (tx: Transaction) => {
    const rows = tx.table('rows')
    await (id % 2 === 0 ? rows.get([1]) : rows.query({ where: { id: 1 } }))
    await wait(1_000)
    await rows.insert([{ id, n: 0 }])
    return tx.attempt
  }
  const all = Array.from({ length: 40 }, (_, at) => db.transaction(run(10 + at), { deadlineMs: 2_000 }))
  await wait(500).then(edit)
  assert.deepEqual(new Set(await Promise.all(all)), new Set([2]))
})

scenario('an unawaited function commits whole', async ({ db, wait, values, warnings }) => {
  const pay = async (tx: Transaction, pauseMs = 0) => {
    await add(tx, 1, -1)
    if (pauseMs > 0) await wait(pauseMs)
    await tx.keys.set('paid', 1)
    await add(tx, 2, 1)
  }
  await db.transaction((tx) => void pay(tx))
  await db.transaction(async (tx) => void pay(tx, 300))
  await db.transaction(async (tx) => {
    await tx.table('rows').get([1, 2])
    for (const pauseMs of [0, 50]) void pay(tx, pauseMs)
  })
  assert.deepEqual(await values(), [-4, 4])
  assert.equal(warnings.filter((one) => one.includes('await each')).length, 1)
})

scenario(
  'a failed call aborts the transaction unless the callback handles it',
  async ({ db, wait, values }) => {
    const afterDebit = (rest: (tx: Transaction) => unknown) =>
      db.transaction((tx) => add(tx, 1, -1).then(() => rest(tx)))
    const mistakes: ((tx: Transaction) => unknown)[] = [
      (tx) => void duplicate(tx),
      (tx) => {
        void duplicate(tx)
        return wait(500)
      },
      (tx) => void Promise.allSettled([add(tx, 2, 1).then(() => duplicate(tx))]),
      (tx) => void tx.keys.set('key', null as never),
    ]
    for (const mistake of mistakes)
      await assert.rejects(afterDebit(mistake), { code: /uniqueViolation|parameterInvalid/ })
    assert.deepEqual(await values(), [0, 0])
    await afterDebit((tx) => void duplicate(tx).catch(String))
    await afterDebit((tx) => Promise.all([duplicate(tx), duplicate(tx)]).catch(String))
    assert.deepEqual(await values(), [-2, 0])
  },
)

scenario(
  'a handle refuses writes outside tx, but only inside the callback',
  async ({ db, rows, wait, values }) => {
    const writes = [
      () => rows.update([1], { n: increment(1) }),
      () => rows.upsert([{ id: 1, n: 1 }]),
      () => rows.delete([1]),
      () => db.keys.set('key', 1),
      () => db.keys.command('BLPOP', 'list', 1),
      () => db.keys.transaction([['incr', 'key']]),
      () => db.atomic().set('key', 1).commit(),
      () => db.queues.get('jobs').add(1),
      () => db.transaction((tx) => add(tx, 1, 1)),
    ]
    for (const write of writes)
      await assert.rejects(db.transaction<unknown>(write), /not part of the transaction/)
    await assert.rejects(
      db.transaction((tx) => void add(tx, 1, 1).then(() => NEVER)),
      /await each/,
    )
    const slow = db.transaction(() => wait(1_000))
    assert.deepEqual([await values(), await db.keys.get('key')], [[0, 0], null])
    const { later } = await db.transaction(async () => {
      return { later: wait(100).then(() => db.keys.increment('key')) }
    })
    assert.deepEqual(await Promise.all([db.keys.increment('key'), later, slow]), [1, 2, undefined])
  },
)

scenario('a command hides only its own keys from later reads', async ({ db }) => {
  await db.transaction(async (tx) => {
    await tx.keys.set('user:1', 'Ada')
    tx.command('sadd', 'users', 'user:1')
    tx.command('mset', 'a', 'user:1', 'b', 'c')
    assert.deepEqual([await tx.keys.get('user:1'), await tx.keys.has('c')], ['Ada', false])
    for (const key of ['users', 'b']) await assert.rejects(tx.keys.has(key), /read the key first/)
    await tx.keys.set('b', 'known')
    assert.equal(await tx.keys.get('b'), 'known')
  })
})

scenario('key calls copy their arguments', async ({ db }) => {
  const [object, bytes] = [{ n: 0 }, new Uint8Array(1)]
  const write = ({ keys }: Transaction, n: number) => {
    object.n = n
    bytes[0] = 48 + n
    return [keys.setJson(`json${n}`, object), keys.setFields(`hash${n}`, object), keys.set(bytes, bytes)]
  }
  await db.transaction((tx) => Promise.all([...write(tx, 1), ...write(tx, 2)]))
  assert.deepEqual(
    [await db.keys.getJson('json1'), await db.keys.getFields('hash1'), await db.keys.get('1')],
    [{ n: 1 }, { n: '1' }, '1'],
  )
})

scenario(
  'a commit waits for a function whose first call is staged, also behind async wrappers',
  async ({ db, wait, values }) => {
    // The handle stages an update only after it has previewed one.
    await db.transaction((tx) => add(tx, 1, 0))
    const pay = async (tx: Transaction) => {
      await add(tx, 1, -1)
      await wait(100)
      await add(tx, 2, 1)
    }
    let callback = async (tx: Transaction): Promise<void> => void pay(tx)
    for (let wrappers = 0; wrappers <= 3; wrappers++) {
      await db.transaction(callback)
      assert.deepEqual(await values(), [-1 - wrappers, 1 + wrappers])
      const inner = callback
      callback = async (tx) => inner(tx)
    }
  },
)
