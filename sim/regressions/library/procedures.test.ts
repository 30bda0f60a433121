/** Procedures on simulated nodes (docs/internals/design/tables/procedures.md). Faulty code needs a real node: see procedure-faults.test.ts. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { Database } from '../../../src/api/api.ts'
import { ServiceClient } from '../../../src/api/operations/service-client.ts'
import { FEATURE_VERSIONS } from '../../../src/base/feature-versions.ts'
import { CommitQueue } from '../../../src/server/tables/queue/commit-queue.ts'
import * as shop from '../../../test/support/shop-procedures.ts'
import { type ConnectScenario, runConnected } from './connect-scenario.ts'
import { intercept } from './intercept.ts'
import { beforeProposal } from './proposals.ts'

type Scenario = ConnectScenario & {
  readonly db: Database<typeof shop>
  readonly balances: () => Promise<unknown[]>
  /** Loses the reply to the next frame, after `action` has run. */
  readonly loseReply: (action?: () => Promise<unknown>) => void
}

const codeOf = (error: { code: string }): string => error.code
const outcomes = (calls: readonly Promise<unknown>[]): Promise<unknown[]> =>
  Promise.all(calls.map((call) => call.catch(codeOf)))

/** The accounts 1 and 2 have 10 cents each. */
function scenario(
  title: string,
  script: (scenario: Scenario, t: TestContext) => Promise<void>,
  nodes = 1,
): void {
  test(title, (t) =>
    runConnected({ seed: title, nodes, procedures: shop }, async (connected) => {
      const db = await connected.connect()
      const accounts = await db.tables.create('accounts', shop.ACCOUNTS)
      await db.tables.create('entries', shop.ENTRIES)
      await accounts.insert([1, 2].map((id) => ({ id, cents: 10 })))
      const balances = async (): Promise<unknown[]> => (await accounts.get([1, 2])).map(({ cents }) => cents)
      const loseReply: Scenario['loseReply'] = (action) =>
        intercept(t, [ServiceClient.prototype, 'callProcedures'], async (proceed) => {
          const result = await proceed()
          await action?.()
          connected.loseNextReply()
          return result
        })
      await script({ ...connected, db, balances, loseReply }, t)
    }),
  )
}

scenario(
  'concurrent calls share a frame, and one that throws writes nothing',
  async ({ db, balances }, t) => {
    await db.procedures.call('transfer', { from: 1, to: 2, cents: 0 })
    const frames = t.mock.method(CommitQueue.prototype, 'add').mock
    const calls = [4, 7, 6, 1].map((cents) => db.procedures.call('transfer', { from: 1, to: 2, cents }))
    assert.deepEqual(await outcomes(calls), [6, 'short', 0, 'short'])
    assert.equal(frames.callCount(), 1)
    await assert.rejects(calls[1] as Promise<unknown>, { name: 'Refusal', message: 'the account is short' })
    assert.deepEqual(await balances(), [0, 20])
    const { entries } = await db.procedures.call('statement', 2)
    assert.deepEqual(
      entries.map(({ cents }) => cents),
      [0, 4, 6],
    )
  },
)

scenario('constraints are checked for each call, against the earlier calls of its frame', async ({ db }) => {
  const { procedures } = db
  const calls = [
    procedures.call('setEmail', [1, 'a']),
    procedures.call('setEmail', [2, 'a']),
    procedures.call('setEmail', [1, 'b']),
    procedures.call('setEmail', [2, 'a']),
    procedures.call('addEntries', [{ id: 5, accountId: 3, cents: 1 }]),
    procedures.call('addEntries', [{ id: 6, accountId: 2, cents: 1 }]),
    procedures.call('closeAccount', 2),
    procedures.call('addEntries', [{ id: 7, accountId: 2, cents: 1 }]),
  ]
  const violation = 'foreignKeyViolation'
  assert.deepEqual(await outcomes(calls), [
    undefined,
    'uniqueViolation',
    undefined,
    undefined,
    violation,
    [6],
    1,
    violation,
  ])
  await assert.rejects(calls[1] as Promise<unknown>, { name: 'HoldfastError', fields: ['email'] })
  assert.equal(await db.tables.get('entries').count(), 0)
})

scenario('a violation shows the value that the call has written, not the stored spelling', async ({ db }) => {
  const unique = [{ fields: ['name'], ignoreCase: true }] as const
  const things = await db.tables.create('things', { schema: { name: 'string' }, unique })
  await things.insert([{ id: 1, name: 'ADA' }])
  const write = (id: number, name: string) => db.procedures.call('script', [['upsert', [{ id, name }]]])
  await Promise.all([write(2, 'bob'), assert.rejects(write(3, 'ada'), { message: /name = "ada"/ })])
})

scenario('generated keys avoid the keys that calls and other writers choose', async ({ db }) => {
  const entry = { accountId: 1, cents: 1 }
  const [first] = (await db.procedures.call('addEntries', [entry])) as [number]
  const chosen = [1, 2, 3].map((step) => ({ ...entry, id: first + step }))
  const ids = await Promise.all([
    db.procedures.call('addEntries', chosen),
    db.procedures.call(
      'addEntries',
      Array.from({ length: 300 }, () => entry),
    ),
  ])
  const [next] = (await db.tables.get('entries').insert([entry])) as [number]
  await db.procedures.call('addEntries', [{ ...entry, id: next + 1 }])
  await db.tables.get('entries').insert([entry])
  assert.equal(new Set(ids.flat()).size, 303)
  assert.equal(await db.tables.get('entries').count(), 307)
})

scenario('statements have the results and errors that they have in a transaction', async ({ db }) => {
  const schema = { name: 'string', at: 'date?', big: 'bigint?', data: 'json?' } as const
  const things = await db.tables.create('things', { schema, unique: ['name'] })
  const steps: shop.Step[] = [
    [
      'insert',
      [1, 2, 3].map((id) => ({ id, name: `n${id}`, at: new Date(id), big: 2n ** 60n, data: { id } })),
    ],
    ['insert', [{ id: 1, name: 'x' }], { onConflict: 'error' }],
    ['insert', [{ id: 9, name: 5 }]],
    ['upsert', [{ id: 4, name: 'n4' }], { returning: true }],
    ['updateMany', { where: { id: { gt: 2 } } }, { big: 1n }, { returning: ['big'] }],
    ['get', [3, 1, 8]],
    ['getOne', { id: 8 }],
    ['query', { filter: 'name ==' }],
    ['query', { where: { big: 1n }, orderBy: { name: 'desc' }, limit: 5 }],
    ['aggregate', { count: true, max: ['at'] }],
    ['deleteMany', { where: { name: 'n2' } }],
    ['count'],
  ]
  const inTransaction = await db.transaction((tx) => shop.runSteps(tx.table('things'), steps))
  const rows = await things.query({ limit: 9 })
  await things.delete([1, 3, 4])
  assert.deepEqual(await db.procedures.call('script', steps), inTransaction)
  assert.deepEqual(await things.query({ limit: 9 }), rows)
})

scenario('a procedure cannot change a row through the arrays that it writes or reads', async ({ db }) => {
  const things = await db.tables.create('things', {
    dimension: 2,
    schema: { raw: 'bytes', list: 'integer[]', data: 'json' },
  })
  const row = (id: number) => ({
    id,
    raw: Uint8Array.of(1),
    list: [1],
    vector: Float32Array.of(1, 1),
    data: [1],
  })
  await things.insert([row(1)])
  const [stored] = await things.get([1])
  const returned = await db.procedures.call('scribble', row(2))
  assert.deepEqual(await things.get([1, 2]), [stored, { ...stored, id: 2 }])
  assert.deepEqual(returned, await db.tables.get('things').query({ limit: 9 }))
})

scenario('a retry gets the stored result or error, up to 1 MiB', async ({ db, balances, loseReply }) => {
  const value = { at: new Date(5), big: 2n ** 70n, raw: Uint8Array.of(1), vector: Float32Array.of(0.5) }
  loseReply()
  const calls = [
    db.procedures.call('transfer', { from: 1, to: 2, cents: 11 }),
    db.procedures.call('echo', value),
  ]
  assert.deepEqual(await outcomes(calls), ['short', value])
  loseReply()
  await assert.rejects(db.procedures.call('echo', 'x'.repeat(2 ** 20)), {
    code: 'outcomeUnknown',
    message: /was applied/,
  })
  assert.equal(await db.procedures.call('echo', 'x'.repeat(2 ** 21)), 'x'.repeat(2 ** 21))
  assert.deepEqual(await balances(), [13, 10])
})

for (const name of ['accounts', 'entries'])
  scenario(
    `a call applies once if its reply is lost and ${name} is renamed`,
    async ({ db, connect, loseReply }) => {
      const { tables } = await connect()
      await db.procedures.call('transfer', { from: 1, to: 2, cents: 1 })
      loseReply(() => tables.rename(name, 'renamed'))
      assert.equal(await db.procedures.call('transfer', { from: 1, to: 2, cents: 1 }), 8)
    },
  )

scenario('a call runs again if another queue has written its rows', async ({ db, connect, balances }, t) => {
  const other = (await connect()).tables.get('accounts')
  beforeProposal(t, () => other.update([1], { cents: 0 }))
  await assert.rejects(
    db.procedures
      .call('setEmail', [1, 'a'])
      .then(() => db.procedures.call('transfer', { from: 1, to: 2, cents: 1 })),
    { code: 'short' },
  )
  assert.deepEqual(await balances(), [0, 10])
})

scenario('jobs are added and completed with the rows', async ({ db, balances, loseReply, wait }) => {
  loseReply()
  const calls = [1, -1, 7, 2].map((cents) => db.procedures.call('sendMail', cents))
  assert.deepEqual(await outcomes(calls.map((call) => call.then(() => 'sent'))), [
    'sent',
    undefined,
    'parameterInvalid',
    'sent',
  ])
  const mail = db.queues.get<{ cents: number }>('mail')
  const again: unknown[] = []
  const worker = mail.work(async (job) => {
    await db.procedures.call('deliver', job)
    again.push(await db.procedures.call('deliver', job).catch(codeOf))
  })
  await wait(2_000)
  await worker.stop()
  assert.deepEqual(again, ['leaseLost', 'leaseLost'])
  assert.deepEqual(await balances(), [13, 13])
})

scenario('a failed job command fails only its own call', async ({ db, balances }) => {
  await db.keys.set('mail', 'text')
  assert.deepEqual(await outcomes([db.procedures.call('sendMail', 5), db.procedures.call('echo', 1)]), [
    'WRONGTYPE',
    1,
  ])
  assert.deepEqual(await balances(), [11, 10])
})

scenario('an argument with too many values fails only its own call', async ({ db }) => {
  const calls = [Array.from({ length: 2 ** 19 }, () => []), 1].map((value) =>
    db.procedures.call('echo', value),
  )
  assert.deepEqual(await outcomes(calls), ['parameterInvalid', 1])
})

scenario('a signal drops a call that has not been sent', async ({ db, balances }) => {
  const controller = new AbortController()
  const calls = [db.procedures.call('echo', 1, { signal: controller.signal }), db.procedures.call('echo', 2)]
  controller.abort({ code: 'abandoned' })
  assert.deepEqual(await outcomes(calls), ['abandoned', 2])
  assert.deepEqual(await balances(), [11, 10])
})

scenario(
  'a signal drops a call that waits for a connection, and no other',
  async ({ db, cluster, balances, wait }) => {
    cluster.nodes[0]?.crash('reset', false)
    await wait(100)
    const controller = new AbortController()
    const [dropped, kept] = [
      db.procedures.call('echo', 1, { signal: controller.signal }),
      db.procedures.call('echo', 2),
    ]
    await wait(100)
    controller.abort({ code: 'abandoned' })
    cluster.nodes[0]?.start()
    assert.deepEqual(await outcomes([dropped, kept]), ['abandoned', 2])
    assert.deepEqual(await balances(), [11, 10])
  },
)

scenario(
  'a retry applies no call again if the table of another call has been replaced',
  async ({ db, balances, loseReply }) => {
    const createThings = (): Promise<unknown> => db.tables.create('things', { schema: { n: 'integer' } })
    await createThings()
    loseReply(() => db.tables.drop('things').then(createThings))
    assert.deepEqual(await Promise.all([db.procedures.call('script', []), db.procedures.call('echo', 1)]), [
      [],
      1,
    ])
    assert.deepEqual(await balances(), [11, 10])
  },
)

scenario('calls that generate no keys soon use up few', async ({ db }) => {
  const add = (length: number): Promise<number[]> =>
    db.procedures.call(
      'addEntries',
      Array.from({ length }, () => ({ accountId: 1, cents: 1 })),
    ) as Promise<number[]>
  await add(200)
  for (let call = 0; call < 50; call++) await add(0)
  const [[first = 0], [second = 0]] = [await add(1), await add(1)]
  assert.equal(second - first, 1)
})

scenario('a call is refused until the cluster has version 13', async ({ db, balances }, t) => {
  t.mock.property(FEATURE_VERSIONS, 'procedures', 99 as 13)
  await assert.rejects(db.procedures.call('echo', 1), { code: 'clusterVersionTooLow' })
  assert.deepEqual(await balances(), [10, 10])
})

scenario('a call on sharded tables covers one tenant', async ({ db, loseReply }) => {
  await db.tables.create('notes', shop.NOTES)
  const add = (tenant: string, named = tenant) => db.procedures.call('addNote', tenant, { tenant: named })
  await add('a')
  loseReply()
  assert.deepEqual(await outcomes([add('a'), add('b'), add('a'), add('a', 'b')]), [2, 1, 3, 'crossShard'])
  assert.equal((await db.queues.get('mail').stats()).waiting, 4)
  await assert.rejects((db as Database).procedures.call('addNote', 'a'), {
    message: /needs the option tenant/,
  })
  await assert.rejects(db.procedures.call('echo', 1, { tenant: 'a' }), { message: /takes no tenant/ })
})

scenario('an unknown procedure or a released table fails only its own calls', async ({ db }) => {
  const { procedures } = db as Database
  assert.deepEqual(
    await outcomes([procedures.call('absent'), procedures.call('script', []), procedures.call('echo', 1)]),
    ['procedureNotFound', 'collectionNotFound', 1],
  )
  const things = await db.tables.create('things', { schema: { n: 'integer' } })
  await things.release()
  await assert.rejects(procedures.call('script', [['count']]), {
    code: 'collectionNotLoaded',
    message: /things/,
  })
  await things.load()
  assert.deepEqual(await procedures.call('script', [['count']]), [0])
})

scenario(
  'calls through every node apply once while each node is killed in turn',
  async ({ cluster, connect, db, balances, wait }) => {
    await db.tables.get('accounts').update([1], { cents: 100_000 })
    const hosts = cluster.nodes.map(({ host }) => host)
    let isRunning = true
    const callers = hosts.map(async (_, at) => {
      const own = await connect([...hosts.slice(at), ...hosts.slice(0, at)].join())
      const seen: unknown[] = []
      while (isRunning)
        seen.push(await own.procedures.call('transfer', { from: 1, to: 2, cents: 1 }), await wait(150))
      return seen.filter((balance) => balance !== undefined)
    })
    for (const node of cluster.nodes) {
      await wait(1_000)
      node.crash('reset', true)
      await wait(2_000)
      node.start()
    }
    isRunning = false
    const seen = (await Promise.all(callers)).flat()
    assert.equal(new Set(seen).size, seen.length)
    assert.deepEqual(await balances(), [100_000 - seen.length, 10 + seen.length])
  },
  3,
)

scenario(
  'the module of the leader decides',
  async ({ cluster, connect, wait }) => {
    const [first, ...others] = cluster.nodes
    for (const node of others) {
      node.crash('reset', true)
      node.procedures = node === others[0] ? false : { setEmail: shop.setEmail }
      node.start()
      await wait(3_000)
    }
    const db = await connect(first?.host)
    const results = new Set()
    for (let turn = 0; turn < 12 && results.size < 2; turn++) {
      results.add(await db.procedures.call('echo', 'ran').catch(codeOf))
      const node = cluster.nodes[turn % 3]
      node?.crash('reset', true)
      await wait(2_000)
      node?.start()
      await wait(2_000)
    }
    assert.deepEqual(results, new Set(['ran', 'procedureNotFound']))
  },
  3,
)
