/**
 * The gateway authorizes and routes an encoded member by its header, which the client writes. A false header must give the result
 * that the same statements get without one (docs/internals/design/tables/commit-queue.md#planning).
 */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { Database } from '../../../src/api/api.ts'
import { createExecutor } from '../../../src/api/operations/executor.ts'
import { READ_PLANNER } from '../../../src/api/operations/reads/plan-read.ts'
import { accessOf } from '../../../src/api/write-arguments.ts'
import { increment } from '../../../src/connect.ts'
import { bucketOf } from '../../../src/state/tables/columns/sharding.ts'
import { encodeIfPlain } from '../../../src/state/tables/values/value-codec.ts'
import { runConnected } from '../library/connect-scenario.ts'
import { COUNTERS, inOneRound } from './queue-scenario.ts'

type Scenario = {
  readonly db: Database
  /** Sends a frame of one member as a user with `GRANTS`. Resolves with its result, or with the name or kind of its error. */
  readonly send: (...member: unknown[]) => Promise<unknown>
  readonly sendFrame: (members: readonly unknown[]) => Promise<unknown>
  readonly values: (table: string) => Promise<unknown[]>
}

const GRANTS = { own: ['Query', 'Upsert'], inbox: ['Insert', 'Delete'], sharded: ['Insert'] }
const UPDATE = accessOf('UpdateRows')
const INSERT = accessOf('Insert')

const update = (table: string): unknown[] => ['Update', table, [1], [], { changes: { n: 7 } }]
const insert = (table: string, row: object): unknown[] => [
  'Insert',
  table,
  [row],
  [],
  { onConflict: 'error' },
]

/** The tables `own`, `inbox` and `secret` each have row 1, with `n` = 0. */
function scenario(title: string, script: (scenario: Scenario, t: TestContext) => Promise<void>): void {
  test(title, (t) =>
    runConnected({ seed: title, nodes: 1 }, async ({ cluster, connect }) => {
      const db = await connect()
      for (const name of ['own', 'inbox', 'secret'])
        await (await db.tables.create(name, COUNTERS)).insert([{ id: 1, n: 0 }])
      await db.tables.create('sharded', { schema: { tenant: 'string', n: 'integer' }, shardBy: 'tenant' })
      await db.tables.get('sharded').count()

      const node = cluster.nodes[0]?.running ?? assert.fail()
      const origin = { protocol: 'redis', address: '' } as const
      const grants = Object.entries(GRANTS).flatMap(([objectName, privileges]) =>
        privileges.map((privilege) => ({
          objectType: 'Collection',
          database: 'default',
          objectName,
          grantor: 'root',
          privilege,
        })),
      )
      await node.access.change({ principal: node.access.system, origin, action: 'grant' }, () => [
        { kind: 'putRole', name: 'app', grants },
        { kind: 'putUser', name: 'app', isEnabled: true, passwords: [{ kind: 'nopass' }], roles: ['app'] },
      ])
      const login = await node.access.authenticate('app', '', origin)
      assert(login.kind === 'accepted')
      const { principal } = login
      const execute = createExecutor({
        node,
        toStoreUrl: String,
        principal,
        origin,
        keys: node.openKeySession(),
      })
      const sendFrame: Scenario['sendFrame'] = (members) =>
        execute('rowCommits', [members], { database: '', requestId: null, signal: undefined })
      const send: Scenario['send'] = (...member) =>
        sendFrame([member]).then(
          (reply) => (reply as { answers: unknown[][] }).answers[0]?.[1],
          (error: Error & { kind?: string; code?: unknown }) =>
            error.kind ??
            (typeof error.code === 'string' && /^[a-z]/.test(error.code) ? error.code : error.name),
        )
      const values: Scenario['values'] = async (table) =>
        (await db.tables.get(table).query({ limit: 10 })).map(({ n }) => n)
      await script({ db, send, sendFrame, values }, t)
    }),
  )
}

scenario(
  'the views plan the single writes, commits and transactions of a handle',
  async ({ db, values }, t) => {
    const plans = t.mock.method(READ_PLANNER, 'planMember').mock
    const [own, sharded] = [db.tables.get('own'), db.tables.get('sharded')]
    assert.deepEqual(await own.update([1], { n: increment(1) }, { returning: ['n'] }), [{ id: 1, n: 1 }])
    await db
      .atomic()
      .updateRows(own, [1], { n: increment(1) })
      .deleteRows('inbox', [1])
      .commit()
    await db.transaction(async (tx) =>
      tx.table(own).update([1], { n: 1 + (await tx.table(own).count()) * 2 }),
    )
    await db.transaction((tx) => tx.table(sharded).insert([{ id: 1, tenant: 'a', n: 4 }]))
    assert.equal(await own.updateMany({ where: { n: 9 } }, { n: 0 }), 0)
    assert.deepEqual(
      plans.calls.map(({ result }) => result?.statements.length),
      [1, 2, 2, 1, 1],
    )
    assert.deepEqual([await values('own'), await values('inbox'), await values('sharded')], [[3], [], [4]])
  },
)

scenario('the gateway checks the privileges of a header', async ({ send, values }) => {
  assert.equal(await send('change', encodeIfPlain(update('secret')), ['secret', UPDATE]), 'PermissionDenied')
  const revealing = encodeIfPlain(['Delete', 'inbox', [1], [], { returning: true }])
  assert.equal(await send('change', revealing, ['inbox', accessOf('Delete', true)]), 'PermissionDenied')
  assert.deepEqual([await values('secret'), await values('inbox')], [[0], [0]])
  assert.equal(await send('change', encodeIfPlain(update('own')), ['own', UPDATE]), 1)
})

scenario('a single write of no rows needs the privilege of its method', async ({ send }) => {
  assert.deepEqual(await send('change', ['Insert', 'inbox', []]), [])
  assert.equal(await send('change', ['Insert', 'own', []]), 'PermissionDenied')
})

scenario('a statement on a table that the header omits is denied', async ({ send, values }) => {
  const header = ['own', UPDATE]
  const results = [
    await send('change', encodeIfPlain(update('secret')), header),
    await send('commit', [], [], encodeIfPlain([update('own'), update('secret')]), header),
    await send('transact', [], [], encodeIfPlain([[update('secret'), 'staged']]), {}, header),
  ]
  assert.deepEqual(results, ['PermissionDenied', 'PermissionDenied', 'PermissionDenied'])
  assert.deepEqual([await values('own'), await values('secret')], [[0], [0]])
})

scenario('a statement that needs a privilege which the header omits is denied', async ({ send, values }) => {
  const revealing = ['Delete', 'inbox', [1], [], { returning: true }]
  const count = [['Query', 'inbox', 'count', [{}]], { digest: '' }]
  const results = [
    await send('change', encodeIfPlain(update('inbox')), ['inbox', INSERT]),
    await send('change', encodeIfPlain(revealing), ['inbox', accessOf('Delete')]),
    await send('transact', [], [], encodeIfPlain([count]), {}, ['inbox', INSERT]),
  ]
  assert.deepEqual(results, ['PermissionDenied', 'PermissionDenied', 'PermissionDenied'])
  assert.deepEqual(await values('inbox'), [0])
})

scenario(
  'a false tenant neither misplaces a row nor lets a transaction span tenants',
  async ({ db, send }) => {
    const tenants = Array.from({ length: 100 }, (_, at) => `t${at}`)
    const near = tenants.find((one) => bucketOf(one) === bucketOf('a')) ?? assert.fail()
    const far = tenants.find((one) => bucketOf(one) !== bucketOf('a')) ?? assert.fail()
    const insertAs = (...named: string[]): Promise<unknown> => {
      const statements = named.map((tenant) => [insert('sharded', { id: 1, tenant, n: 1 }), 'staged'])
      return send('transact', [], [], encodeIfPlain(statements), { tenant: 'a' }, ['sharded', INSERT])
    }
    assert.equal(await insertAs('a', near), 'crossShard')
    assert.deepEqual(await insertAs(far), { kind: 'committed', replies: [] })
    const sharded = db.tables.get('sharded')
    assert.deepEqual([await sharded.count(), await sharded.count({ where: { tenant: far } })], [1, 1])
  },
)

scenario('malformed bytes and headers fail alone', async ({ db, send, values }, t) => {
  const bytes = encodeIfPlain(update('own')) ?? assert.fail()
  for (const header of [[], ['own'], ['own', 99], [7, UPDATE], ['own', UPDATE, 'own', UPDATE]])
    assert.equal(await send('change', bytes, header), 'parameterInvalid', JSON.stringify(header))
  assert.equal(await send('change', bytes.padEnd(64 * 1024 + 1), ['own', UPDATE]), 'parameterInvalid')
  const long = Array.from({ length: 100 }, () => ['own', UPDATE]).flat()
  assert.equal(await send('commit', [], [], encodeIfPlain([update('own')]), long), 'parameterInvalid')
  const results = await inOneRound(
    t,
    () => send('change', bytes.slice(0, -1), ['own', UPDATE]),
    () => db.tables.get('own').update([1], { n: increment(1) }),
  )
  assert.deepEqual([results, await values('own')], [['parameterInvalid', 1], [1]])
})

scenario('a frame with more encoded bytes than a handle sends is refused', async ({ sendFrame, values }) => {
  const member = ['change', encodeIfPlain([...update('own'), 'x'.repeat(60_000)]), null]
  await assert.rejects(
    sendFrame(Array.from({ length: 18 }, () => member)),
    /frame have at most 1048576 bytes/,
  )
  assert.deepEqual(await values('own'), [0])
})
