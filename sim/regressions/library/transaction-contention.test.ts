/** Transactions delay only the writes that can affect them, and none starves (docs/guide/transactions.md). */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { inspect } from 'node:util'
import type { Database } from '../../../src/api/api.ts'
import { increment } from '../../../src/api/increment.ts'
import { and, eq, gt, gte, inArray, lt, lte, or, startsWith } from '../../../src/api/operators.ts'
import { type ConnectScenario, runConnected } from './connect-scenario.ts'

const node = { heartbeatMs: 200, electionTimeoutMs: 1_000 }
const range = (length: number): number[] => Array.from({ length }, (_, at) => at)

for (const [callbackMs, rowCount] of [
  [1_500, 1],
  [6_000, 1_100],
] as const)
  test(`a slow transaction on one tenant commits, and delays no other tenant (${callbackMs} ms)`, () =>
    runConnected({ seed: 'tenants', nodes: 1, node }, async ({ cluster: { scheduler }, connect, wait }) => {
      const db = await connect()
      const rows = await db.tables.create('rows', { id: 'auto', schema: { tenant: 'string' } })
      await rows.insert(range(rowCount).map(() => ({ tenant: 'a' })))
      const stop = new AbortController()
      const longestInsertMs = async (tenant: string): Promise<number> => {
        let longestMs = 0
        for (; !stop.signal.aborted; await wait(300)) {
          const startedMs = scheduler.nowMs
          await rows.insert([{ tenant }])
          longestMs = Math.max(longestMs, scheduler.nowMs - startedMs)
        }
        return longestMs
      }
      const writers = Promise.all([longestInsertMs('a'), longestInsertMs('b')])
      await db.transaction(async (tx) => {
        assert(tx.attempt <= 4, 'the transaction starves')
        await tx.table(rows).count({ where: { tenant: 'a' } })
        await wait(callbackMs)
        await tx.table(rows).insert([{ tenant: 'a' }])
      })
      stop.abort()
      const [ownMs, otherMs] = await writers
      assert(
        ownMs < callbackMs + 500 && otherMs < 100,
        `inserts waited ${ownMs} and ${otherMs} ms of simulated time`,
      )
    }))

for (const nodes of [1, 3])
  test(`no transaction starves on hot rows and hot keys (${nodes} nodes)`, () =>
    runConnected({ seed: 'mixed', nodes, node }, async ({ cluster: { random }, connect, wait }) => {
      const handles = await Promise.all(range(8).map(() => connect()))
      const [first] = handles as [Database]
      const rows = await first.tables.create('rows', { schema: { n: 'integer' } })
      await rows.insert([0, 1].map((id) => ({ id, n: 0 })))
      const run = async (db: Database): Promise<void> => {
        for (let round = 0; round < 10; round++) {
          const [id, key] = [random.below(2), `key${random.below(2)}`]
          const committed = db.transaction(
            async (tx) => {
              await tx.table(rows).get([id])
              await tx.keys.increment(key)
              await wait(1_000)
              await tx.table(rows).update([id], { n: increment(1) })
            },
            { deadlineMs: 20_000 },
          )
          assert.equal(await committed.catch(String), undefined)
        }
      }
      await Promise.all(handles.map(run))
      assert.equal(
        (await rows.get([0, 1])).reduce((sum, { n }) => sum + n, 0),
        80,
      )
      assert.equal(Number(await first.keys.get('key0')) + Number(await first.keys.get('key1')), 80)
    }))

const HOT = 0
type Key = (id: number) => never

/** Creates 1,000 accounts, and returns a transfer from the hot one, which counts its attempts. */
async function createBank(db: Database, read: 'get' | 'getOne' | 'list' = 'get', isSharded = false) {
  const schema = { bank: 'string', cents: 'integer' } as const
  const accounts = await db.tables.create('accounts', {
    schema,
    ...(isSharded && { shardBy: 'bank' as const }),
  })
  await accounts.insert(range(1_000).map((id) => ({ id, bank: 'a', cents: 0 })))
  const key = ((id) => (isSharded ? { bank: 'a', id } : id)) as Key
  const counts = { attempts: 0, commits: 0 }
  const transfer = async (handle: Database, to: number, pause?: () => Promise<unknown>): Promise<void> => {
    await handle.transaction(async (tx) => {
      counts.attempts += 1
      const table = tx.table(accounts)
      const [payer] =
        read === 'getOne'
          ? [await table.getOne({ id: HOT } as never)]
          : await table.get(read === 'list' ? [key(HOT), key(to)] : [key(HOT)])
      await pause?.()
      await table.update([key(HOT)], { cents: (payer?.cents ?? Number.NaN) - 1 })
      await table.update([key(to)], { cents: increment(1) })
    })
    counts.commits += 1
  }
  const balance = async (): Promise<unknown> => (await accounts.get([key(HOT)]))[0]?.cents
  return { accounts, counts, transfer, balance }
}

function inLoops(
  callers: number,
  rounds: number,
  run: (caller: number) => Promise<unknown>,
): Promise<unknown> {
  const loop = async (caller: number): Promise<void> => {
    for (let round = 0; round < rounds; round++) await run(caller)
  }
  return Promise.all(range(callers).map(loop))
}

for (const [read, isSharded] of [
  ['get', false],
  ['list', false],
  ['getOne', false],
  ['get', true],
] as const)
  test(`transfers from a hot row need one attempt each (${read}${isSharded ? ', sharded' : ''})`, () =>
    runConnected({ seed: 'hot', nodes: 1, node }, async ({ cluster: { random }, connect }) => {
      const db = await connect()
      const { counts, transfer, balance } = await createBank(db, read, isSharded)
      await inLoops(64, 8, () => transfer(db, 1 + random.below(999)))
      assert.equal(await balance(), -512)
      // The callers start together, so each loses its first attempt before the handle knows of the conflict.
      assert(counts.attempts <= 512 + 64 + 8, `512 commits took ${counts.attempts} attempts`)
    }))

test('runs that write nothing cost the other writers of a hot row no attempts', () =>
  runConnected({ seed: 'declines', nodes: 1, node }, async ({ connect }) => {
    const db = await connect()
    const rows = await db.tables.create('rows', { schema: { n: 'integer' } })
    await rows.insert([{ id: HOT, n: 0 }])
    let [started, attempts] = [0, 0]
    await inLoops(16, 20, () => {
      const declines = ++started % 20 === 0
      return db.transaction(async (tx) => {
        attempts += 1
        const { n } = await tx.table(rows).getOne({ id: HOT })
        if (!declines) await tx.table(rows).update([HOT], { n: n + 1 })
      })
    })
    assert(attempts < 1.25 * started, `${started} transactions took ${attempts} attempts`)
  }))

/** Runs `script` while 16 callers transfer from the hot account. */
function besideTransfers(
  script: (
    db: Database,
    bank: Awaited<ReturnType<typeof createBank>>,
    scenario: ConnectScenario,
  ) => Promise<void>,
): Promise<void> {
  return runConnected({ seed: 'beside', nodes: 1, node }, async (scenario) => {
    const db = await scenario.connect()
    const bank = await createBank(db)
    const stop = new AbortController()
    const loop = async (caller: number): Promise<void> => {
      while (!stop.signal.aborted) await bank.transfer(db, 1 + caller, () => scenario.wait(50))
    }
    const load = Promise.all(range(16).map(loop))
    await scenario.wait(2_000)
    await script(db, bank, scenario)
    stop.abort()
    await load
    assert.equal(await bank.balance(), -bank.counts.commits)
  })
}

test('a first attempt that hangs in its turn blocks a hot row only for its lease', () =>
  besideTransfers(async (db, { counts, transfer }, { wait }) => {
    const [hanging, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    const stuck = transfer(db, 100, () => (hanging.resolve(), resumed.promise))
    await hanging.promise
    const { commits } = counts
    await wait(400)
    assert.equal(counts.commits, commits, 'the callback has the turn')
    await wait(600)
    assert(counts.commits > commits, 'the others continue')
    resumed.resolve()
    await stuck
  }))

test('other code reads a hot row without a turn', () =>
  besideTransfers(async (db, { accounts, counts }) => {
    const { commits } = counts
    await db.transaction((tx) => tx.table(accounts).get([HOT as never]))
    assert(counts.commits <= commits + 1, `the reader waited for ${counts.commits - commits} writers`)
  }))

for (const isSignalled of [false, true])
  test(`a reader with the code of a hot row's writers ${isSignalled ? 'and a signal never waits' : 'waits once, and briefly'}`, () =>
    runConnected({ seed: 'wrapper', nodes: 1, node }, async ({ cluster: { scheduler }, connect, wait }) => {
      const db = await connect()
      const rows = await db.tables.create('rows', { schema: { n: 'integer', name: 'string' } })
      await rows.insert([{ id: HOT, n: 0, name: 'hot' }])
      const wrapped = (
        body: (own: Pick<typeof rows, 'get' | 'update'>) => Promise<unknown>,
      ): Promise<unknown> => db.transaction((tx) => body(tx.table(rows)))
      const load = inLoops(50, 2, () =>
        wrapped(async (own) => {
          const [row] = await own.get([HOT])
          await wait(100)
          await own.update([HOT], { n: (row?.n ?? Number.NaN) + 1 })
        }),
      )
      const signal = isSignalled ? new AbortController().signal : undefined
      const waitsMs = []
      for (let read = 0; read < 3; read++) {
        await wait(500)
        const startedMs = scheduler.nowMs
        await wrapped((own) => own.get([HOT], { fields: ['name'], signal }))
        waitsMs.push(Math.floor((scheduler.nowMs - startedMs) / 100) * 100)
      }
      assert.deepEqual(waitsMs, [isSignalled ? 0 : 1_000, 0, 0])
      await load
      assert.equal((await rows.getOne({ id: HOT })).n, 100)
    }))

test('a signal and a deadline end the wait for a hot row', () =>
  runConnected({ seed: 'impatient', nodes: 1, node }, async ({ cluster: { scheduler }, connect, wait }) => {
    const db = await connect()
    const rows = await db.tables.create('rows', { schema: { n: 'integer' } })
    await rows.insert([{ id: HOT, n: 0 }])
    const add = (options?: { deadlineMs?: number; signal?: AbortSignal }): Promise<unknown> =>
      db.transaction(async (tx) => {
        const { n } = await tx.table(rows).getOne({ id: HOT })
        await wait(100)
        await tx.table(rows).update([HOT], { n: n + 1 })
      }, options)
    const load = inLoops(16, 3, () => add())
    await wait(1_000)
    const [controller, startedMs] = [new AbortController(), scheduler.nowMs]
    void wait(200).then(() => controller.abort(new Error('abandoned')))
    await Promise.all([
      assert.rejects(add({ signal: controller.signal }), /abandoned/),
      assert.rejects(add({ deadlineMs: 200 }), { code: 'transactionConflict' }),
    ])
    assert(scheduler.nowMs - startedMs < 400, 'both end long before their turns')
    await load
    assert.equal((await rows.getOne({ id: HOT })).n, 48)
  }))

/** A filter, a row that it cannot match, and one that it matches. `extra` is in a collection without a schema. */
const FILTERS: readonly (readonly [where: object, unrelated: object, matching: object])[] = [
  [{ at: new Date(5) }, { at: new Date(6) }, { at: new Date(5) }],
  [
    { name: 'a', at: and(gte(new Date(5)), lt(new Date(9))) },
    { name: 'a', at: new Date(9) },
    { name: 'a', at: new Date(8) },
  ],
  [{ name: eq('Käse', { ignoreCase: true }) }, { name: 'Käse2' }, { name: '\u212aÄſE' }],
  [{ name: startsWith('жу', { ignoreCase: true }) }, { name: 'ЖАК' }, { name: 'ЖУК' }],
  [{ name: startsWith('é') }, { name: 'e' }, { name: 'é😀' }],
  [{ name: lte('b') }, { name: 'c' }, { name: '' }],
  [{ plan: 'free' }, { plan: 'paid' }, {}],
  [{ price: inArray([0, 1.5]) }, { price: 1 }, { price: -0 }],
  [{ extra: 'a"é' }, { extra: 7 }, { extra: 'a"é' }],
  [{ extra: inArray(['a', 'b']) }, { extra: 'c' }, { extra: 'b' }],
  [or({ extra: true }, { extra: gt(2) }), { extra: false }, { extra: 2.5 }],
]

test('the hold on a filter delays a row only if the row can match it', () =>
  runConnected({ seed: 'predicates', nodes: 1, node }, async ({ connect, wait }) => {
    const db = await connect()
    await db.tables.create('rows', {
      schema: { at: 'date?', name: 'string?', price: 'number?', plan: 'string' },
      defaults: { plan: 'free' },
    })
    await db.tables.create('loose', {})
    const other = await connect()
    for (const [where, unrelated, matching] of FILTERS) {
      const rows = other.tables.get('extra' in matching ? 'loose' : 'rows')
      const writes: Promise<unknown>[] = []
      const isDelayed = (row: object): Promise<boolean> => {
        const written = db.outside(() => rows.upsert([{ id: 10 + writes.length, ...row }]))
        writes.push(written)
        return Promise.race([written.then(() => false), wait(100).then(() => true)])
      }
      const outcome = await db.transaction(async (tx) => {
        const found = await tx.table(rows).count({ where: where as never })
        await tx.table(rows).upsert([{ id: 1 }])
        // Three conflicts make the queue hold the filter.
        if (tx.attempt < 4)
          return void (await db.outside(() => rows.upsert([{ id: 1 + tx.attempt, ...matching }])))
        return [tx.attempt, found, await isDelayed(unrelated), await isDelayed(matching)]
      })
      assert.deepEqual(outcome, [4, 3, false, true], inspect(where, { depth: null }))
      await Promise.all(writes)
      await rows.delete([1, 2, 3, 4, 10, 11])
    }
  }))
