/** The clock of a single node is wrong for a while. Durations must keep elapsing, and dates must mean real time afterwards. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Database } from '../../../src/api/api.ts'
import { examine } from '../../../src/server/monitoring/diagnosis/examine.ts'
import type { NodeStatus } from '../../../src/server/monitoring/node-status.ts'
import { ShardSchedule } from '../../../src/server/tables/compaction/shard-schedule.ts'
import { RedisClient } from '../../cluster/redis-client.ts'
import { REDIS_PORT, type SimNode } from '../../cluster/sim-node.ts'
import { createSimClock, WALL_START_MS } from '../../world/clock.ts'
import { type ConnectScenario, runConnected } from './connect-scenario.ts'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
const SEEDS = Number(process.env['CLOCK_SEEDS'] ?? 3)

class Host {
  readonly node: SimNode
  readonly db: Database
  readonly wait: ConnectScenario['wait']
  readonly cluster: ConnectScenario['cluster']
  readonly #skewClient: ConnectScenario['skewClock']
  #errorMs = 0

  constructor({ cluster, wait, skewClock }: ConnectScenario, db: Database) {
    this.node = cluster.nodes[0] as SimNode
    this.db = db
    this.wait = wait
    this.cluster = cluster
    this.#skewClient = skewClock
  }

  get nowMs(): number {
    return Math.floor(WALL_START_MS + this.cluster.scheduler.nowMs + this.#errorMs)
  }

  get status(): NodeStatus {
    return this.node.running?.status() ?? assert.fail('the node is down')
  }

  /** Sets the clock that the node and the application share. */
  setError(errorMs: number): void {
    this.node.clock?.jump(errorMs - this.#errorMs)
    this.#skewClient(errorMs)
    this.#errorMs = errorMs
  }

  async writeWithError(errorMs: number): Promise<void> {
    this.setError(errorMs)
    await this.db.keys.set('during', 'kept')
    await this.wait(2_000)
    this.setError(0)
  }

  async restart(downMs: number, errorMs = this.#errorMs): Promise<void> {
    this.node.crash('reset', true)
    await this.wait(downMs)
    this.setError(errorMs)
    this.node.start()
    this.node.clock?.jump(errorMs)
    while (this.node.running === null) await this.wait(50)
  }

  async acceptClock(): Promise<void> {
    const { network, scheduler } = this.cluster
    const client = new RedisClient(network.attach(`operator-${scheduler.nowMs}`, createSimClock(scheduler)))
    await client.connect(this.node.host, REDIS_PORT)
    assert.equal((await client.call('HOLDFAST.PLACEMENT', 'ACCEPTCLOCK')).kind, 'bulk')
    client.close()
  }

  async assertTtl(key: string, expectedMs: number, toleranceMs = 2_000): Promise<void> {
    const ttlMs = Number(await this.db.keys.command('PTTL', key))
    assert(Math.abs(ttlMs - expectedMs) <= toleranceMs, `the TTL of ${key} is ${ttlMs}, not ${expectedMs}`)
  }
}

function onHost(seed: string, script: (host: Host) => Promise<void>): Promise<void> {
  const options = { seed, nodes: 1, clock: { skewMsMax: 0, driftPerMillionMax: 0 } }
  return runConnected(options, async (scenario) => {
    const db = await scenario.connect()
    await script(new Host(scenario, db))
    await db.close()
  })
}

/** Sets a deadline of every kind two seconds ahead, and checks that each passes neither early nor late. */
async function assertTimePasses({ db, wait, nowMs }: Host, name: string): Promise<void> {
  const due = new Date(nowMs + 2_000)
  const [queue, limited] = [db.queues.get<string>(name), db.queues.get<string>(`${name}-limited`)]
  const rows = await db.tables.create(name, { schema: { until: 'date' }, expiryField: 'until' })
  await rows.insert([
    { id: 1, until: due },
    { id: 2, until: due },
  ])
  assert.equal(await rows.delete([2]), 1)
  await db.keys.set('ttl', 1, { ttlMs: 2_000 })
  await db.keys.command('SET', 'date', 1, 'PXAT', due.getTime())
  await queue.add('delayed', { delayMs: 2_000 })
  await queue.add('dated', { runAt: due })
  await queue.add('abandoned')
  await db.keys.command('HOLDFAST.QCLAIM', name, 1, 2_000)
  await queue.add('retried')
  await limited.configure({ rate: { max: 1, perMs: 2_000 } })
  for (const data of ['first', 'limited']) await limited.add(data)
  const done: string[] = []
  const workers = [queue, limited].map((one) =>
    one.work(
      ({ data, attempt }) => {
        if (data === 'retried' && attempt === 1) throw new Error('once')
        done.push(data)
      },
      { backoffMs: () => 2_000, onError: () => {} },
    ),
  )
  const state = async () => [
    await db.keys.command('EXISTS', 'ttl', 'date'),
    await rows.count(),
    done.toSorted().join(),
  ]
  await wait(1_000)
  assert.deepEqual(await state(), [2, 1, 'first'])
  await wait(2_000)
  assert.deepEqual(await state(), [0, 0, 'abandoned,dated,delayed,first,limited,retried'])
  for (const worker of workers) await worker.stop()
}

for (const errorMs of [2 * HOUR_MS, 2 * DAY_MS, -2 * DAY_MS]) {
  test(`deadlines pass on time after the clock was wrong by ${errorMs / HOUR_MS} hours, also after a restart`, () =>
    onHost('sole clock', async (host) => {
      let ticks = 0
      const cron = host.db.queues.get('cron')
      await cron.schedule('tick', { cron: '* * * * * *', data: 1 })
      cron.work(() => void ticks++, { onError: () => {} })
      await host.writeWithError(errorMs)
      await host.wait(1_000)
      ticks = 0
      await assertTimePasses(host, 'corrected')
      assert(ticks >= 2 && ticks <= 5, `${ticks} ticks`)
      await host.db.keys.set('lasting', 1, { ttlMs: 60_000 })
      await host.restart(15_000)
      await host.assertTtl('lasting', 45_000)
      await assertTimePasses(host, 'restarted')
      assert.equal(await host.db.keys.get('during'), 'kept')
    }))
}

test("pipelined writes succeed once each while only the node's clock is two days ahead", () =>
  onHost('pipelined', async ({ db, node }) => {
    await db.keys.set('known', 0)
    node.clock?.jump(2 * DAY_MS)
    // The handle's session has a record in the slot of `known`, and none in the other slots.
    const keys = ['first', 'known', 'second', 'known']
    assert.deepEqual(await Promise.all(keys.map((key) => db.keys.command('INCR', key))), [1, 1, 1, 2])
  }))

test('a daily schedule runs once and on time after the clock was set back twice', () =>
  onHost('daily', async (host) => {
    const due = new Date(Math.floor(host.nowMs / 1_000) * 1_000 + 4_000)
    const cron = `${due.getUTCSeconds()} ${due.getUTCMinutes()} ${due.getUTCHours()} * * *`
    const queue = host.db.queues.get('reports')
    const secondsLate: number[] = []
    await queue.schedule('daily', { cron, timeZone: 'UTC', data: 1 })
    queue.work(() => void secondsLate.push(Math.floor((host.nowMs - due.getTime()) / 1_000)))
    host.setError(-10_000)
    // A change of the data keeps the pending tick.
    await queue.schedule('daily', { cron, timeZone: 'UTC', data: 2 })
    await host.wait(8_000)
    host.setError(-20_000)
    await host.wait(20_000)
    assert.deepEqual(secondsLate, [0])
  }))

test('a frequent schedule keeps its period after the clock was set back by more than that', () =>
  onHost('frequent', async (host) => {
    const queue = host.db.queues.get('polls')
    const ticksMs: number[] = []
    await queue.schedule('poll', { cron: '*/3 * * * * *', data: 1 })
    queue.work(({ runAt }) => void ticksMs.push(runAt.getTime()))
    while (ticksMs.length < 4) await host.wait(100)
    host.setError(-10_500)
    await host.wait(12_000)
    const secondsOf = (ms: number) => (ms - (ticksMs[0] as number)) / 1_000
    assert.deepEqual(ticksMs.map(secondsOf), [0, 3, 6, 9, 3, 6, 9])
  }))

test('a tick fires at once if the clock is corrected between the claim and QFIRE', () =>
  onHost('corrected claim', async (host) => {
    host.setError(-20_000)
    await host.wait(1_000)
    const queue = host.db.queues.get<string>('polls')
    await queue.schedule('poll', { cron: '*/3 * * * * *', data: 'tick' })
    await queue.add('correct')
    await host.wait(3_100)
    const [done, errors]: [string[], unknown[]] = [[], []]
    // One claim returns both the job and the due schedule. The worker starts the job before it fires the tick.
    queue.work(
      ({ data }) => {
        if (data === 'correct') host.setError(0)
        done.push(data)
      },
      { onError: (error) => errors.push(error) },
    )
    await host.wait(500)
    assert.deepEqual(errors, [])
    assert.deepEqual(done.slice(0, 2), ['correct', 'tick'])
  }))

test('the log, an alert and doctor name the offset until the operator accepts the clock', () =>
  onHost('accept', async (host) => {
    const reports = ({ status } = host): readonly unknown[] => {
      const answer = { status, clockMs: 0, ownClockMs: 0 }
      const findings = examine(status.nodes.map((node) => ({ node, answer, silence: null, closedPorts: [] })))
      return [...findings.map(({ what }) => what), ...status.alerts.map(({ value }) => Math.round(value))]
    }
    await host.writeWithError(2 * HOUR_MS)
    await host.db.keys.set('lasting', 1, { ttlMs: DAY_MS })
    await host.wait(1_500)
    assert.deepEqual(reports(), ['the clock was set back by 2h (HoldfastClockSetBack)', 7_200])
    assert(host.cluster.log.lines.some(({ message }) => message === 'the clock was set back'))
    await host.acceptClock()
    await host.wait(1_500)
    assert.deepEqual(reports(), [])
    await host.restart(0, 8 * HOUR_MS)
    await host.assertTtl('lasting', 16 * HOUR_MS, 5_000)
    await assertTimePasses(host, 'accepted')
    assert.deepEqual(reports(), [])
  }))

test("rows live for their table's TTL after the clock was set back", ({ mock }) =>
  onHost('row life', async (host) => {
    await host.writeWithError(2 * HOUR_MS)
    const rows = await host.db.tables.create('rows', { schema: { n: 'integer' } })
    const properties = [{ key: 'collection.ttl.seconds', value: '3' }]
    await host.node.running?.milvus.execute('AlterCollection', {
      db_name: '',
      collection_name: 'rows',
      properties,
      delete_keys: [],
    })
    await rows.insert([{ id: 1, n: 1 }])
    await host.wait(2_000)
    assert.equal(await rows.count(), 1)
    // Reads must omit the expired row before compaction has written its tombstone.
    mock.method(ShardSchedule.prototype, 'run', () => Promise.resolve())
    await host.wait(2_500)
    assert.deepEqual([await rows.count(), await rows.get([1])], [0, []])
  }))

test('a worker that was idle during a suspend runs a new delayed job on time', () =>
  onHost('idle worker', async (host) => {
    const queue = host.db.queues.get<string>('jobs')
    const done: string[] = []
    queue.work(({ data }) => host.wait(100).then(() => done.push(data)), { concurrency: 2 })
    await queue.add('before')
    await host.wait(1_000)
    host.setError(2 * HOUR_MS)
    await queue.add('after', { delayMs: 200 })
    await host.wait(1_000)
    assert.deepEqual(done, ['before', 'after'])
  }))

test('a suspend counts as elapsed time, and a jump without a write leaves no offset', () =>
  onHost('suspend', async (host) => {
    await host.db.keys.set('lasting', 1, { ttlMs: DAY_MS })
    host.setError(HOUR_MS)
    await host.assertTtl('lasting', 23 * HOUR_MS)
    host.setError(0)
    await host.assertTtl('lasting', DAY_MS)
    host.setError(8 * HOUR_MS)
    await host.assertTtl('lasting', 16 * HOUR_MS)
    await assertTimePasses(host, 'resumed')
    assert.equal(host.status.clockOffsetMs, 0)
  }))

test('no key expires early when a clock that was years behind is corrected during a restart', () =>
  onHost('behind', async (host) => {
    await host.db.keys.set('lasting', 1, { ttlMs: HOUR_MS })
    await host.restart(0, -10_000 * DAY_MS)
    await assertTimePasses(host, 'behind')
    await host.restart(0, 0)
    await host.assertTtl('lasting', HOUR_MS, 8_000)
    assert.equal(host.status.clockOffsetMs, 0)
  }))

for (let seed = 1; seed <= SEEDS; seed++) {
  test(`deadlines pass on time through random jumps, crashes and acceptances (seed ${seed})`, () =>
    onHost(`jumps ${seed}`, async (host) => {
      const random = host.cluster.random.fork('jumps')
      for (let round = 1; round <= 6; round++) {
        const errorMs = random.pick([-1, 0, 1]) * random.pick([120_000, 2 * HOUR_MS, 400 * DAY_MS])
        if (random.next() < 0.3) await host.restart(random.between(0, 3_000), errorMs)
        else host.setError(errorMs)
        assert.equal(await host.db.keys.command('INCR', 'rounds'), round)
        if (random.next() < 0.2) await host.acceptClock()
        if (random.next() < 0.3) await host.restart(0)
        await assertTimePasses(host, `round${round}`)
      }
    }))
}
