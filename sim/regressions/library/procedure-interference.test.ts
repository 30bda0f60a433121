/** A procedure call keeps its result, and delays no other writer, although its tables, its queue or other callers interfere. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { ServiceClient } from '../../../src/api/operations/service-client.ts'
import { type Database, increment, procedure } from '../../../src/connect.ts'
import { slotOf } from '../../../src/state/keys/slot.ts'
import { waitingJobs } from '../../library/application.ts'
import { COUNTERS, DATA, moveLeader, place, raftOf, STABLE } from '../queue/queue-scenario.ts'
import { type ConnectScenario, runConnected } from './connect-scenario.ts'
import { intercept } from './intercept.ts'

const ENTRIES = { id: 'auto', ...COUNTERS } as const
const VISITS = { shardBy: 'tenant', schema: { tenant: 'string', n: 'integer' } } as const

/** Increments the only row of each table, and returns its argument. */
const counting = (...names: readonly string[]) =>
  procedure(
    { tables: Object.fromEntries(names.map((name) => [name, COUNTERS])) },
    async (tx, text: string) => {
      for (const name of names) await tx.table(name).update([1], { n: increment(1) })
      return text
    },
  )

const procedures = {
  a: counting('a'),
  b: counting('b'),
  both: counting('a', 'b'),
  add: procedure({ tables: { entries: ENTRIES } }, async (tx, length: number) => {
    await tx.table('entries').insert(Array.from({ length }, () => ({ n: length })))
  }),
  visit: procedure({ tables: { visits: VISITS }, queues: ['mail'] }, async (tx, id: number) => {
    await tx.table('visits').insert([{ tenant: 'acme', id, n: 0 }])
    tx.enqueue('mail', id)
  }),
}
type Handle = Database<typeof procedures>

function scenario(
  title: string,
  script: (connected: ConnectScenario, t: TestContext) => Promise<void>,
): void {
  test(title, (t) =>
    runConnected({ seed: title, nodes: 3, node: STABLE, procedures }, (connected) => script(connected, t)),
  )
}

async function createCounter(db: Database, name: string, hashTag: string): Promise<void> {
  await (await db.tables.create(name, { ...COUNTERS, hashTag })).insert([{ id: 1, n: 0 }])
}

/** Creates the tables `a` and `b` in one slot. The reply to the next call of `method` is lost after `action` has run. */
async function loseReply(
  { connect, loseNextReply }: ConnectScenario,
  t: TestContext,
  method: 'callProcedures' | 'commit',
  action: (operator: Database) => Promise<unknown>,
): Promise<Handle> {
  const [db, operator] = [await connect('n1', { attemptTimeoutMs: 10_000 }), await connect('n2')]
  for (const name of ['a', 'b']) await createCounter(db, name, 'x')
  intercept(t, [ServiceClient.prototype, method], async (proceed) => {
    const result = await proceed()
    await action(operator)
    loseNextReply()
    return result
  })
  return db as Handle
}

for (const method of ['callProcedures', 'commit'] as const)
  scenario(
    `a retry applies nothing again if its first table now lies in another group (${method})`,
    async (connected, t) => {
      const slot = String(slotOf('y'))
      await place(connected, 'ADDGROUP')
      await place(connected, 'MOVE', slot, slot, '2')
      const db = await loseReply(connected, t, method, async (operator) => {
        await operator.tables.drop('a')
        await createCounter(operator, 'a', 'y')
      })
      const count = (name: 'a' | 'b'): Promise<unknown> =>
        method === 'commit'
          ? db.tables.get(name).update([1], { n: increment(1) })
          : db.procedures.call(name, '')
      await Promise.all([count('a'), count('b')])
      assert.deepEqual(await db.tables.get('b').get([1]), [{ id: 1, n: 1 }])
    },
  )

for (const name of ['a', 'b'])
  scenario(
    `a retry gets a long result although the table ${name} has lost its name`,
    async (connected, t) => {
      const db = await loseReply(connected, t, 'callProcedures', async (operator) => {
        await operator.tables.rename(name, 'old')
        await createCounter(operator, name, 'x')
      })
      const text = 'x'.repeat(5_000)
      assert.equal(await db.procedures.call('both', text), text)
    },
  )

scenario(
  'a call that generates many keys does not starve behind calls that generate few',
  async ({ cluster, connect, wait }) => {
    const db = (await connect('n1')) as Handle
    await db.tables.create('entries', ENTRIES)
    const stop = new AbortController()
    const others = [0, 1, 2].map(async () => {
      const other = (await connect('n1')) as Handle
      while (!stop.signal.aborted) await other.procedures.call('add', 1)
    })
    await wait(50)
    const startedMs = cluster.scheduler.nowMs
    await Promise.race([wait(300), db.procedures.call('add', 50).then(() => db.procedures.call('add', 500))])
    const tookMs = cluster.scheduler.nowMs - startedMs
    stop.abort()
    await Promise.all(others)
    assert(tookMs < 100, `the calls took ${tookMs} ms of simulated time`)
  },
)

scenario('calls that wait for an unavailable queue do not block their bucket', async (connected, t) => {
  const { cluster, connect, wait } = connected
  const [db, other] = [(await connect('n1')) as Handle, await connect('n1')]
  const visits = await other.tables.create('visits', VISITS)
  await place(connected, 'ADDGROUP')
  await place(connected, 'MOVEBUCKETS', '0', '15', '2')
  await moveLeader(connected, DATA, 'n2')
  await moveLeader(connected, 2, 'n1')
  const visit = (id: number): Promise<void> => db.procedures.call('visit', id, { tenant: 'acme' })
  await visit(0)
  const outage = cluster.nodes.map((node) => t.mock.method(raftOf(node, DATA), 'step', () => {}))
  const calls: Promise<void>[] = []
  let waitedMs = 0
  for (let id = 1; id <= 10; id++) {
    calls.push(visit(id))
    await wait(50)
    const startedMs = cluster.scheduler.nowMs
    await visits.update([{ tenant: 'acme', id: 0 }], { n: increment(1) })
    waitedMs += cluster.scheduler.nowMs - startedMs
  }
  assert(waitedMs < 400, `the updates waited for ${waitedMs} ms of simulated time`)
  for (const { mock } of outage) mock.restore()
  await Promise.all(calls)
  const jobs = await waitingJobs<number>(db, 'mail')
  assert.deepEqual([jobs.length, await visits.count()], [11, 11])
})
