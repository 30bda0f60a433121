/** The caller of a procedure needs the privileges for all that it declares, and the procedure can reach nothing else. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Database, increment, procedure } from '../../../src/connect.ts'
import { RedisClient } from '../../cluster/redis-client.ts'
import { REDIS_PORT } from '../../cluster/sim-node.ts'
import { createSimClock } from '../../world/clock.ts'
import { runConnected } from './connect-scenario.ts'

const COUNTER = { schema: { n: 'integer' } } as const
const CHILDREN = {
  schema: { parent: 'integer' },
  references: [{ from: ['parent'], table: 'b', onDelete: 'cascade' }],
} as const

/** Increments the row of `a`, and then reads the row of the given table. */
const touch = async (tx: { table(name: never): unknown }, name: string): Promise<unknown> => {
  const tableOf = (table: string) => tx.table(table as never) as ReturnType<Database['tables']['get']>
  await tableOf('a').update([1], { n: increment(1) })
  return (await tableOf(name).get([1])).length
}
const procedures = {
  narrow: procedure({ tables: { a: COUNTER } }, touch),
  wide: procedure({ tables: { a: COUNTER, b: COUNTER } }, touch),
  mailing: procedure({ tables: { a: COUNTER }, queues: ['mail'] }, touch),
}

type Grant = readonly [table: string, privilege: string]

const grantsOn = (table: string): Grant[] =>
  ['Query', 'Insert', 'Upsert', 'Delete'].map((privilege) => [table, privilege])
/** The least grants for `wide`. A delete in `b` cascades to `children`. */
const LEAST: readonly Grant[] = [...grantsOn('a'), ...grantsOn('b'), ['children', 'Delete']]

type Scenario = {
  /** Calls a procedure as the user, and returns its result or the code of its error. */
  readonly call: (name: keyof typeof procedures, table: string) => Promise<unknown>
  readonly setGrant: (grant: Grant, isGranted: boolean) => Promise<unknown>
  /** The number of calls that have been applied. */
  readonly applied: () => Promise<number>
}

/** The user has the grants of `LEAST`, and may use no key. */
function scenario(title: string, script: (scenario: Scenario) => Promise<void>): void {
  test(title, () =>
    runConnected({ seed: title, nodes: 1, procedures }, async ({ cluster, connect }) => {
      const { tables } = await connect()
      for (const name of ['a', 'b', 'secret'])
        await (await tables.create(name, COUNTER)).insert([{ id: 1, n: 0 }])
      await tables.create('children', CHILDREN)
      const { host, running } = cluster.nodes[0] ?? assert.fail()
      const operator = new RedisClient(cluster.network.attach('operator', createSimClock(cluster.scheduler)))
      await operator.connect(host, REDIS_PORT)
      await operator.call('ACL', 'SETUSER', 'app', 'on', 'nopass', '+@all')
      const setGrant: Scenario['setGrant'] = ([table, name], isGranted) =>
        (running ?? assert.fail()).milvus.execute('OperatePrivilegeV2', {
          role: { name: 'public' },
          grantor: { privilege: { name } },
          type: isGranted ? 0 : 1,
          db_name: 'default',
          collection_name: table,
        })
      for (const grant of LEAST) await setGrant(grant, true)
      const user = await connect(undefined, { username: 'app', password: 'any' })
      await script({
        call: (name, table) => user.procedures.call(name, table).catch(({ code }: { code: string }) => code),
        setGrant,
        applied: async () => (await tables.get('a', COUNTER).getOne({ id: 1 })).n,
      })
    }),
  )
}

scenario('a call needs each of the least grants, also for a table that it does not use', async (user) => {
  for (const grant of LEAST) {
    assert.equal(await user.call('wide', 'a'), 1)
    await user.setGrant(grant, false)
    assert.equal(await user.call('wide', 'a'), 'permissionDenied', `without ${grant.join(' ')}`)
    await user.setGrant(grant, true)
  }
  assert.equal(await user.applied(), LEAST.length)
})

scenario('a denied table or queue fails only the calls that declare it', async (user) => {
  await user.setGrant(['b', 'Query'], false)
  const calls = (['narrow', 'wide', 'mailing', 'narrow'] as const).map((name) => user.call(name, 'a'))
  assert.deepEqual(await Promise.all(calls), [1, 'permissionDenied', 'NOPERM', 1])
  assert.equal(await user.applied(), 2)
})

scenario('a procedure cannot reach an undeclared table, even if its frame has that table', async (user) => {
  const calls = [user.call('wide', 'b'), user.call('narrow', 'b'), user.call('wide', 'children')]
  assert.deepEqual(await Promise.all([...calls, user.call('wide', 'secret')]), [
    1,
    'parameterInvalid',
    'parameterInvalid',
    'parameterInvalid',
  ])
  assert.equal(await user.applied(), 1)
})
