/** The hard cases of a recovery from quorum loss, each on purpose. run-quorum-loss.ts combines them at random. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { slotOf } from '../../src/base/key-slot.ts'
import type { LogIndex } from '../../src/base/log-entry.ts'
import { sleep } from '../../src/env/clock.ts'
import { openSharedLog } from '../../src/storage/log/open-shared-log.ts'
import { UNKNOWN_PLACE } from '../../src/storage/log/shared-log.ts'
import { moveLeader } from '../availability/run-availability.ts'
import { attachApplication } from '../regressions/library/connect-scenario.ts'
import {
  checkBackups,
  checkEngines,
  checkLostNodesStop,
  checkWrites,
  findWritesAtRisk,
} from './loss-checks.ts'
import { HALF, recoverAndCheck, startLoss } from './loss-scenario.ts'
import { LossWorld } from './loss-world.ts'

function keyIn(first: number, last: number): string {
  for (let number = 0; ; number++) {
    const slot = slotOf(`key${number}`)
    if (first <= slot && slot <= last) return `key${number}`
  }
}

/** The simulator's engines are proxies, so their methods can be neither copied nor assigned. */
function overriding<Target extends object>(target: Target, methods: Partial<Target>): Target {
  return new Proxy(target, { get: (_, name) => Reflect.get(name in methods ? methods : target, name) })
}

test('the plan names what may lose writes, and refuses a node that answers or one that is silent', async () => {
  const [world, n1, , n3, n4, n5, n6] = await startLoss('plan', 6)
  await world.settle('a table', world.user.createCollection(8))
  await world.lose([n4])
  assert.deepEqual((await world.plan()).groups, [])
  n5.crash('reset', false)
  await world.cluster.run(100)
  const reasons = async (names: string): Promise<string> =>
    String(await world.call(`HOLDFAST.RECOVER PLAN LOST ${names}`))
  assert.match(await reasons('n4'), /n5 does not answer, and is not named as lost/)
  assert.match(await reasons('n4 n5 n6'), /n6 still answers/)
  n5.start(world.program)
  world.cut([n5], [n1])
  await world.cluster.run(3_000)
  assert.match(await reasons('n4 n5'), /n5 still answers n/)
  await world.lose([n5])
  const { groups, healthyGroups, refusals } = await world.plan('', n3)
  const [{ group, survivor, slots, tables } = assert.fail()] = groups
  assert.deepEqual(
    [groups.length, group, survivor?.nodeId, slots, tables, healthyGroups, refusals],
    [1, 2, n6.host, [[HALF, 16_383]], [`default.${world.user.collection}`], [1], []],
  )
  assert.match(
    String(await world.call('HOLDFAST.RECOVER START other LOST n4 n5')),
    /other is not the cluster of this node/,
  )
  assert(world.live.every(({ disk }) => !disk.paths().includes('fence')))
})

test('a recovery needs an administrator, and is audited', async () => {
  const world = new LossWorld({ seed: 'admin', nodes: 3 })
  const lines: string[] = []
  world.onLine = (line) => lines.push(line)
  await world.form()
  assert.equal(await world.call('ACL SETUSER app on >secret ~* +@all'), 'OK')
  const app = await world.scenario.client(world.node('n1'))
  await world.settle('AUTH', app.call('AUTH', 'app', 'secret'))
  const reply = await world.settle('START', app.call('HOLDFAST.RECOVER', 'START', world.clusterId))
  assert.match(JSON.stringify(reply), /NOPERM/)
  await world.lose([world.node('n2'), world.node('n3')])
  assert.equal((await world.tryRecover())?.error, null)
  assert(lines.some((line) => /HOLDFAST.RECOVER START.*allowed/.test(line)))
})

test('a lagging survivor reuses no revision, and the backups do not mix its two pasts', async () => {
  const [world, , , , n4, n5, n6] = await startLoss('two pasts', 6)
  await moveLeader(world.scenario, 2, n4)
  await world.untilArchived()
  const key = keyIn(HALF, 16_383)
  const db = await world.settle('a client connects', attachApplication(world.cluster, () => false)('n1'))
  const revision = async (): Promise<number> =>
    Number(await world.settle('a revision', db.keys.revision(key)))
  world.cut([n6], [n4, n5])
  await world.cluster.run(4_500)
  await world.call(`SET ${key} lost`)
  const lostRevision = await revision()
  await world.lose([n4, n5])
  const atRisk = findWritesAtRisk(world, await world.plan())
  await world.recover()
  const recoveredMs = world.clock.wallMs()
  assert.equal(await world.call(`GET ${key}`), null)
  await world.call(`SET ${key} new`)
  assert((await revision()) > lostRevision)
  await world.call(`DEL ${key}`)
  await world.settle('the writers stop', world.writes.stop())
  const present = await checkWrites(world, atRisk)
  assert([...atRisk].some((one) => !present.has(one)))
  await checkBackups(world, present, recoveredMs)
})

test('a survivor that has everything still begins a new backup history', async () => {
  const [world, , , , n4, n5] = await startLoss('new history', 6)
  await world.untilArchived()
  await world.settle('the writers stop', world.writes.stop())
  await world.cluster.run(500)
  await world.lose([n4, n5])
  assert.equal(await recoverAndCheck(world), 0)
})

test('a source that missed the handover of its slots gives them up', async () => {
  const [world, n1, , , n4, n5, n6] = await startLoss('source', 6)
  await moveLeader(world.scenario, 2, n4)
  await world.untilArchived()
  world.cut([n6], [n4, n5])
  await world.call(`HOLDFAST.PLACEMENT MOVE ${HALF} 12000 1`)
  await world.cluster.run(200)
  await world.until('the slots have moved', () => n1.running?.status().moves === 0)
  await world.lose([n4, n5])
  assert.deepEqual((await world.plan()).groups[0]?.slots, [[12_001, 16_383]])
  await recoverAndCheck(world)
})

test('slots that no survivor has received are refused, until a lost node returns', async () => {
  const [world, n1, , , n4, n5, n6] = await startLoss('target', 6)
  await moveLeader(world.scenario, 2, n4)
  world.cut([n6], [n4, n5])
  await world.call('HOLDFAST.PLACEMENT MOVE 0 99 2')
  await world.cluster.run(200)
  await world.until('the slots have moved', () => n1.running?.status().moves === 0)
  await world.lose([n4, n5])
  const { error } = (await world.tryRecover()) ?? assert.fail()
  assert.match(
    `${error?.message} ${error?.hint}`,
    /^slots 0-99: they have moved.*restore the whole cluster.*Nothing was changed/,
  )
  world.cluster.network.heal()
  n4.isDeclaredLost = false
  world.live.push(...world.lost.splice(0, 1))
  await world.start(n4)
  await world.cluster.run(1_000)
  assert.equal(await world.call(`SET ${keyIn(0, 99)} 1`), 'OK')
})

test('a catalog that is behind the data groups follows their slots, and reuses no ID', async () => {
  const [world, n1, n2, n3] = await startLoss('behind', 3, { dataGroups: 2 })
  for (const [group, leader] of [n1, n2, n2].entries()) await moveLeader(world.scenario, group, leader)
  await world.untilArchived()
  world.cut([n3], [n1])
  const connect = attachApplication(world.cluster, () => false)
  const createAndInsert = async (host: string, name: string): Promise<number> => {
    const db = await connect(host)
    const table = await db.tables.create(name, { schema: { text: 'string' }, id: 'auto' })
    await table.insert([{ text: name }])
    return table.count().finally(() => db.close())
  }
  await world.settle('a table whose creation is lost', createAndInsert('n2', 'lost'))
  await world.call('HOLDFAST.PLACEMENT MOVE 0 999 2', n2)
  await world.cluster.run(200)
  await world.until('the slots have moved', () => n1.running?.status().moves === 0)
  await world.cluster.run(500)
  await world.lose([n1, n2])
  const plan = await world.plan()
  assert.deepEqual(
    plan.groups.map(({ slots }) => slots),
    [
      [],
      [[1_000, HALF - 1]],
      [
        [0, 999],
        [HALF, 16_383],
      ],
    ],
  )
  const atRisk = findWritesAtRisk(world, plan)
  const [, id] = /^table (\d+) is not in the catalog/.exec(plan.refusals[0]?.reason ?? '') ?? assert.fail()
  await world.recover(`ACCEPTLOSS ${id}`)
  assert.deepEqual((await world.plan(`ACCEPTLOSS ${id}`)).acceptedTables, [], 'its rows are deleted')
  assert.equal(await world.settle('a new table', createAndInsert('n3', 'new')), 1)
  await world.settle('the writers stop', world.writes.stop())
  await checkWrites(world, atRisk)
  await checkEngines(world, 2)
})

test('returning nodes form a quorum, but no client that has seen the recovery uses them', async () => {
  const [world, n1, n2, n3] = await startLoss('return', 3)
  await world.settle('the writers stop', world.writes.stop())
  const db = await world.settle(
    'a client connects',
    attachApplication(world.cluster, () => false)('n3,n1,n2'),
  )
  await world.lose([n1, n2])
  await world.recover()
  await world.settle('a write', db.keys.set('key', 'recovered'))
  n3.crash('reset', true)
  for (const node of [n1, n2]) await world.start(node)
  await world.cluster.run(2_000)
  assert.equal(await world.call('SET stock 1', n1), 'OK')
  await assert.rejects(world.settle('a read', db.keys.get('key')))
  await assert.rejects(world.settle('a write', db.keys.set('key', 'lost')))
  assert.equal(await world.call('GET key', n1), null)
  // The survivor's fence outlasts a restart, and protects it before the lost nodes have learned of it.
  world.cluster.network.heal()
  await world.start(n3)
  await checkLostNodesStop(world)
  assert.deepEqual(
    [await world.settle('a read', db.keys.get('key')), await world.call('GET stock')],
    ['recovered', null],
  )
  // A node that has learned its fate does not start again, even alone.
  world.cut([n1], [n3])
  n1.start(world.program)
  await checkLostNodesStop(world)
})

test('a fenced node cannot reach a survivor that has not been forced yet', async () => {
  const [world, n1, n2, n3] = await startLoss('fence first', 3)
  await world.lose([n1, n2])
  world.onLine = (line) => {
    if (line.includes('fenced the lost nodes for') && n3.isUp) n3.crash('reset', true)
  }
  assert.equal(await world.tryRecover(), null)
  world.onLine = () => {}
  const lastIndexes = (): number[] => n3.replicas.map(({ raft }) => raft.lastIndex)
  for (const node of [n1, n2]) await world.start(node)
  await world.cluster.run(2_000)
  assert.equal(await world.call('SET stock 1', n1), 'OK')
  n3.start(world.program)
  await world.cluster.run(3_000)
  const before = lastIndexes()
  world.cluster.network.heal()
  await checkLostNodesStop(world)
  assert.deepEqual(lastIndexes(), before)
  await world.recover()
  assert.equal(await world.call('GET stock'), null)
})

for (const isControlLost of [true, false])
  test(`nodes that return with empty disks ${isControlLost ? 'join after' : 'have joined before'} the recovery`, async () => {
    const [world, n1, n2, n3, n4, n5] = await startLoss('empty', 6)
    await world.untilArchived()
    const wiped = isControlLost ? [n1, n2] : [n4, n5]
    await world.lose(wiped)
    const atRisk = findWritesAtRisk(world, await world.plan())
    world.cluster.network.heal()
    for (const node of wiped) {
      node.wipe([n3.peerAddress])
      node.start(world.program)
    }
    await world.cluster.run(5_000)
    if (!isControlLost) {
      assert.match(String((await world.plan()).refusals[0]?.alternative), /Leave it out of --lost/)
      world.lost.length = 0
    }
    await world.recover()
    await world.until('the empty nodes serve', () => wiped.every(({ running }) => running !== null))
    await world.cluster.run(1_000)
    assert.deepEqual((await world.plan()).refusals, [])
    world.live.push(...wiped)
    await world.settle('the writers stop', world.writes.stop())
    await checkWrites(world, atRisk)
  })

test('two recoveries at once force each group once', async () => {
  const [world, n1, n2, , n4, n5, n6] = await startLoss('two at once', 6)
  await world.untilArchived()
  await world.lose([n1, n2])
  let forced = 0
  const fences: string[] = []
  world.onLine = (line) => {
    fences.push(...(/node="n\d" fence=\{"attempt":\d+/.exec(line) ?? []))
    forced += Number(line.includes('recovered a group'))
  }
  const clients = [
    await world.scenario.client(n4),
    await world.scenario.client(n5),
    await world.scenario.client(n6),
  ]
  for (const client of clients)
    void client.call('HOLDFAST.RECOVER', 'START', world.clusterId, 'LOST', 'n1', 'n2')
  await world.cluster.run(10_000)
  for (const node of [n4, n5, n6])
    assert.match(String(await world.call('HOLDFAST.RECOVER STATUS', node)), /"state":"done"/)
  assert.equal(forced, 2)
  assert(fences.length >= world.live.length)
  assert.deepEqual(fences, [...new Set(fences)], 'a node has accepted one attempt twice')
})

test('a group whose only survivor is corrupt is restored alone, on request', async () => {
  const [world, , , , n4, n5, n6] = await startLoss('corrupt', 6)
  await world.untilArchived()
  await world.lose([n4, n5])
  n6.corruptEngines(1)
  await world.call('SCRUB', n6)
  await world.cluster.run(3_000)
  const { refusals, groups } = await world.plan()
  assert.match(String(refusals[0]?.alternative), /Add --from-backup/)
  assert.deepEqual(
    groups[0]?.defective.map(({ nodeId }) => nodeId),
    ['n6'],
  )
  await recoverAndCheck(world, 'FROMBACKUP')
})

test('a survivor whose repair needs no peer any more is not replaced by a backup', async () => {
  const [world, , , , n4, n5, n6] = await startLoss('last repair', 6)
  await world.untilArchived()
  const mayFinish = Promise.withResolvers<void>()
  let hasCopied = false
  n6.crash('reset', false)
  n6.start(({ engines, ...environment }, options) => {
    const open: typeof engines.open = async (name) => {
      const engine = await engines.open(name)
      const close = (): Promise<void> => {
        hasCopied = true
        return mayFinish.promise.then(() => engine.close())
      }
      return name === 'refill-2' ? overriding(engine, { close }) : engine
    }
    return world.program({ ...environment, engines: overriding(engines, { open }) }, options)
  })
  await world.until('n6 serves', () => n6.running !== null)
  await world.cluster.run(500)
  n6.corruptEngines(1)
  await world.call('SCRUB', n6)
  await world.until('the repair has its copy', () => hasCopied)
  await world.cluster.run(500)
  await world.lose([n4, n5])
  const { refusals } = await world.plan('FROMBACKUP')
  assert.match(String(refusals[0]?.reason), /group 2 is on n6, and is unavailable: it is finishing a repair/)
  mayFinish.resolve()
  await world.cluster.run(2_000)
  assert.equal((await world.plan('FROMBACKUP')).groups[0]?.survivor?.nodeId, n6.host)
  await recoverAndCheck(world, 'FROMBACKUP')
})

test('a replica with a corrupt log finishes its repair, although the survivor lacks its last entries', async () => {
  const [world, n1, n2, n3] = await startLoss('repair', 3)
  await world.settle('the writers stop', world.writes.stop())
  await world.cluster.run(500)
  await world.lose([n1])
  const [{ group, raft } = assert.fail()] = n2.replicas.filter((one) => one.group === 1)
  const corruption = {
    ...UNKNOWN_PLACE,
    lastSyncedIndex: (raft.lastIndex + 500) as LogIndex,
    isVoteLost: false,
    detail: 'test',
  }
  n2.crash('reset', true)
  n2.start(async (environment, options) => {
    const log = await openSharedLog({ ...environment, segmentBytes: options.logSegmentBytes as number })
    await new Promise((resolve) => log.append([{ kind: 'damaged', group, corruption }], resolve))
    await log.close()
    return world.program(environment, options)
  })
  await world.cluster.run(3_000)
  const { groups } = await world.plan()
  assert.deepEqual(
    groups.map((lost) => [lost.group, lost.survivor?.nodeId]),
    [[1, n3.host]],
  )
  await world.recover()
  await checkWrites(world, new Set())
})

test('a restore job whose rows a survivor lacks is cancelled, or reported if it had completed', async () => {
  for (const hasCompleted of [false, true]) {
    const [world, , , , n4, n5, n6] = await startLoss('restore job', 6)
    const { user } = world
    await moveLeader(world.scenario, 2, n4)
    await world.settle('a table', user.createCollection(8))
    for (let count = 0; count < 12; count++) await world.settle('rows', user.insert())
    const snapshot = await world.settle('a snapshot', user.snapshot())
    await world.cluster.run(2_000)
    world.cut([n6], [n4, n5])
    const job = await world.settle('a restore', user.restore(snapshot))
    const info = (): { state: string; progress: number } | undefined =>
      world.live[0]?.running?.snapshots.known().jobs.find(({ id }) => id === job)
    await world.until('the job progresses', () =>
      hasCompleted ? info()?.state === 'Completed' : (info()?.progress ?? 0) > 40,
    )
    await world.lose([n4, n5])
    const steps = (await world.recover()).join('\n')
    assert.match(steps, hasCompleted ? /has lost a part of its restore/ : /cancelled restore job/)
    if (!hasCompleted)
      assert.equal((await world.settle('the job', user.checkRestore(job, snapshot))).state, 'Failed')
  }
})

for (const queueGroup of [1, 2])
  test(`sharded tables and their jobs continue, although group 2 has lost rows and the queue is in group ${queueGroup}`, async () => {
    const [world, , , , n4, n5, n6] = await startLoss('outbox', 6)
    await moveLeader(world.scenario, 2, n4)
    const db = await world.settle('a client connects', attachApplication(world.cluster, () => false)('n1'))
    const options = { shardBy: 'tenant', schema: { tenant: 'integer' } } as const
    const notes = await world.settle('a table', db.tables.create('notes', options))
    await world.cluster.run(200)
    await world.untilSteady()
    const queue = db.queues.get(queueGroup === 1 ? keyIn(0, HALF - 1) : keyIn(HALF, 16_383))
    const tenants = Array.from({ length: 24 }, (_, tenant) => tenant)
    const commit = async (id: number): Promise<void> => {
      for (const tenant of tenants)
        await world.settle(
          'a commit',
          db.atomic().insertRows(notes, [{ tenant, id }]).enqueue(queue, { tenant }).commit(),
        )
    }
    const count = async (): Promise<[rows: number, jobs: number]> => [
      await world.settle('the rows', notes.count()),
      (await world.settle('the jobs', queue.stats())).waiting,
    ]
    await commit(1)
    await world.cluster.run(500)
    world.cut([n6], [n4, n5])
    await commit(2)
    await world.cluster.run(2_000)
    await commit(3)
    await world.lose([n4, n5])
    const [lost] = (await world.plan()).groups
    assert.deepEqual([lost?.buckets.length, lost?.tables], [8, ['default.notes']])
    await world.recover()
    await world.cluster.run(3_000)
    const [rows, jobs] = await count()
    assert(tenants.length < rows && rows < 3 * tenants.length, `${rows} rows`)
    await commit(4)
    assert.deepEqual(await count(), [rows + tenants.length, jobs + tenants.length])
  })

test('a handle keeps writing to a healthy group through a long outage of the control group and its recovery', async () => {
  const [world, n1, n2] = await startLoss('healthy client', 6)
  const losses: true[] = []
  const connect = attachApplication(world.cluster, () => losses.pop() ?? false)
  const db = await world.settle('a client connects', connect())
  let [isDone, longestMs] = [false, 0]
  const write = async (key: string): Promise<void> => {
    while (!isDone) {
      const startMs = world.clock.monotonicMs()
      await db.keys.command('INCR', key)
      longestMs = Math.max(longestMs, world.clock.monotonicMs() - startMs)
      await sleep(world.clock, 100)
    }
  }
  const writing = write(keyIn(HALF, 16_383))
  await world.cluster.run(2_000)
  for (const node of [n1, n2]) node.crash('reset', false)
  await world.lose([n1, n2])
  // The handle must also be able to replace its connections.
  for (let count = 0; count < 20; count++) {
    losses.push(true)
    await world.cluster.run(1_030)
  }
  const later = await world.settle('another client connects', connect())
  await world.settle('its write', later.keys.command('INCR', keyIn(HALF, 16_383)))
  await world.recover()
  await world.untilSteady()
  isDone = true
  await world.settle('the last write', writing)
  assert(longestMs < 1_000, `a write took ${longestMs} ms`)
})
