/**
 * Measures writes in virtual time, on three nodes with a round trip of 50 ms between them. Nothing else takes notable time, so a
 * write's latency counts its sequential round trips.
 */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { Database } from '../../../src/api/api.ts'
import { increment } from '../../../src/api/increment.ts'
import { CommitQueues } from '../../../src/server/collections/queue/commit-queues.ts'
import { type ConnectScenario, runConnected } from '../library/connect-scenario.ts'
import { intercept } from '../library/intercept.ts'
import { CONTROL, COUNTERS, DATA, delayPeers, moveLeader, nodeAt, raftOf, STABLE, watchCommits } from './queue-scenario.ts'

const ROUND_TRIP_MS = 50
const CLUSTER = { seed: 'latency', nodes: 3, node: STABLE }
const TEXTS = { schema: { n: 'integer', text: 'string?' } } as const
const ADD = { n: increment(1) }

/** n1 leads both groups. The tables `busy` and `quiet` have the row 0. */
async function prepare(scenario: ConnectScenario): Promise<Database> {
  await moveLeader(scenario, CONTROL, 'n1')
  await moveLeader(scenario, DATA, 'n1')
  const db = await scenario.connect('n1')
  for (const name of ['busy', 'quiet']) await (await db.tables.create(name, TEXTS)).insert([{ id: 0, n: 0 }])
  delayPeers(scenario, ROUND_TRIP_MS)
  await scenario.wait(1_000)
  return db
}

async function timed({ cluster: { scheduler } }: ConnectScenario, call: () => Promise<unknown>): Promise<number> {
  const startedMs = scheduler.nowMs
  await call()
  return scheduler.nowMs - startedMs
}

/** Repeats a call with short random pauses until `durationMs` has passed, and returns its latencies. */
async function repeat(scenario: ConnectScenario, durationMs: number, call: () => Promise<unknown>): Promise<number[]> {
  const { scheduler, random } = scenario.cluster
  const latencies: number[] = []
  for (const endMs = scheduler.nowMs + durationMs; scheduler.nowMs < endMs; ) {
    await scenario.wait(random.next() * ROUND_TRIP_MS)
    latencies.push(await timed(scenario, call))
  }
  return latencies
}

function medianOf(values: readonly number[]): number {
  return values.toSorted((left, right) => left - right)[values.length >> 1] as number
}

function requireTrips(t: TestContext, what: string, latencyMs: number, tripsMax: number): void {
  t.diagnostic(`${what}: ${latencyMs.toFixed(0)} ms`)
  assert(latencyMs <= tripsMax * ROUND_TRIP_MS, `${what} is ${latencyMs} ms, which exceeds ${tripsMax} round trips`)
}

async function counterIn(db: Database, name: string): Promise<number | undefined> {
  return (await db.tables.get(name, TEXTS).get([0]))[0]?.n
}

test('an uncontended write takes one log entry and one quorum round, after its read of the catalog', (t) =>
  runConnected(CLUSTER, async (scenario) => {
    const db = await prepare(scenario)
    // The first commit of a handle also opens its session.
    await db.atomic().set('key', 0).commit()
    const lastIndex = (): number => raftOf(nodeAt(scenario, 'n1'), DATA).status().lastIndex
    for (const [name, write] of Object.entries({
      update: () => db.tables.get('busy').update([0], ADD),
      insert: () => db.tables.get('busy').insert([{ id: 1, n: 0 }]),
      'atomic commit': () => db.atomic().updateRows('busy', [0], ADD).set('key', 1).commit(),
    })) {
      await scenario.wait(2 * ROUND_TRIP_MS)
      const [before, queued] = [lastIndex(), Promise.withResolvers<number>()]
      intercept(t, [CommitQueues.prototype, 'submit'], (submit) => {
        const reply = submit()
        queued.resolve(timed(scenario, () => reply))
        return reply
      })
      requireTrips(t, `${name}, in total`, await timed(scenario, write), 2.1)
      requireTrips(t, `${name}, in the queue`, await queued.promise, 1.1)
      assert.equal(lastIndex() - before, 1)
    }
  }))

test('rounds are pipelined, so 16 callers of one row wait about as long as one', (t) =>
  runConnected(CLUSTER, async (scenario) => {
    const db = await prepare(scenario)
    const counts = watchCommits(t)
    const queued: number[] = []
    // oxlint-disable-next-line typescript/unbound-method -- it is applied to the queues
    const { submit } = CommitQueues.prototype
    t.mock.method(CommitQueues.prototype, 'submit', function (this: CommitQueues, ...args: Parameters<typeof submit>) {
      const reply = submit.apply(this, args)
      void timed(scenario, () => reply).then((latencyMs) => queued.push(latencyMs))
      return reply
    })
    const callers = Array.from({ length: 16 }, () => repeat(scenario, 1_000, () => db.tables.get('busy').update([0], ADD)))
    const latencies = (await Promise.all(callers)).flat()
    assert.equal(await counterIn(db, 'busy'), latencies.length)
    requireTrips(t, 'the median in the queue', medianOf(queued), 1.1)
    // A read of the catalog first waits for the ReadIndex round in flight, which takes half a round trip on average.
    requireTrips(t, 'the median in total', medianOf(latencies), 2.75)
    assert.deepEqual([counts.chained > 0, counts.refused], [true, 0])
  }))

/** Runs `load` on the table `busy`, beside bystanders whose slowest writes may take these numbers of round trips. */
async function runBystanders(
  t: TestContext,
  scenario: ConnectScenario,
  durationMs: number,
  loads: readonly (() => Promise<unknown>)[],
  tripsMax: { readonly busy: number; readonly quiet: number },
): Promise<void> {
  const bystanders = Object.entries(tripsMax).flatMap(([name, trips]) =>
    (['update', 'atomic commit'] as const).map(async (kind) => {
      const db = await scenario.connect('n1')
      await db.atomic().set(name, 0).commit()
      const latencies = await repeat(scenario, durationMs, () =>
        kind === 'update' ? db.tables.get(name).update([0], ADD) : db.atomic().updateRows(name, [0], ADD).set(name, 1).commit(),
      )
      return { name, kind, trips, latencies }
    }),
  )
  await Promise.all(loads.map((load) => repeat(scenario, durationMs, load)))
  const ends = await Promise.all(bystanders)
  const db = await scenario.connect('n1')
  for (const { name, kind, trips, latencies } of ends) {
    requireTrips(t, `the slowest ${kind} of the ${name} table`, Math.max(...latencies), trips)
    assert.equal(await counterIn(db, name), ends.flatMap((one) => (one.name === name ? one.latencies : [])).length)
  }
}

test('slow statements delay the writers of their table by one statement, and no others', (t) =>
  runConnected(CLUSTER, async (scenario) => {
    const db = await prepare(scenario)
    const slowMs = 20 * ROUND_TRIP_MS
    const busy = db.tables.get('busy')
    await busy.insert(Array.from({ length: 300 }, (_, at) => ({ id: at + 1, n: 0, text: 'x'.repeat(1_000) })))
    // Views take no virtual time. The statement is too large for a shared round, so its own round stands in for the slow part.
    const { views } = nodeAt(scenario, 'n1')
    const ask = views.ask.bind(views)
    let slowRounds = 0
    views.ask = async (shard, request, ...rest) => {
      if (request.kind === 'round' && !request.isShared) {
        slowRounds += 1
        await scenario.wait(slowMs)
      }
      return ask(shard, request, ...rest)
    }
    await runBystanders(t, scenario, 3 * slowMs, [() => busy.updateMany({ filter: 'id > 0' }, ADD)], { busy: 25, quiet: 3.2 })
    assert(slowRounds >= 3)
  }))

test('a large import delays other writers by a few quorum rounds', (t) =>
  runConnected(CLUSTER, async (scenario) => {
    const db = await prepare(scenario)
    let next = 1
    const load = () => db.tables.get('busy').insert(Array.from({ length: 60 }, () => ({ id: next++, n: 0, text: 'x'.repeat(10_000) })))
    await runBystanders(t, scenario, 1_200, [load, load], { busy: 8, quiet: 8 })
  }))

for (const cause of ['checks', 'commands'] as const)
  test(`a stream of commits whose ${cause} fail starves no other writer`, (t) =>
    runConnected(CLUSTER, async (scenario) => {
      await (await prepare(scenario)).keys.set('text', 'no number')
      const handles = await Promise.all(Array.from({ length: 8 }, () => scenario.connect('n1')))
      const loads = handles.map((db) => async () => {
        const commit = db.atomic().updateRows('busy', [0], { n: increment(1_000) })
        if (cause === 'checks') assert(!(await commit.check('text', null).commit()).ok)
        else await assert.rejects(commit.command('incr', 'text').commit(), /not an integer/)
      })
      // A shard refuses a chained commit before its command can fail, so those of the 8 handles fail in one round each.
      await runBystanders(t, scenario, 2_000, loads, { busy: cause === 'checks' ? 6 : 4 + handles.length, quiet: 5 })
    }))

test('a leader that lacks the view reads the rows of another replica', (t) =>
  runConnected({ seed: 'no view', nodes: 3, node: STABLE }, async (scenario) => {
    await moveLeader(scenario, DATA, 'n2')
    const handles = await Promise.all(['n1', 'n2', 'n3'].map((host) => scenario.connect(host)))
    const rows = await (handles[1] as Database).tables.create('rows', { ...COUNTERS, unique: ['n'] })
    await rows.insert([{ id: 0, n: 0 }])
    const cold = nodeAt(scenario, 'n1')
    const load = t.mock.method(cold.views, 'apply', () => {
 throw new Error('the view cannot be loaded')
})
    const ask = t.mock.method(cold.views, 'ask')
    await cold.loseViews(new Error('the thread of the views has ended'))
    await moveLeader(scenario, DATA, 'n1')
    delayPeers(scenario, ROUND_TRIP_MS)
    const counts = watchCommits(t)
    const latencies = await Promise.all(handles.map((db) => repeat(scenario, 2_000, () => db.tables.get('rows').update([0], ADD))))
    const total = latencies.flat().length
    await assert.rejects(rows.insert([{ id: 2, n: total }]), { code: 'uniqueViolation' })
    assert.deepEqual(await rows.query({ limit: 9 }), [{ id: 0, n: total }])
    assert.deepEqual([load.mock.callCount() > 0, ask.mock.callCount(), counts.forwarded > 0], [true, 0, true])
    assert.equal(raftOf(cold, DATA).status().role, 'leader')
    requireTrips(t, 'the slowest update', Math.max(...latencies.flat()), 12)
  }))

test('at cluster version 11, read-modify-writes through three gateways all make progress', (t) =>
  runConnected({ ...CLUSTER, node: { ...STABLE, holdClusterVersion: 11 } }, async (scenario) => {
    const db = await prepare(scenario)
    const counts = watchCommits(t)
    const latencies = await Promise.all(
      ['n1', 'n1', 'n1', 'n2', 'n3'].map(async (host) => {
        const busy = (await scenario.connect(host)).tables.get('busy')
        return repeat(scenario, 8_000, () => busy.update([0], ADD))
      }),
    )
    assert.equal(await counterIn(db, 'busy'), latencies.flat().length)
    assert.deepEqual([counts.forwarded, counts.chained], [0, 0])
    requireTrips(t, 'the slowest update', Math.max(...latencies.flat()), 40)
  }))
