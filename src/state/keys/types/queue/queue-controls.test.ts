/** Limits, groups, batches and crash isolation on the state machine alone. */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { test } from 'node:test'
import { createKvClient } from '../../../../../test/support/kv-client.ts'
import { checkKeyRecords } from '../../../../../test/support/kv-invariants.ts'
import { STATES, start } from '../../../../../test/support/queue-client.ts'
import { RecordReplay } from '../../replay/replay-records.ts'
import { isError, type Reply } from '../../reply.ts'
import { slotOf } from '../../slot.ts'

type TestQueue = ReturnType<typeof start>

/** The first letter of each job names its group; `u` has none. */
function addGrouped({ q }: TestQueue, jobs: string): Reply[] {
  return jobs
    .split(' ')
    .map((data) => q('enqueue', data, ...(data.startsWith('u') ? [] : ['group', data[0]])))
}

function clear({ q }: Pick<TestQueue, 'q'>, state: string, cursor = '0'): number {
  const [next, removed] = q('clear', state, cursor) as [string, number]
  return removed + (next === '0' ? 0 : clear({ q }, state, next))
}

test('IDs differ between queues and databases, and earlier jobs keep theirs', () => {
  const { client, q, claim } = start()
  client.machineVersion = 5
  const old = q('add', 'old')
  client.machineVersion = 6
  client.timeMs += 1
  const ids = [q('add', 'a'), start(client, 'other').q('add', 'b')]
  client.database = 1
  ids.push(q('add', 'c'))
  client.database = 0
  assert.equal(new Set(ids).size, 3)
  assert.equal(q('remove', ids[1]), 0)
  assert.deepEqual(
    claim().jobs.map(([id]) => id),
    [old, ids[0]],
  )
  assert.equal(q('remove', Number(ids[0])), 1)
})

test('IDs are distinct 64-bit integers, and still name their jobs after rounding to a double', () => {
  const { client } = start()
  const names = Array.from({ length: 4_000 }, (_, at) => `q${at}`)
  const outermost = names.filter((name) => slotOf(name) < 40 || slotOf(name) > 16_340)
  const ids = new Set<string>()
  for (const name of ['{a}1', '{a}2', '{a}1', ...outermost]) {
    const { q } = start(client, name)
    for (const id of q('add', 1, 'job', 2, 'job', 3) as string[]) {
      assert.equal(String(BigInt.asIntN(64, BigInt(id))), id)
      assert.equal((q('get', Number(id)) as Reply[])[0], id)
      ids.add(id)
    }
    client.call('del', name)
  }
  assert(outermost.length > 5)
  assert.equal(ids.size, 3 * (3 + outermost.length))
})

for (const count of [1, 100])
  test(`groups and ungrouped jobs take turns within a priority (claims of ${count})`, () => {
    const queue = start()
    addGrouped(queue, 'u1 u2 u3 a1 a2 a3 a4 b1 b2')
    queue.q('enqueue', 'low', 'group', 'c', 'priority', -1, 'job', 'high', 'group', 'c', 'priority', 1)
    const order = Array.from({ length: 11 }, () => queue.claim(count).data).flat()
    assert.equal(order.join(' '), 'high u1 a1 b1 u2 a2 b2 u3 a3 a4 low')
  })

test('the concurrency limits and a pause apply at once when they change', () => {
  const queue = start()
  const { client, q, claim, stats } = queue
  const [a1] = addGrouped(queue, 'a1 a2 a3 a4 b1 b2')
  assert.deepEqual(
    [1, 1].map((limit) => q('configure', 'group-concurrency', limit)),
    [1, 0],
  )
  const { data, token, nextMs } = claim()
  assert.deepEqual([data, nextMs], [['a1', 'b1'], client.timeMs + 1_000])
  q('configure', 'group-concurrency', 3, 'concurrency', 3)
  assert.deepEqual([claim().data, stats()['next-ms']], [['a2'], nextMs])
  q('configure', 'group-concurrency', 1, 'concurrency', 0)
  q('complete', a1, token)
  assert.deepEqual(claim().data, [])
  q('configure', 'group-concurrency', 0, 'paused', 1)
  client.timeMs += 500
  assert.deepEqual([claim().data, q('wait', nextMs, 0), stats()['oldest-waiting-ms']], [[], null, 500])
  q('configure', 'paused', 0)
  assert.deepEqual([q('wait', nextMs, 0), claim().data], [0, ['b2', 'a3', 'a4']])
})

test('the rate limit is a sliding window, and tells workers when to claim', () => {
  const queue = start()
  const { client, q, claim } = queue
  const startMs = client.timeMs
  addGrouped(queue, 'u u u u a a a a')
  q('configure', 'rate-max', 3, 'rate-ms', 100)
  claim(1)
  const claims = [60, 99, 100, 159, 160].map((ms) => {
    client.timeMs = startMs + ms
    const { jobs, nextMs } = claim()
    return `${jobs.length} until ${Number(nextMs) - startMs}`
  })
  assert.deepEqual(claims, ['2 until 100', '0 until 100', '1 until 160', '0 until 160', '2 until 200'])
})

test('a final job waits for a retried job, and is released once', () => {
  const { q, claim } = start()
  const final = q('enqueue', 'final', 'batch', 3)
  const [a, b, c] = ['a', 'b', 'c'].map((data) => q('enqueue', data, 'final', final))
  const { token } = claim()
  q('release', a, token, 'fail', 'no')
  q('retry', a)
  q('complete', b, token)
  q('remove', c)
  const second = claim()
  assert.deepEqual([second.data, (q('get', final) as Reply[])[7]], [['a'], [3, 1, 0, 1]])
  q('release', a, second.token, 'fail', 'no')
  assert.deepEqual(claim().jobs[0]?.[7], [3, 1, 1, 1])
  q('retry', a)
  assert.equal(q('complete', a, claim().token), 1)
  assert.deepEqual(claim().data, [])
})

/** Returns the IDs of the final job and of the two others. */
function addBatch({ q }: TestQueue, name: string, ...options: unknown[]): string[] {
  const jobs = [1, 2].flatMap((at) => ['job', name + at, ...options, 'final', 'last'])
  return q('enqueue', name.toUpperCase(), ...options, 'batch', 2, ...jobs) as string[]
}

for (const [version, options, expected] of [
  [7, ['order', 'k'], 'a1 a2 A b1 b2 B'],
  [7, ['group', 'g'], 'a1 a2 A b1 b2 B'],
  [7, ['delay', 5], 'a1 a2 A b1 b2 B'],
  [7, [], 'a1 a2 A b1 b2 B'],
  [6, ['order', 'k'], 'a1 a2 b1 A b2 B'],
  [6, [], 'a1 a2 b1 b2 A B'],
] as const)
  test(`at cluster version ${version}, batches with [${options.join(' ')}] run as ${expected}`, () => {
    const queue = start()
    queue.client.machineVersion = version
    for (const name of ['a', 'b']) addBatch(queue, name, ...options)
    queue.client.timeMs += 10
    const order = Array.from({ length: 6 }, () => {
      const { jobs, token, data } = queue.claim(1)
      if (data[0] === 'a2') queue.q('release', jobs[0]?.[0], token, 'fail', 'no')
      else queue.q('complete', jobs[0]?.[0], token)
      return data
    })
    assert.equal(order.join(' '), expected)
  })

for (const state of ['ready', 'failed', 'deferred', 'expired'])
  test(`a ${state} final job waits for a retried job, and gets the current counts`, () => {
    const queue = start()
    const { client, q, claim } = queue
    const [final, a1, a2] = addBatch(queue, 'a')
    const first = claim().token
    q('complete', a1, first)
    q('release', a2, first, 'fail', 'no')
    const token = state === 'ready' ? 0 : claim().token
    if (state === 'failed') q('release', final, token, 'fail', 'incomplete')
    q('retry', a2)
    if (state === 'failed') q('retry', final)
    if (state === 'deferred') q('release', final, token, 'defer', 0)
    client.timeMs += 2_000
    const retried = claim()
    assert.deepEqual(retried.data, ['a2'])
    q('complete', a2, retried.token)
    assert.deepEqual(
      claim().jobs.map((job) => job[7]),
      [[2, 2, 0, 0]],
    )
    checkKeyRecords(client.host.records())
  })

test('a final job whose lease expires with that of a retried job counts its failure', () => {
  const { client, q, claim } = start()
  const [, id] = q('enqueue', 'A', 'batch', 1, 'job', 'a', 'attempts', 1, 'final', 'last') as string[]
  q('release', id, claim().token, 'fail', 'no')
  claim()
  q('retry', id)
  claim()
  client.timeMs += 2_000
  assert.deepEqual(
    claim().jobs.map((job) => job[7]),
    [[1, 0, 1, 0]],
  )
})

test('a last attempt counts only once it has started, and the start of a suspect counts towards the rate', () => {
  const { client, q, claim, stats } = start()
  const id = q('add', 'a', 'attempts', 1)
  const claimAfterGrace = () => {
    client.timeMs += 1_000
    assert.deepEqual(claim(9, 'lease').data, [])
    client.timeMs += 3_000
    return claim(9, 'lease')
  }
  claim(9, 'lease')
  for (let lost = 0; lost < 3; lost++) assert.deepEqual(claimAfterGrace().risks, ['last-attempt'])
  assert.equal(q('start', id, claimAfterGrace().token), 0)
  assert.deepEqual([claimAfterGrace().data, q('retry', id)], [[], 1])
  q('configure', 'rate-max', 1, 'rate-ms', 300)
  assert.equal(q('start', id, claim(9, 'lease').token), 300)
  const { token, risks } = claimAfterGrace()
  assert.deepEqual([risks, q('start', id, token)], [['suspect'], 300])
  client.timeMs += 300
  assert.equal(q('start', id, token), 0)
  assert.deepEqual([claimAfterGrace().data, stats()['failed']], [[], 1])
})

test('invalid settings and batches write nothing', () => {
  const { client, q } = start(createKvClient({ maxValueBytes: 4 }))
  const invalid = `configure paused 2,configure paused 1 concurrency,configure rate-max 1,configure x 1,clear done 0
    clear failed 01,enqueue d batch -1,enqueue d batch 1 dedupe k,enqueue d batch 1 job large final last,add d group g
    enqueue d batch 1 final 1,enqueue d id 1.5,schedule s c z 1 d delay 1,schedule s c z 1 d attempts,start 1 1`
  for (const line of invalid.split(/,|\n */)) assert(isError(q(...(line.split(' ') as [string]))), line)
  assert.deepEqual(client.host.records(), [])
})

function randomQueue(seed: number, isCold: boolean): TestQueue {
  const queue = start(createKvClient({ isCold }))
  const { client, q, claim, stats } = queue
  let draws = 0
  const below = (end: number): number =>
    createHash('sha1').update(`${seed} ${draws++}`).digest().readUInt32BE() % end
  const maybe = (...option: unknown[]): unknown[] => (below(3) === 0 ? option : [])
  const job = (): unknown[] => [
    'd'.repeat(below(200)),
    ...(below(4) === 0 ? [] : ['group', 'g'.repeat(1 + 60 * below(7))]),
    ...[
      maybe('order', below(5)),
      maybe('delay', below(3_000)),
      maybe('priority', below(3)),
      maybe('attempts', 1),
    ].flat(),
  ]
  const leases: unknown[][] = [[0, 0]]
  const lease = (): unknown[] => leases.at(-1 - below(Math.min(8, leases.length))) as unknown[]
  const take = (): void => {
    const nextMs = stats()['next-ms'] ?? Infinity
    const { jobs, token } = claim(1 + below(8), below(4) === 0 ? 'claim' : 'lease')
    assert(nextMs === 0 ? jobs.length > 0 : nextMs <= client.timeMs || jobs.length === 0, 'next-ms is wrong')
    leases.push(...jobs.map(([id]) => [id, token]))
  }
  const steps = [
    () => q('enqueue', ...job(), ...maybe('dedupe', below(9))),
    () =>
      q('enqueue', ...job(), 'batch', 2, 'job', ...job(), 'final', 'last', 'job', ...job(), 'final', 'last'),
    take,
    take,
    () => q('complete', 'each', ...lease(), ...lease(), ...lease()),
    () => q('release', ...lease(), 'retry', below(2) * 200, 'e'),
    () => [q('start', ...lease()), q('renew', 500, ...lease())],
    () => q(below(2) === 0 ? 'retry' : 'remove', lease()[0]),
    () =>
      q(
        'configure',
        'group-concurrency',
        below(3),
        'concurrency',
        10 * below(4),
        'rate-max',
        9,
        'rate-ms',
        400,
      ),
  ]
  for (let step = 1; step <= 500; step++) {
    client.timeMs += below(40)
    steps[below(steps.length)]?.()
    if (step % 50 === 0) checkKeyRecords(client.host.records())
  }
  return queue
}

test('cache misses do not change the records of a random queue', () => {
  assert.deepEqual(randomQueue(1, true).client.host.records(), randomQueue(1, false).client.host.records())
})

test('a random queue can be replayed from a backup, cleared and drained', () => {
  const { client, q, claim, list, stats } = randomQueue(2, false)
  q('schedule', 's', '* * * * *', 'UTC', 2 ** 46, 'd', 'attempts', 2, 'group', 'g')
  const replay = new RecordReplay('old:', null)
  const commands = [
    ...client.host.records().flatMap((record) => replay.commandsFor(record)),
    ...replay.finish(),
  ]
  for (const [name = '', ...args] of commands) assert(!isError(client.call(name.toLowerCase(), ...args)))
  const restored = start(client, 'old:q')
  assert.deepEqual([restored.list('schedules'), restored.stats()['rate-ms']], [list('schedules'), 400])
  for (const job of STATES.flatMap((state) => list(state)))
    assert.deepEqual((restored.q('get', job[0]) as Reply[]).slice(4), job.slice(4))
  for (const state of STATES) {
    const before = list(state).filter((job) => state !== 'waiting' || !job[7])
    assert(clear({ q }, state) >= before.length && before.length > 0, state)
    assert.deepEqual(
      before.filter(([id]) => q('get', id) !== null),
      [],
    )
    checkKeyRecords(client.host.records())
  }
  q('configure', 'rate-max', 0, 'rate-ms', 0)
  client.timeMs += 10_000
  for (let batch = claim(); batch.jobs.length > 0; batch = claim())
    q('complete', 'each', ...batch.jobs.flatMap(([id]) => [id, batch.token]))
  assert.partialDeepStrictEqual(stats(), { waiting: 0, delayed: 0, active: 0, failed: 0 })
})
