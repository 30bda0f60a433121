/** Directed cases of the writer's lease. The random ones are in run-handover.test.ts. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Cancellation } from '../../src/base/cancellation.ts'
import { sleep } from '../../src/env/clock.ts'
import { internalCommand } from '../../src/redis/data-request.ts'
import { JOB_GRACE_MS } from '../../src/server/backup/handover/running-jobs.ts'
import { PROBE_MS, TAKEOVER_MS } from '../../src/server/backup/lease/writer-lease.ts'
import { findNotReady } from '../../src/server/monitoring/http/http-routes.ts'
import {
  administer,
  faultsOf,
  isUpload,
  prepare,
  sessionOf,
  statusOf,
  unreachable,
} from './handover-fixture.ts'
import { type Instance, Instances, type Row } from './instances.ts'

/** Waits until the added group exists, and starts to move half of the key slots to it. */
async function moveSlots(world: Instances, instance: Instance): Promise<void> {
  await world.cluster.run(5_000)
  await administer(world, instance, 'HOLDFAST.PLACEMENT', 'MOVE', '0', '8191', '2', 'FORCE')
}

test('a successor has every write, and the replaced instance refuses calls and is not ready', async () => {
  const { world, first, row, insert, rowsOf } = await prepare()
  const next = await world.deploy()
  assert.deepEqual(await rowsOf(next), [row])
  await assert.rejects(insert(first), /another instance has taken over/)
  await assert.rejects(rowsOf(first), /another instance has taken over/)
  assert.match(findNotReady(statusOf(first)).join(), /another instance has taken over/)
  await world.settle(world.stop(first))
  assert((await insert(next)).id < 2 ** 30, 'a handover skips no IDs')
})

test('a start continues the history, and its first write survives a crash', async () => {
  const { world, first, row, insert, rowsOf, manifests } = await prepare()
  await world.settle(world.stop(first))
  const before = await manifests()
  const second = await world.deploy()
  const added = await insert(second)
  world.kill(second)
  assert.deepEqual(await rowsOf(await world.deploy()), [row, added])
  assert.deepEqual(await manifests(), before)
})

test("a successor's backup extends that of its predecessor", async () => {
  const { world, manifests } = await prepare()
  const next = await world.deploy()
  const backup = await world.settle(next.node.running?.backup(null, false) ?? assert.fail())
  assert.equal(backup.isFull, false)
  assert.equal(new Set((await manifests()).map(({ clusterId }) => clusterId)).size, 1)
})

test('an instance that is killed during a backup does not block the backups of its successor', async () => {
  const { world, first, row, insert, rowsOf } = await prepare()
  await world.cluster.run(2_000)
  world.onCall = ({ name, operation }) => {
    if (operation === 'put' && name.startsWith('runs/')) world.kill(first)
  }
  void first.node.running?.backup(null, true)
  await world.until('the kill', () => first.isDead)
  const second = await world.deploy()
  const added = await insert(second)
  await world.settle(second.node.running?.backup(null, false) ?? assert.fail())
  await world.settle(world.stop(second))
  assert.deepEqual(await rowsOf(await world.deploy()), [row, added])
})

test('a restart on a stale directory fails while the successor runs, and serves after its death', async () => {
  const { world, first, row, insert, rowsOf } = await prepare()
  const next = await world.deploy()
  world.kill(first)
  const refused = world.restart(first)
  await world.until('the refusal', () => refused.startFailure !== null)
  assert.match(refused.startFailure?.message ?? '', /another instance has taken over/)
  const added = await insert(next)
  world.kill(refused)
  world.kill(next)
  const restarted = world.restart(first)
  await world.until('the restart', () => restarted.servingMs !== null)
  await world.settle(world.connect(restarted))
  assert.deepEqual(await rowsOf(restarted), [row, added])
})

test('a restart does not displace an instance that took the lease during its restore', async () => {
  const { world, first, row, insert, rowsOf } = await prepare()
  const second = await world.deploy()
  world.kill(first)
  await world.settle(world.stop(second))
  const restore = Promise.withResolvers<void>()
  let isRestoring = false
  world.beforeArrival = ({ instance, name }) => {
    if (!instance.isRestart || !name.startsWith('runs/')) return null
    isRestoring = true
    return restore.promise
  }
  const late = world.restart(first)
  await world.until('the restore', () => isRestoring)
  const third = await world.deploy()
  restore.resolve()
  await world.until('the end of the start', () => late.startFailure !== null || late.servingMs !== null)
  assert.match(late.startFailure?.message ?? '', /another instance has taken over/)
  const added = await insert(third)
  assert.deepEqual(await rowsOf(third), [row, added])
})

test('two instances at the first deployment form one cluster', async () => {
  const world = new Instances({ seed: 'first' })
  const both = [world.start(), world.start()]
  for (const one of both) void world.keepCalling(one, () => 50)
  await world.cluster.run(10_000)
  assert.deepEqual(
    both.map(({ startFailure }) => startFailure),
    [null, null],
  )
  const rows = await world.settle(world.rowsOf(await world.deploy()))
  const names = new Set(rows.map(({ name }) => name))
  assert(both.flatMap(({ acknowledged }) => acknowledged).every(({ name }) => names.has(name)))
  assert(rows.length > 0)
})

test('a write that a frozen instance had accepted is not acknowledged after the takeover', async () => {
  const { world, first } = await prepare()
  const clock = first.node.clock ?? assert.fail()
  const session = first.node.running?.openKeySession() ?? assert.fail()
  const reply = session.execute(internalCommand(['set', 'late', '1']))
  // The write enters the log in this time, but the disk has not synced it.
  await world.cluster.run(0.01)
  clock.freeze()
  // Thaw before the write's deadline, which would fail it anyway.
  const next = world.start()
  await world.until('the takeover', () => next.servingMs !== null)
  clock.thaw()
  assert.notEqual(await world.settle(reply), 'ok')
  assert.match(JSON.stringify(await reply), /unknown|taken over/i)
})

test('a write is neither acknowledged nor visible before the store has it', async () => {
  const { world, first, row, rowsOf } = await prepare()
  const seen: string[] = []
  await administer(world, first, 'CONFIG', 'SET', 'notify-keyspace-events', 'KEA')
  const subscription = {
    kind: 'pattern',
    names: ['*'],
    push: () => void seen.push('event'),
    signal: new Cancellation(),
  } as const
  await world.settle(first.node.running?.subscribe(subscription) ?? assert.fail())
  const [reader, writer] = [sessionOf(first), sessionOf(first)]
  world.latencyMs = (call) => (isUpload(call) ? 400 : 10)
  const writes = [writer('set', 'key', '1'), world.insert(first)].map((call) =>
    call.then(() => seen.push('reply')),
  )
  await world.cluster.run(350)
  assert.deepEqual([seen, await world.settle(reader('get', 'key'))], [[], null])
  await world.settle(Promise.all(writes))
  assert.deepEqual([seen.includes('event'), await world.settle(reader('get', 'key'))], [true, '1'])
  world.kill(first)
  world.latencyMs = () => 10
  const next = await world.deploy()
  assert.deepEqual(await rowsOf(next), [
    row,
    ...first.acknowledged.slice(1).map(({ id, name }) => ({ id, name })),
  ])
  assert.equal(await world.settle(sessionOf(next)('get', 'key')), '1')
})

test('a lone write costs one request, and concurrent writes share one', async () => {
  const { world, first } = await prepare()
  await world.cluster.run(2_000)
  const requests: string[] = []
  world.onCall = ({ operation, name }) => void (name.startsWith('log/') && requests.push(operation))
  await world.settle(sessionOf(first)('incr', 'n'))
  await world.cluster.run(5_000)
  assert.deepEqual(requests.splice(0), ['put'])
  const caller = async (): Promise<void> => {
    const call = sessionOf(first)
    for (let count = 0; count < 10; count++) await call('incr', 'n')
  }
  await world.settle(Promise.all(Array.from({ length: 50 }, caller)))
  assert(requests.length <= 12, `${requests.length} requests`)
})

test('an upload whose reply is lost is acknowledged once', async () => {
  const { world, first } = await prepare()
  const call = sessionOf(first)
  world.bucket.setFaults((request) => {
    if (!isUpload(request)) return null
    world.bucket.setFaults(null)
    return { kind: 'loseAnswer' }
  })
  assert.deepEqual([await world.settle(call('incr', 'n')), await world.settle(call('incr', 'n'))], [1, 2])
  world.kill(first)
  assert.equal(await world.settle(sessionOf(await world.deploy())('get', 'n')), '2')
})

for (const [when, delayMs] of [
  ["before the successor's first one is replayed", TAKEOVER_MS / 2],
  ["after the successor's first one is rejected", 30_000],
] as const)
  test(`an upload that arrives ${when}`, async () => {
    const { world, first, manifests } = await prepare()
    await world.cluster.run(2_000)
    const arrivesMs = world.nowMs + delayMs
    world.latencyMs = (call) => {
      if (call.instance !== first || !isUpload(call) || first.isDead) return 10
      world.clock.setTimer(0, () => world.kill(first))
      return delayMs
    }
    void sessionOf(first)('append', 'log', 'late')
    await world.until('the kill', () => first.isDead)
    const next = await world.deploy()
    await world.settle(sessionOf(next)('append', 'log', '.next'))
    await world.cluster.run(Math.max(0, arrivesMs + 1_000 - world.nowMs))
    world.kill(next)
    const expected = delayMs < TAKEOVER_MS ? 'late.next' : '.next'
    assert.equal(await world.settle(sessionOf(await world.deploy())('get', 'log')), expected)
    assert.equal(new Set((await manifests()).map(({ clusterId }) => clusterId)).size, 1)
  })

test('a successor whose first upload finds the name taken replays that object, and then serves', async () => {
  const { world, first } = await prepare()
  await world.cluster.run(2_000)
  const late = Promise.withResolvers<void>()
  world.beforeArrival = (call) => {
    if (!isUpload(call)) return null
    if (call.instance === first) {
      world.clock.setTimer(0, () => world.kill(first))
      return late.promise
    }
    late.resolve()
    return sleep(world.clock, 50)
  }
  void sessionOf(first)('append', 'log', 'late')
  await world.until('the kill', () => first.isDead)
  assert.equal(await world.settle(sessionOf(await world.deploy())('get', 'log')), 'late')
})

test('a holder that wrongly trusts its lease commits nothing after its successor has written', async () => {
  const { world, first, lose } = await prepare()
  await world.cluster.run(2_000)
  // Without the record, the successor does not wait. The holder's renewals hang meanwhile.
  world.latencyMs = ({ instance, name }) => (instance === first && name === 'writer' ? 60_000 : 5)
  await world.cluster.run(1_100)
  const next = world.start()
  await world.until('the restore', () => next.takeover !== null)
  lose('writer')
  await world.until('the takeover', () => next.servingMs !== null)
  assert.equal(await world.settle(sessionOf(next)('incr', 'n')), 1)
  assert(first.takeover?.lease.isCurrent)
  assert.match(JSON.stringify(await world.settle(sessionOf(first)('incr', 'n'))), /outcomeUnknown/)
})

test('a frozen instance does not acknowledge an upload in the place of an expired object', async () => {
  const { world, first } = await prepare({ backup: { intervalMs: 2_000, keepMs: 2_000 } })
  const clock = first.node.clock ?? assert.fail()
  const late = { name: '', ...Promise.withResolvers<void>() }
  await world.until('no backup runs', () => statusOf(first).backup?.running === null)
  world.beforeArrival = (call) => {
    if (call.instance !== first || !isUpload(call) || late.name !== '') return null
    late.name = call.name
    world.clock.setTimer(0, () => clock.freeze())
    return late.promise
  }
  const reply = sessionOf(first)('incr', 'n')
  await world.until('the freeze', () => clock.state === 'frozen')
  const next = await world.deploy()
  void world.keepCalling(next, () => 500)
  await world.until('the expiry', () => !world.bucket.names().includes(late.name))
  late.resolve()
  await world.until('the late upload', () => world.bucket.names().includes(late.name))
  const committed = () =>
    statusOf(first)
      .groups.map(({ commit }) => commit)
      .join()
  const before = committed()
  await world.cluster.run(100)
  clock.thaw()
  assert.match(JSON.stringify(await world.settle(reply)), /outcomeUnknown/)
  await world.cluster.run(5_000)
  assert.equal(committed(), before)
  assert.equal(await world.settle(sessionOf(next)('get', 'n')), null)
})

test('a read on a lapsed lease waits for its renewal, and fails if the instance was replaced', async () => {
  const { world, first } = await prepare()
  const [clock, call] = [first.node.clock ?? assert.fail(), sessionOf(first)]
  await world.settle(call('set', 'key', 'old'))
  const readAfterFreeze = async (meanwhile: () => Promise<unknown>): Promise<string> => {
    clock.freeze()
    await meanwhile()
    clock.thaw()
    return JSON.stringify(await world.settle(call('get', 'key')))
  }
  assert.equal(await readAfterFreeze(() => world.cluster.run(60_000)), '"old"')
  const replace = async () => world.settle(sessionOf(await world.deploy())('set', 'key', 'new'))
  assert.match(await readAfterFreeze(replace), /instanceReplaced/)
})

for (const [what, withinMs] of [
  ['stops', 4_500],
  ['dies', PROBE_MS + TAKEOVER_MS + 4_000],
] as const)
  test(`a replaced instance serves again, with every write, if its successor ${what}`, async () => {
    const { world, first, row, insert, rowsOf } = await prepare()
    const next = await world.deploy()
    const { epoch } = next.takeover?.lease.record ?? assert.fail()
    await world.cluster.run(60_000)
    assert.equal(next.takeover?.lease.record.epoch, epoch, 'a live successor keeps the location')
    const added = await insert(next)
    if (what === 'dies') world.kill(next)
    else await world.settle(world.stop(next))
    await world.cluster.run(withinMs)
    assert.deepEqual([faultsOf(first), findNotReady(statusOf(first))], [[], []])
    const last = await insert(first)
    const byName = (rows: readonly Row[]) =>
      rows.toSorted((left, right) => left.name.localeCompare(right.name))
    assert.deepEqual(byName(await rowsOf(first)), byName([row, added, last]))
    world.kill(first)
    assert.deepEqual(byName(await rowsOf(await world.deploy())), byName([row, added, last]))
  })

test('a replaced instance discards the write that it could not upload', async () => {
  const { world, first } = await prepare()
  world.onCall = ({ instance }) => (instance === first ? unreachable() : undefined)
  const lost = sessionOf(first)('append', 'log', 'lost')
  const next = await world.deploy()
  await world.settle(sessionOf(next)('append', 'log', 'kept'))
  await world.settle(world.stop(next))
  world.onCall = () => {}
  await world.cluster.run(8_000)
  assert.match(JSON.stringify(await lost), /outcomeUnknown/)
  assert.equal(await world.settle(sessionOf(first)('get', 'log')), 'kept')
})

test('a starting instance loads its tables before it asks for the location', async () => {
  const { world, first, insert, rowsOf } = await prepare()
  void world.keepCalling(first, () => 100)
  const next = world.start()
  const { views } = next.node
  const finishLoad = views.finishLoad.bind(views)
  views.finishLoad = (shard) => sleep(world.clock, 20_000).then(() => finishLoad(shard))
  await world.cluster.run(19_000)
  await insert(first)
  await world.until('the start', () => next.servingMs !== null)
  await world.settle(world.connect(next))
  const rows = await rowsOf(next)
  assert(world.nowMs - (first.acknowledged.at(-1)?.timeMs ?? 0) < 2_000)
  assert.equal(rows.length, first.acknowledged.length)
})

test('a crash at any moment of a change to two groups loses nothing, in a follower and in a restore', async () => {
  const cases = [100, 500, 1_500].flatMap((crashMs) =>
    [false, true].map((isMoving) => ({ crashMs, isMoving })),
  )
  for (const { crashMs, isMoving } of cases) {
    const { world, first, row, rowsOf } = await prepare()
    const second = await world.deploy()
    const keys = ['a', 'b', 'c', 'd']
    for (const key of keys) await world.settle(sessionOf(second)('set', key, key))
    await administer(world, second, 'HOLDFAST.PLACEMENT', 'ADDGROUP')
    if (isMoving) await moveSlots(world, second)
    void Promise.allSettled([second.node.running?.backup(null, false)])
    await world.cluster.run(crashMs)
    world.kill(second)
    await world.cluster.run(PROBE_MS + TAKEOVER_MS + 10_000)
    const check = async (instance: Instance): Promise<void> => {
      for (const key of keys) assert.equal(await world.settle(sessionOf(instance)('get', key)), key)
      assert.deepEqual(
        [await rowsOf(instance), statusOf(instance).groups.length],
        [[row], 3],
        `${crashMs} ms`,
      )
    }
    await check(first)
    await check(await world.deploy())
  }
})

test('a new history begins on a state in which slots are moving', async () => {
  const { world, first, row, rowsOf, lose } = await prepare()
  const keys = ['a', 'b', 'c', 'd']
  for (const key of keys) await world.settle(sessionOf(first)('set', key, key))
  await administer(world, first, 'HOLDFAST.PLACEMENT', 'ADDGROUP')
  await moveSlots(world, first)
  await world.until('a move begins', () => statusOf(first).moves > 0)
  await world.cluster.run(60)
  assert.notEqual(statusOf(first).moves, 0)
  world.kill(first)
  // Without the record, a start does not continue the log.
  lose('writer')
  const next = await world.deploy()
  for (const key of keys) assert.equal(await world.settle(sessionOf(next)('get', key)), key)
  assert.deepEqual(await rowsOf(next), [row])
})

for (const [what, runMs] of [
  ['finishes', 2_000],
  ['returns without using an attempt', 60_000],
] as const)
  test(`a job that runs during a handover ${what}`, async () => {
    const { world, first } = await prepare()
    const queueOf = ({ db }: Instance) => (db ?? assert.fail()).queues.get('jobs')
    const runs: string[] = []
    const work = (instance: Instance, ms: number) =>
      queueOf(instance).work(
        async ({ attempt, signal }) => {
          runs.push(`start ${instance.name} ${attempt}`)
          const aborted = new Promise((resolve) => signal.addEventListener('abort', () => resolve('abort')))
          runs.push(String(await Promise.race([aborted, sleep(world.clock, ms).then(() => 'end')])))
        },
        { onError: () => {} },
      )
    await world.settle(queueOf(first).add('job', { maxAttempts: 1 }))
    work(first, runMs)
    await world.until('the job starts', () => runs.length > 0)
    const next = await world.deploy()
    work(next, 10)
    await world.cluster.run(45_000)
    const ends = runMs < JOB_GRACE_MS ? ['end'] : ['abort', `start ${next.name} 1`, 'end']
    assert.deepEqual(runs, [`start ${first.name} 1`, ...ends])
    const { completed, failed } = await world.settle(queueOf(next).stats())
    assert.deepEqual({ completed, failed }, { completed: 1, failed: 0 })
  })

test('a job whose write a handover refuses keeps its only attempt', async () => {
  const { world, first } = await prepare()
  const db = first.db ?? assert.fail()
  for (let job = 0; job < 8; job++) await world.settle(db.queues.get('jobs').add(job, { maxAttempts: 1 }))
  let writes = 0
  // With these pauses, some handlers write while the handover still waits for the writes of others.
  const handler = async ({ data }: { data: unknown }): Promise<void> => {
    for (; ; writes++) {
      await db.keys.increment('progress')
      await sleep(world.clock, 7 * Number(data))
    }
  }
  db.queues.get('jobs').work(handler, { concurrency: 8, onError: () => {} })
  await world.until('the jobs write', () => writes > 8)
  const next = await world.deploy()
  const { waiting, delayed, failed } = await world.settle(
    (next.db ?? assert.fail()).queues.get('jobs').stats(),
  )
  assert.deepEqual([waiting + delayed, failed], [8, 0])
})

test('a backup that a frozen instance completes after the takeover is not stored', async () => {
  const { world, first, manifests } = await prepare()
  const clock = first.node.clock ?? assert.fail()
  let jobWrites = 0
  // The third write of the job's lease is the last step before the manifest.
  world.onCall = ({ instance, operation, name }) => {
    if (instance === first && operation === 'put' && name === 'job' && ++jobWrites === 3)
      world.clock.setTimer(1, () => clock.freeze())
  }
  const backup = Promise.allSettled([first.node.running?.backup(null, true)])
  await world.until('the freeze', () => clock.state === 'frozen')
  await world.deploy()
  const before = await manifests()
  clock.thaw()
  await world.settle(backup)
  assert.deepEqual(await manifests(), before)
})

test('a handover right after the clock was set back loses nothing', async () => {
  const { world, first, row, insert, rowsOf } = await prepare()
  first.node.clock?.jump(-90_000)
  const added = await insert(first)
  await world.settle(world.stop(first))
  assert.deepEqual(await rowsOf(await world.deploy()), [row, added])
})
