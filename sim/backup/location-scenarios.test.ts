/** A node without a volume on old directories, during outages of its store, after the loss of objects, and its requests. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { LEASE_MS, TAKEOVER_MS } from '../../src/server/backup/lease/writer-lease.ts'
import { proofStateOf } from '../../src/server/backup/service/describe-proof.ts'
import { findNotReady } from '../../src/server/monitoring/http/http-routes.ts'
import { CutCoordinator } from '../../src/server/routing/cut/cut-coordinator.ts'
import { faultsOf, isUpload, prepare, sessionOf, statusOf, unreachable } from './handover-fixture.ts'
import type { StoreCall } from './instances.ts'

test('a crash loses no row, and skips no ID', async () => {
  const { world, first, row, insert, rowsOf } = await prepare()
  world.kill(first)
  const rows = [row]
  for (let crashes = 0; crashes < 3; crashes++) {
    const instance = await world.deploy()
    assert.deepEqual(await rowsOf(instance), rows)
    rows.push(await insert(instance))
    world.kill(instance)
  }
  assert(rows.every(({ id }) => id < 2 ** 30))
})

test('an instance starts from backups without a cut, because the archive completes them', async (t) => {
  t.mock.method(CutCoordinator.prototype, 'pause', async () => null)
  const { world, first, row, rowsOf, manifests } = await prepare()
  await world.settle(first.db?.backup({}) ?? assert.fail())
  assert.deepEqual(new Set((await manifests()).map(({ isConsistent }) => isConsistent)), new Set([false]))
  world.kill(first)
  assert.deepEqual(await rowsOf(await world.deploy()), [row])
})

test('a host that returns with its directory serves the newest data', async () => {
  const { world, first, row, insert, rowsOf } = await prepare()
  const second = await world.deploy()
  const added = await insert(second)
  for (const instance of [first, second]) await world.settle(world.stop(instance))
  await world.cluster.run(1)
  assert.deepEqual(await rowsOf(await world.deploy(first.node, true)), [row, added])
})

test('a restart on the directory of the last holder has every write', async () => {
  const { world, first, row, rowsOf } = await prepare()
  world.kill(first)
  assert.deepEqual(await rowsOf(await world.deploy(first.node, true)), [row])
})

test("an old copy of the holder's directory is replaced", async () => {
  const { world, first, row, insert, rowsOf } = await prepare()
  const host = world.cluster.nodes[1] ?? assert.fail()
  host.restoreDisk(first.node.copyDisk())
  host.changes = { nodeId: null }
  const added = await insert(first)
  assert.deepEqual(await rowsOf(await world.deploy(host, true)), [row, added])
})

test('every start from an image that contains the directory of a holder serves the newest data', async () => {
  const { world, first, row, insert, rowsOf } = await prepare()
  await world.settle(world.stop(first))
  await world.cluster.run(1)
  const image = first.node.copyDisk()
  const second = await world.deploy(first.node, true)
  const added = await insert(second)
  const host = world.cluster.nodes[1] ?? assert.fail()
  host.restoreDisk(image)
  host.changes = { nodeId: null }
  assert.deepEqual(await rowsOf(await world.deploy(host, true)), [row, added])
})

test('a holder that is killed before it has taken the lease again keeps its directory', async () => {
  const { world, first, row, rowsOf } = await prepare()
  world.kill(first)
  for (let kills = 0; kills < 2; kills++) {
    const waiting = world.start(first.node, true)
    await world.cluster.run(TAKEOVER_MS / 2)
    world.kill(waiting)
  }
  assert.deepEqual(await rowsOf(await world.deploy(first.node, true)), [row])
})

for (const [what, isLost, reads] of [
  ['the store is unreachable', () => true, false],
  ['the store rejects uploads', (operation: string) => operation === 'put', true],
] as const)
  test(`while ${what}, calls pause and the node reports it`, async () => {
    const { world, first, row, insert, rowsOf } = await prepare()
    const [call, read] = [sessionOf(first), sessionOf(first)]
    world.onCall = ({ operation }) => (isLost(operation) ? unreachable() : undefined)
    assert.match(JSON.stringify(await world.settle(call('incr', 'n'))), /outcomeUnknown/)
    assert.deepEqual(faultsOf(first), ['writesPaused'])
    const { problems } = await world.settle(first.db?.health() ?? assert.fail())
    assert.deepEqual(
      problems.map(({ code }) => code),
      ['writesPaused'],
    )
    const answered: unknown[] = []
    const waiting = [read('get', 'n'), call('incr', 'n')].map((one) =>
      one.then((reply) => answered.push(reply)),
    )
    await world.cluster.run(20_000)
    assert.deepEqual(answered, reads ? [null] : [])
    world.onCall = () => {}
    await world.settle(Promise.all(waiting))
    assert.deepEqual([faultsOf(first), await world.settle(read('get', 'n'))], [[], '2'])
    const added = await insert(first)
    assert.deepEqual(await rowsOf(first), [row, added])
  })

test('a stop during an outage loses nothing, and a successor waits for no upload', async () => {
  const { world, first, row, insert, rowsOf } = await prepare()
  world.onCall = unreachable
  await world.settle(world.stop(first))
  world.onCall = () => {}
  const second = await world.deploy()
  const added = await insert(second)
  world.onCall = (call) => (call.instance === second && isUpload(call) ? unreachable() : undefined)
  const reply = sessionOf(second)('incr', 'n')
  assert.deepEqual(await rowsOf(await world.deploy()), [row, added])
  assert.match(JSON.stringify(await reply), /outcomeUnknown/)
})

test('a stop rejects if the store has lost the backup, and takes no other', async () => {
  const { world, first, lose } = await prepare()
  world.onCall = ({ name }) => (name === 'job' ? unreachable() : undefined)
  lose('')
  await world.cluster.run(5_000)
  await assert.rejects(world.settle(world.stop(first)), { name: 'writesNotStored' })
})

test('an instance serves again if its successor dies before it takes the lease', async () => {
  const { world, first, insert } = await prepare()
  const next = world.start()
  await world.until('the request', () => first.takeover?.lease.isRequested === true)
  world.kill(next)
  await world.until('the release', () => first.takeover?.lease.isHeld === false)
  await world.cluster.run(4_500)
  await insert(first)
  assert.deepEqual(findNotReady(statusOf(first)), [])
})

for (const prefix of ['backups/', 'log/', 'runs/'])
  test(`a start is refused if the objects in ${prefix} are lost`, async () => {
    const { world, first, lose } = await prepare()
    await world.settle(world.stop(first))
    lose(prefix)
    await assert.rejects(world.deploy(), { name: 'backupDamaged' })
  })

test('a start is refused if the last archive object is lost', async () => {
  const { world, first, lose } = await prepare()
  await world.settle(world.stop(first))
  lose(world.bucket.names().findLast((name) => name.startsWith('log/')) as string)
  await assert.rejects(world.deploy(), { name: 'backupDamaged' })
})

test('a start serves the newest data if only the writer record is lost', async () => {
  const { world, first, row, rowsOf, lose } = await prepare()
  await world.settle(world.stop(first))
  lose('writer')
  assert.deepEqual(await rowsOf(await world.deploy()), [row])
})

test('a frozen former holder does not displace its successor when the writer record is lost', async () => {
  const { world, first, row, insert, rowsOf, lose } = await prepare()
  await world.cluster.run(2_000)
  const clock = first.node.clock ?? assert.fail()
  clock.freeze()
  const next = await world.deploy()
  // The former holder is the first to find the record missing.
  world.onCall = ({ instance }) => (instance === next ? unreachable() : undefined)
  lose('writer')
  clock.thaw()
  await world.cluster.run(1_500)
  world.onCall = () => {}
  await world.cluster.run(3_000)
  const added = await insert(next)
  assert.deepEqual(await rowsOf(next), [row, added])
  await assert.rejects(insert(first), /another instance has taken over/)
})

test('a holder whose lease has lapsed rewrites a lost writer record if no other instance does', async () => {
  const { world, first, row, insert, rowsOf, lose } = await prepare()
  world.onCall = unreachable
  await world.cluster.run(TAKEOVER_MS)
  lose('writer')
  world.onCall = () => {}
  await world.cluster.run(LEASE_MS + 3_000)
  const added = await insert(first)
  assert.deepEqual(await rowsOf(await world.deploy()), [row, added])
})

for (const [what, prefix, withinMs] of [
  ['an emptied location', '', 2_000],
  ['a deleted manifest', 'backups/', 71_000],
] as const)
  test(`the running node reports ${what} as damage, and stores its data again`, async () => {
    const { world, first, row, rowsOf, lose } = await prepare()
    await world.cluster.run(11_000)
    const state = (): string => proofStateOf(statusOf(first).backup?.proof ?? assert.fail('no proof'))
    assert.equal(state(), 'sound')
    world.onCall = ({ name }) => (name === 'job' ? unreachable() : undefined)
    lose(prefix)
    await world.cluster.run(withinMs)
    assert.equal(state(), 'damaged')
    world.onCall = () => {}
    await world.cluster.run(330_000)
    assert.equal(state(), 'sound')
    world.kill(first)
    assert.deepEqual(await rowsOf(await world.deploy()), [row])
  })

test('a stop replaces a backup that is known to be damaged', async () => {
  const { world, first, row, rowsOf, lose } = await prepare({ backup: { keepMs: 20_000 } })
  // The backup that follows the damage fails, and its retry is minutes away.
  world.onCall = ({ name }) => (name === 'job' ? unreachable() : undefined)
  lose('runs/')
  await world.until('the damage is found', () => statusOf(first).backup?.proof?.isDamaged === true)
  await world.cluster.run(5_000)
  world.onCall = () => {}
  await world.settle(world.stop(first))
  assert.deepEqual(await rowsOf(await world.deploy()), [row])
})

/** `HANDOVER_HOURS=3` gives the figures of the manual. */
for (const [what, writesPerHour] of [
  ['an idle instance uploads only for its backups', 0],
  ['an instance with one write a second makes one upload for each', 3_600],
] as const)
  test(`${what}, and reads the record once a second`, async (t) => {
    const hours = Number(process.env['HANDOVER_HOURS'] ?? 0.05)
    const { world, first } = await prepare()
    await world.cluster.run(20_000)
    const [calls, write] = [[] as StoreCall[], sessionOf(first)]
    world.onCall = (call) => void calls.push(call)
    for (let second = 0; second < hours * 3_600; second++) {
      if (writesPerHour > 0) void write('incr', 'n')
      await world.cluster.run(1_000)
    }
    const counts = Object.entries(Object.groupBy(calls, ({ operation }) => operation))
    t.diagnostic(
      `${hours} h: ${counts.map(([operation, all = []]) => `${all.length} ${operation}`).join(', ')}`,
    )
    const ofRecord = (kind: string) =>
      calls.filter(({ operation, name }) => operation === kind && name === 'writer').length
    assert(ofRecord('head') < hours * 3_600 * 1.1)
    assert(ofRecord('put') <= Math.floor(hours) * 3 + (hours * writesPerHour) / 4)
    assert(calls.filter(isUpload).length <= Math.floor(hours) * 2 + hours * writesPerHour)
  })

test('at 50 ms per request, the requests of a handover pause writes for less than 1.5 s', async (t) => {
  const { world, first, insert } = await prepare()
  world.latencyMs = () => 25
  void world.keepCalling(first, () => 20)
  const next = await world.deploy()
  await insert(next)
  const pauseMs = Math.round(world.nowMs - (first.acknowledged.at(-1)?.timeMs ?? 0))
  t.diagnostic(`${pauseMs} ms of virtual time`)
  assert(pauseMs < 1_500)
})
