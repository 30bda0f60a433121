/** The queue commands on the state machine alone, with a clock that the test controls. */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { gunzipSync } from 'node:zlib'
import { createKvClient, showReply, TEST_START_MS } from '../../../../../test/support/kv-client.ts'
import { checkKeyRecords } from '../../../../../test/support/kv-invariants.ts'
import { STATES, start } from '../../../../../test/support/queue-client.ts'
import { RecordReplay } from '../../replay/replay-records.ts'
import { isError, type Reply } from '../../reply.ts'
import { QUEUE_COMMANDS } from './queue-commands.ts'

test('a token is valid until a claim expires the lease, which uses an attempt', () => {
  const { client, q, claim, list } = start()
  const id = q('add', 'a', 'attempts', 2)
  const first = claim()
  client.timeMs += 5_000
  assert.deepEqual(q('renew', 1_000, id, first.token, id, 0), [1, 0])
  assert.deepEqual(claim().data, [])
  client.timeMs += 1_000
  assert.equal(claim().jobs[0]?.[3], 2)
  assert.match(showReply(q('complete', id, first.token)), /leaseLost/)
  assert.match(showReply(q('release', id, first.token, 'defer', 0)), /leaseLost/)
  assert.deepEqual(q('complete', 'each', id, first.token), [0])
  client.timeMs += 1_000
  assert.equal(claim().nextMs, null)
  assert.match(String(list('failed')[0]?.[5]), /lease expired/)
})

test('QCOMPLETE ALL completes no job if a token is stale or a job is repeated', () => {
  const { q, claim, stats } = start()
  const [first, second] = [q('add', 'a'), q('add', 'b')]
  const { token } = claim()
  assert.match(showReply(q('complete', 'all', first, token, second, 0)), /leaseLost/)
  assert.match(showReply(q('complete', 'all', first, token, first, token)), /leaseLost/)
  assert.equal(q('complete', 'all', first, token, second, token), 1)
  assert.equal(stats()['completed'], 2)
})

test('a due job counts as waiting without a claim, and runs before the jobs added after its time', () => {
  const { client, q, claim, stats } = start()
  q('add', 'due', 'delay', 100)
  assert.deepEqual([q('wait', 0, 0), q('wait', client.timeMs + 100, 0)], [client.timeMs + 100, null])
  client.timeMs += 150
  assert.partialDeepStrictEqual(stats(), { waiting: 1, delayed: 0, 'oldest-waiting-ms': 50 })
  q('add', 'low', 'priority', -1)
  q('add', 'later')
  for (const data of ['high', 'high']) q('add', data, 'priority', 1)
  assert.deepEqual(claim(1).data, ['high'])
  assert.equal(stats()['oldest-waiting-ms'], 50)
  assert.deepEqual(claim().data, ['high', 'due', 'later', 'low'])
})

test('without a worker, an expired lease and a due tick count towards the oldest waiting time', () => {
  const { client, q, claim, stats } = start()
  q('add', 'a', 'order', 'k', 'job', 'b', 'order', 'k')
  claim()
  assert.equal(stats()['oldest-waiting-ms'], 0)
  client.timeMs += 5_000
  assert.equal(stats()['oldest-waiting-ms'], 4_000)
  client.call('del', 'q')
  q('schedule', 'tick', '* * * * *', 'UTC', client.timeMs + 2_000, '')
  client.timeMs += 5_000
  assert.equal(stats()['oldest-waiting-ms'], 3_000)
})

test('a claim ends at 1 MiB of data, and promotes at most 1,000 jobs', () => {
  const { client, q, claim } = start(createKvClient())
  for (const bytes of [2 ** 20, 500_000, 500_000, 500_000]) q('add', 'x'.repeat(bytes))
  assert.deepEqual(
    [claim(), claim(), claim()].map(({ jobs }) => jobs.length),
    [1, 2, 1],
  )
  for (let at = 0; at < 1_000; at++) q('add', 'early', 'delay', 1)
  q('add', 'late', 'delay', 2, 'priority', 1)
  client.timeMs += 2
  assert.deepEqual([claim(1).data, claim(1).data], [['early'], ['late']])
})

test('a tick fires once, runs do not overlap, and missed ticks collapse', () => {
  const { client, q, claim, stats } = start()
  assert.equal(q('schedule', 's', '* * * * *', 'UTC', client.timeMs + 10, 'd'), 1)
  assert.equal(q('schedule', 's', '* * * * *', 'UTC', client.timeMs + 99, 'd'), 0)
  assert.deepEqual(claim().schedules, [])
  for (const isLast of [false, false, false, true]) {
    client.timeMs += 10
    const fire = ['s', claim().schedules[0]?.[3], isLast ? 0 : client.timeMs + 10]
    assert.equal(typeof q('fire', ...fire), 'string')
    assert.equal(q('fire', ...fire), null)
  }
  assert.partialDeepStrictEqual(stats(), { active: 1, waiting: 1 })
  assert.equal(q('unschedule', 's'), 0)
  checkKeyRecords(client.host.records())
})

test('invalid arguments, and commands on a missing queue, write nothing', () => {
  const { client, q, claim } = start()
  const invalid = `add d delay -1,add d at 1e30,add d attempts 0,add d order,add d x y,add d id 9007199254740991,claim 0 1
    claim 1 0,renew 1 1 1 1,complete 1 1 1,complete each 1,release 1 1 retry 1,list done,list failed z,wait -1 0
    schedule s c z 0 d,add d dedupe ${'k'.repeat(1_025)},add ${'x'.repeat(2 ** 20 + 1)}`
  for (const line of invalid.split(/,|\n */))
    assert(isError(q(...(line.split(' ') as [string]))), line.slice(0, 40))
  assert.deepEqual([claim().jobs, q('get', 'x'), q('retry', -1), q('remove', 1)], [[], null, 0, 0])
  assert.deepEqual(client.host.records(), [])
})

test('oversized data refuses only its own job of a batch', () => {
  const { q, claim } = start(createKvClient({ maxValueBytes: 4 }))
  const replies = q('add', 'job', 'job', 'large', 'job', 'b', 'priority', 1) as Reply[]
  assert.deepEqual(
    [replies.map(isError), claim().data],
    [
      [false, true, false],
      ['b', 'job'],
    ],
  )
})

test('only the commands that add are refused on a full disk', () => {
  const refused = QUEUE_COMMANDS.filter(({ info }) => info.flags.includes('denyoom')).map(
    ({ info }) => info.name,
  )
  assert.deepEqual(refused, ['holdfast.qadd', 'holdfast.qschedule', 'holdfast.qfire', 'holdfast.qenqueue'])
})

/** Runs seeded random commands. The format fixture holds the records of seed 1, so these steps must not change. */
function randomQueue(seed: number, isCold: boolean): ReturnType<typeof start> {
  const queue = start(createKvClient({ isCold }))
  const { client, q, claim } = queue
  client.machineVersion = 5
  let draws = 0
  const below = (end: number): number =>
    createHash('sha1').update(`${seed} ${draws++}`).digest().readUInt32BE() % end
  const maybe = (...option: unknown[]): unknown[] => (below(3) === 0 ? option : [])
  const ids: Reply[] = []
  const leases: unknown[][] = [[0, 0]]
  const lease = (): unknown[] => leases.at(-1 - below(Math.min(12, leases.length))) as unknown[]
  const add = (): unknown => {
    const keys = [...maybe('order', 'o'.repeat(1 + 70 * below(6))), ...maybe('dedupe', below(20))]
    const options = [
      ...maybe('delay', below(9_000)),
      ...maybe('priority', below(5) - 2),
      ...maybe('attempts', 1),
    ]
    return ids.push(q('add', 'd'.repeat(below(20) === 0 ? 5_000 : below(40)), ...keys, ...options))
  }
  const steps = [
    () => [add(), add(), add(), add()],
    () => {
      const { token, jobs, schedules } = claim(1 + below(6))
      leases.push(...jobs.map(([id]) => [id, token]))
      for (const [name, , , revision] of schedules) q('fire', name, revision, client.timeMs + 700)
    },
    () => q('complete', 'each', ...lease(), ...lease(), ...lease()),
    () => q('renew', 2_000, ...lease(), ...lease()),
    () =>
      q(
        'release',
        ...lease(),
        ...([
          ['retry', below(500), 'e'],
          ['defer', 0],
          ['fail', 'f'],
        ][below(3)] ?? []),
      ),
    () => (below(2) === 0 ? q('retry', lease()[0]) : q('remove', ids[below(ids.length + 1)])),
    () =>
      below(4) === 0
        ? q('unschedule', below(20))
        : q('schedule', below(20), '* * * * *', 'UTC', client.timeMs + 1, below(2)),
  ]
  for (let step = 1; step <= 800; step++) {
    client.timeMs += below(30)
    steps[below(steps.length)]?.()
    if (step % 100 === 0) checkKeyRecords(client.host.records())
  }
  return queue
}

test('the stored records match the format fixture, with and without cache misses', () => {
  const path = new URL('../../../../../test/compatibility/fixtures/queue-1.json.gz', import.meta.url)
  for (const isCold of [false, true])
    assert.deepEqual(
      randomQueue(1, isCold).client.host.records(),
      JSON.parse(gunzipSync(readFileSync(path)).toString()),
    )
})

for (const seed of [2, 3]) {
  test(`a random queue can be listed, copied, replayed from a backup and drained (seed ${seed})`, () => {
    const { client, q, claim, list, stats } = randomQueue(seed, seed === 2)
    for (const state of STATES)
      assert.equal(list(state).filter((job) => job[2] === state).length, stats()[state] || -1, state)
    const replay = new RecordReplay('old:', null)
    const commands = [
      ...client.host.records().flatMap((record) => replay.commandsFor(record)),
      ...replay.finish(),
    ]
    for (const [name = '', ...args] of commands) assert(!isError(client.call(name.toLowerCase(), ...args)))
    client.call('copy', 'q', 'copy')
    const [restored, copy] = [start(client, 'old:q'), start(client, 'copy')]
    assert.deepEqual(restored.list('schedules'), list('schedules'))
    for (const job of STATES.flatMap((state) => list(state))) {
      assert.deepEqual(copy.q('get', job[0]), job)
      assert.deepEqual(
        restored.q('get', job[0]),
        job[2] === 'active' ? job.with(2, 'waiting').with(3, job[3] - 1) : job,
      )
    }
    assert.match(showReply(client.call('dump', 'q')), /cannot hold a queue/)
    assert(Number(client.call('memory|usage', 'usage', 'q')) > 10_000)
    client.timeMs += 10_000
    for (let batch = claim(); batch.jobs.length > 0; batch = claim())
      q('complete', 'each', ...batch.jobs.flatMap(([id]) => [id, batch.token]))
    assert.partialDeepStrictEqual(stats(), { waiting: 0, delayed: 0, active: 0 })
    checkKeyRecords(client.host.records())
  })
}

test('a job behind 100,000 of another order key is in the first claim, and each command reads a few pages', () => {
  const { q, claim } = start(createKvClient({ readBytesMax: 32_000 }))
  const add = Array.from({ length: 1_000 }, () => ['job', 'bulk', 'order', 'a'])
    .flat()
    .slice(1)
  for (let at = 0; at < 100; at++) q('add', ...add)
  assert.equal(
    BigInt(q('add', 'other', 'order', 'b') as string) >> 14n,
    BigInt((TEST_START_MS * 1_000) / 16 + 100_000),
  )
  const { data, jobs, token } = claim()
  assert.deepEqual(data, ['bulk', 'other'])
  q('add', 'next', 'order', 'c')
  assert.equal(q('complete', jobs[0]?.[0], token), 1)
  assert.deepEqual(claim().data, ['next', 'bulk'])
})
