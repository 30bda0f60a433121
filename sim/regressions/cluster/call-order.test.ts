/** The call order of a connection and of a `connect()` handle, through outages and beside other writers. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Database } from '../../../src/api/api.ts'
import { sleep } from '../../../src/env/clock.ts'
import { DEFAULT_GROUP_OPTIONS } from '../../../src/replica/common/group-options.ts'
import { type Scenario, startScenario } from '../../cluster/scenario.ts'
import { connectScenarioClient, leaderOf } from '../../cluster/scenario-client.ts'
import { createSimClock } from '../../world/clock.ts'
import { attachApplication } from '../library/connect-scenario.ts'

/** Connects to the leader only. */
async function connect(scenario: Scenario, losesData = (): boolean => false): Promise<Database> {
  const db = await scenario.settle(
    'connect',
    attachApplication(scenario.cluster, losesData)(leaderOf(scenario).host),
  )
  await scenario.settle('the first call', db.keys.set('connected', 1))
  return db
}

/** Returns a function that restores the quorum with one follower, so that the leader's log survives. */
function loseQuorum(scenario: Scenario): () => void {
  const leader = leaderOf(scenario)
  const followers = scenario.cluster.nodes.filter((node) => node !== leader)
  for (const node of followers) node.crash('reset', false)
  return () => followers[0]?.start()
}

const orCode = (call: Promise<unknown>): Promise<unknown> => call.catch(({ code }: { code?: string }) => code)

/** Runs `step` repeatedly until the returned function is called. */
function repeat({ cluster }: Scenario, everyMs: number, step: () => unknown): () => void {
  const clock = createSimClock(cluster.scheduler)
  void (async () => {
    for (; ; await sleep(clock, everyMs)) step()
  })()
  return () => clock.kill()
}

for (const firstKey of ['k', 'other'])
  test(`a write to ${firstKey} that timed out is not applied after a later write to k whose reply was lost`, async () => {
    const scenario = await startScenario({ seed: 1, nodes: 3 })
    let losses = 0
    const { keys } = await connect(scenario, () => losses-- > 0)
    const restore = loseQuorum(scenario)
    await scenario.cluster.run(3_000)
    const first = orCode(keys.set(firstKey, 'first'))
    await scenario.cluster.run(9_000)
    const second = keys.set('k', 'second')
    await scenario.cluster.run(1_500)
    losses = 1
    restore()
    assert.deepEqual(await scenario.settle('the writes', Promise.all([first, second])), [
      'deadlineExceeded',
      true,
    ])
    assert.deepEqual(await scenario.settle('the read', keys.command('MGET', 'k', 'other')), ['second', null])
  })

for (const outageMs of [11_000, 40_000])
  test(`a pop that commits after an outage of ${outageMs} ms is returned, beside a heartbeat`, async () => {
    const scenario = await startScenario({ seed: 2, nodes: 3 })
    const { keys } = await connect(scenario)
    await scenario.settle('the push', keys.command('RPUSH', 'q', 'a', 'b'))
    const restore = loseQuorum(scenario)
    const pop = orCode(keys.command('BLPOP', 'q', 0))
    repeat(scenario, 1_000, () => orCode(keys.set('heartbeat', 1)))
    await scenario.cluster.run(outageMs)
    restore()
    assert.deepEqual(await scenario.settle('the pop', pop), ['q', 'a'])
    assert.deepEqual(await scenario.settle('the rest', keys.command('LRANGE', 'q', 0, -1)), ['b'])
  })

test('a pop whose reply was lost is returned although a disk error refuses its retries', async () => {
  const scenario = await startScenario({ seed: 2, nodes: 1 })
  const { disk } = leaderOf(scenario)
  let losses = 0
  const { keys } = await connect(scenario, () => {
    if (losses-- <= 0) return false
    disk.setFaults(({ operation }) => (operation === 'write' ? { kind: 'error', errno: 'EIO' } : null))
    return true
  })
  await scenario.settle('the push', keys.command('RPUSH', 'q', 'a', 'b'))
  losses = 1
  const pop = orCode(keys.command('BLPOP', 'q', 0))
  await scenario.cluster.run(20_000)
  disk.setFaults(null)
  assert.deepEqual(await scenario.settle('the pop', pop), ['q', 'a'])
  assert.deepEqual(await scenario.settle('the rest', keys.command('LRANGE', 'q', 0, -1)), ['b'])
})

test('BLPOP 0 keeps waiting through a 17 s outage of all nodes, while other calls reach their deadline', async () => {
  const scenario = await startScenario({ seed: 3, nodes: 3 })
  const { keys } = await connect(scenario)
  const pop = orCode(keys.command('BLPOP', 'q', 0))
  await scenario.cluster.run(100)
  for (const node of scenario.cluster.nodes) node.crash('reset', false)
  await scenario.cluster.run(1_000)
  const write = orCode(keys.set('k', 1))
  await scenario.cluster.run(16_000)
  for (const node of scenario.cluster.nodes) node.start()
  await scenario.settle('the push', keys.command('RPUSH', 'q', 'a'))
  assert.deepEqual(await scenario.settle('the calls', Promise.all([pop, write])), [
    ['q', 'a'],
    'deadlineExceeded',
  ])
})

test('a timeout, a signal and close() end a blocking command during an outage', async () => {
  const scenario = await startScenario({ seed: 4, nodes: 1 })
  const db = await connect(scenario)
  leaderOf(scenario).crash('reset', false)
  await scenario.cluster.run(100)
  const controller = new AbortController()
  const timed = orCode(db.keys.command('BLPOP', 'q', 20))
  const aborted = orCode(db.keys.command('BLPOP', 'q', 0, { signal: controller.signal }))
  const closed = orCode(db.keys.command('BLPOP', 'q', 0))
  const commit = orCode(db.atomic().deleteManyRows('rows', { filter: 'id > 0' }).commit())
  assert.equal(await scenario.settle('the timeout', timed), 'deadlineExceeded')
  assert.equal(await scenario.settle('the commit', commit), 'deadlineExceeded')
  controller.abort({ code: 'aborted' })
  assert.equal(await scenario.settle('the abort', aborted, 1_000), 'aborted')
  await scenario.settle('close', db.close(), 1_000)
  assert.equal(await scenario.settle('the last pop', closed), 'closed')
})

test('the revision of a hash with an expired field is not newer than the fields that are read after it', async () => {
  const scenario = await startScenario({ seed: 5, nodes: 3, clock: { skewMsMax: 0, driftPerMillionMax: 0 } })
  const db = await connect(scenario)
  const other = await connectScenarioClient(scenario, leaderOf(scenario))
  let commits = 0
  for (let round = 0; round < 30; round++) {
    await other.call('HSET h n 0 brief 1', 'HPEXPIRE h 10 FIELDS 1 brief')
    await scenario.cluster.run(10)
    const read = Promise.all([db.keys.revision('h'), db.keys.getFields('h')])
    await scenario.cluster.run(round / 5)
    await other.call('HINCRBY h n 1')
    const [revision, fields] = await scenario.settle('the reads', read)
    const { ok } = await scenario.settle(
      'the commit',
      db
        .atomic()
        .check('h', revision)
        .command('HSET', 'h', 'n', Number(fields['n']) + 1)
        .commit(),
    )
    assert.equal(await other.call('HGET h n'), ok ? '2' : '1')
    commits += Number(ok)
  }
  assert(commits > 0 && commits < 30, `${commits} commits passed their check`)
})

test('pipelined reads never go back in time, on a leader, a follower or a node without a replica', async () => {
  const store = { ...DEFAULT_GROUP_OPTIONS.store, flushRecords: 4, cacheBytes: 4_096 }
  const scenario = await startScenario({
    seed: 6,
    nodes: 4,
    node: { groupOptions: { store } },
    engineLatencyMs: (random) => 2 * random.next(),
  })
  const writer = await connectScenarioClient(scenario, leaderOf(scenario))
  await writer.call(`RPUSH list${' element'.repeat(3_000)}`)
  for (const node of scenario.cluster.nodes) {
    const reader = await connectScenarioClient(scenario, node)
    // Teach the connection that LLEN has short replies, so that the pipeline spans several forwarded requests.
    const short = Array.from({ length: 70 }, () => 'LLEN list')
    await reader.call(...short)
    const stop = repeat(scenario, 1, () => writer.send('RPUSH list element'))
    const lines = ['LRANGE list 0 -1', ...short, 'LRANGE list 0 -1', 'LLEN list']
    const replies = await scenario.settle('the reads', Promise.all(lines.map(reader.send)))
    stop()
    const lengths = replies.map((reply) => (Array.isArray(reply) ? reply.length : Number(reply)))
    assert.deepEqual(
      lengths,
      lengths.toSorted((left, right) => left - right),
      node.host,
    )
    assert(new Set(lengths).size > 1, 'the list grew during the reads')
  }
})

test('500 reads and commits share WAL syncs, as a burst and from 50 staggered loops with rows', async (t) => {
  let syncs = 0
  const diskLatencyMs = (_random: unknown, operation: string): number => {
    syncs += Number(operation === 'datasync')
    return operation === 'datasync' ? 5 : 0.1
  }
  const scenario = await startScenario({ seed: 7, nodes: 1, diskLatencyMs })
  const db = await connect(scenario)
  const rows = await scenario.settle('create', db.tables.create('rows', { dimension: 2 }))
  const count = async (length: number, task: (at: number) => Promise<unknown>): Promise<number> => {
    syncs = 0
    await scenario.settle('the calls', Promise.all(Array.from({ length }, (_, at) => task(at))))
    t.diagnostic(`${syncs} syncs`)
    return syncs
  }
  assert(
    (await count(500, (at) => Promise.all([db.keys.get(`a${at}`), db.atomic().set(`b${at}`, 1).commit()]))) <=
      12,
  )
  const clock = createSimClock(scenario.cluster.scheduler)
  const loop = async (id: number): Promise<void> => {
    for (let step = 0; step < 10; step++) {
      await db.keys.get(`a${id}`)
      await sleep(clock, id / 5)
      // Only a write that replaces whole rows needs no stored state, so only its commit is pipelined.
      await db
        .atomic()
        .insertRows(rows, [{ id, vector: [1, step] }], { onConflict: 'replace' })
        .set(`a${id}`, step)
        .commit()
    }
  }
  assert((await count(50, loop)) <= 100)
})

test('a commit across groups rejects without disturbing the calls around it', async () => {
  const scenario = await startScenario({ seed: 8, nodes: 3, node: { dataGroups: 2 } })
  const db = await connect(scenario)
  const split = () => db.atomic().command('INCR', 'a').command('INCR', 'b').commit()
  // The second group receives its slots some time after the bootstrap.
  for (
    let tries = 0;
    (await scenario.settle('MGET', orCode(db.keys.command('MGET', 'a', 'b')))) !== 'CROSSSLOT';
    tries++
  ) {
    assert(tries < 100, 'the keys stayed in one group')
    await scenario.cluster.run(500)
  }
  const calls = [
    db.keys.increment('a'),
    split(),
    db.keys.increment('a'),
    split(),
    db.keys.get('a'),
    db.keys.get('b'),
  ]
  assert.deepEqual(await scenario.settle('the calls', Promise.all(calls.map(orCode))), [
    1,
    'crossGroup',
    2,
    'crossGroup',
    '2',
    null,
  ])
})
