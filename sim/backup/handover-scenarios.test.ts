/** Directed cases of the writer's lease. The random ones are in run-handover.test.ts. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { storageError } from '../../src/base/errors/errors.ts'
import { sleep } from '../../src/env/clock.ts'
import { internalCommand } from '../../src/redis/data-request.ts'
import { listBackups } from '../../src/server/backup/format/backup-objects.ts'
import { LEASE_MS, TAKEOVER_MS } from '../../src/server/backup/lease/writer-lease.ts'
import { proofStateOf } from '../../src/server/backup/service/describe-proof.ts'
import { findNotReady } from '../../src/server/monitoring/http/http-routes.ts'
import { type Instance, Instances, type InstancesOptions, type Row } from './instances.ts'

async function prepare(options: Partial<InstancesOptions> = {}) {
  const world = new Instances({ seed: 'scenarios', ...options })
  const insert = (instance: Instance): Promise<Row> => world.settle(world.insert(instance))
  const rowsOf = (instance: Instance): Promise<readonly Row[]> => world.settle(world.rowsOf(instance))
  const manifests = async () =>
    (await listBackups(world.bucket.connect())).map(({ manifest }) => manifest ?? assert.fail())
  const lose = (prefix: string): void => {
    for (const name of world.bucket.names().filter((one) => one.startsWith(prefix))) world.bucket.lose(name)
  }
  const first = await world.deploy()
  return { world, first, row: await insert(first), insert, rowsOf, manifests, lose }
}

function statusOf({ node }: Instance) {
  return node.running?.status() ?? assert.fail('the node is not running')
}

function faultsOf(instance: Instance): readonly string[] {
  return statusOf(instance).storage.troubles.map(({ name }) => name)
}

function unreachable(): never {
  throw storageError('networkTimeout')
}

test('a successor has every write, and the replaced instance refuses calls and is not ready', async () => {
  const { world, first, row, insert, rowsOf } = await prepare({
    backup: { archive: { intervalMs: 600_000 } },
  })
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
  await world.cluster.run(2_000)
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

test('two instances at the first deployment form one cluster', async () => {
  const world = new Instances({ seed: 'first' })
  const both = [world.start(), world.start()]
  for (const one of both) void world.keepInserting(one, () => 50)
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
  await world.until('the takeover', () => next.takeover !== null)
  clock.thaw()
  assert.notEqual(await world.settle(reply), 'ok')
  assert.match(JSON.stringify(await reply), /unknown|taken over/i)
})

test('a write is not acknowledged if the lease ends while the write commits', async () => {
  const { world, first } = await prepare()
  world.onCall = unreachable
  await world.cluster.run(100)
  const reply = first.node.running?.openKeySession().execute(internalCommand(['set', 'late', '1']))
  await world.cluster.run(0.01)
  // After a suspension of the host, only the wall clock has advanced.
  first.node.clock?.jump(LEASE_MS)
  assert.match(JSON.stringify(await world.settle(reply ?? assert.fail())), /outcomeUnknown/)
})

test('an upload that arrives after the takeover is rejected', async () => {
  const { world, first, row, insert, rowsOf, manifests } = await prepare()
  await world.cluster.run(2_000)
  let arrivesMs = 0
  world.latencyMs = ({ instance, operation, name }) => {
    if (instance !== first || operation !== 'put' || !name.startsWith('log/') || first.isDead) return 10
    arrivesMs = world.nowMs + 30_000
    world.clock.setTimer(0, () => world.kill(first))
    return 30_000
  }
  await insert(first)
  await world.until('the kill', () => first.isDead)
  // Hold the successor between its restore and its first upload.
  world.onCall = ({ instance, operation }) => {
    if (instance.takeover === null || operation !== 'probe' || world.nowMs > arrivesMs) return
    const clock = instance.node.clock ?? assert.fail()
    world.clock.setTimer(0, () => clock.freeze())
    void sleep(world.clock, arrivesMs + 100 - world.nowMs).then(() => clock.thaw())
  }
  const next = await world.deploy()
  assert(world.nowMs > arrivesMs)
  assert.deepEqual(await rowsOf(next), [row])
  assert.equal(new Set((await manifests()).map(({ clusterId }) => clusterId)).size, 1)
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

test('a crash right after a backup loses no write of that backup', async () => {
  const { world, first, row, rowsOf } = await prepare({ backup: { archive: { intervalMs: 600_000 } } })
  world.onCall = ({ operation, name }) => {
    if (operation === 'put' && name.startsWith('backups/')) world.kill(first)
  }
  void first.node.running?.backup(null, false)
  await world.until('the kill', () => first.isDead)
  assert.deepEqual(await rowsOf(await world.deploy()), [row])
})

test('a handover right after the clock was set back loses nothing', async () => {
  const { world, first, row, insert, rowsOf } = await prepare()
  first.node.clock?.jump(-90_000)
  const added = await insert(first)
  await world.settle(world.stop(first))
  assert.deepEqual(await rowsOf(await world.deploy()), [row, added])
})

test('successive crashes before an upload generate no ID twice', async () => {
  const { world, first, row, insert } = await prepare({ backup: { archive: { intervalMs: 600_000 } } })
  world.kill(first)
  const ids = [row.id]
  for (let crashes = 0; crashes < 3; crashes++) {
    const instance = await world.deploy()
    ids.push((await insert(instance)).id)
    world.kill(instance)
  }
  assert.equal(new Set(ids).size, ids.length, ids.join())
})

test('a host that returns with its directory serves the newest data', async () => {
  const { world, first, row, insert, rowsOf } = await prepare()
  const second = await world.deploy()
  const added = await insert(second)
  for (const instance of [first, second]) await world.settle(world.stop(instance))
  await world.cluster.run(1)
  assert.deepEqual(await rowsOf(await world.deploy(first.node, true)), [row, added])
})

test('a restart on the directory of the last holder keeps the writes that were not uploaded', async () => {
  const { world, first, row, rowsOf } = await prepare({ backup: { archive: { intervalMs: 600_000 } } })
  world.kill(first)
  assert.deepEqual(await rowsOf(await world.deploy(first.node, true)), [row])
})

test("an old copy of the holder's directory is refused once, and then replaced", async () => {
  const { world, first, row, insert, rowsOf } = await prepare()
  const host = world.cluster.nodes[1] ?? assert.fail()
  host.restoreDisk(first.node.copyDisk())
  host.changes = { nodeId: null }
  const added = await insert(first)
  await assert.rejects(world.deploy(host, true), /is an old copy/)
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
  const { world, first, row, rowsOf } = await prepare({ backup: { archive: { intervalMs: 600_000 } } })
  world.kill(first)
  for (let kills = 0; kills < 2; kills++) {
    const waiting = world.start(first.node, true)
    await world.cluster.run(TAKEOVER_MS / 2)
    world.kill(waiting)
  }
  assert.deepEqual(await rowsOf(await world.deploy(first.node, true)), [row])
})

for (const [what, isLost] of [
  ['the store is unreachable', () => true],
  ['the store rejects uploads', (operation: string) => operation === 'put'],
] as const)
  test(`while ${what}, writes pause and the node reports it`, async () => {
    const { world, first, row, insert, rowsOf } = await prepare()
    world.onCall = ({ operation }) => (isLost(operation) ? unreachable() : undefined)
    const accepted = await insert(first)
    await world.cluster.run(2 * LEASE_MS + 1_000)
    assert.deepEqual(faultsOf(first), ['writesPaused'])
    assert.equal((await world.settle(first.db?.health() ?? assert.fail())).ok, false)
    assert.deepEqual(await rowsOf(first), [row, accepted])
    await assert.rejects(insert(first))
    world.onCall = () => {}
    await world.cluster.run(2_500)
    assert.deepEqual(faultsOf(first), [])
    await insert(first)
  })

test('a stop rejects only if the store lacks an acknowledged write', async () => {
  const { world, first, insert } = await prepare()
  await world.cluster.run(2_000)
  world.onCall = unreachable
  await world.settle(world.stop(first))
  world.onCall = () => {}
  const second = await world.deploy()
  world.onCall = unreachable
  await insert(second)
  await assert.rejects(world.settle(world.stop(second)), { name: 'writesNotStored' })
})

test('a successor waits beyond the lease for an instance that is still uploading', async () => {
  const { world, first, row, insert, rowsOf } = await prepare()
  const untilMs = world.nowMs + 4 * TAKEOVER_MS
  world.onCall = ({ operation, name }) =>
    operation === 'put' && name.startsWith('log/') && world.nowMs < untilMs ? unreachable() : undefined
  const added = await insert(first)
  assert.deepEqual(await rowsOf(await world.deploy()), [row, added])
})

test('an instance serves again if its successor dies before it takes the lease', async () => {
  const { world, first, insert } = await prepare()
  const next = world.start()
  await world.until('the request', () => first.takeover?.lease.state === 'requested')
  world.kill(next)
  await world.until('the release', () => first.takeover?.lease.state === 'released')
  await world.cluster.run(TAKEOVER_MS + 3_000)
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

/** `HANDOVER_IDLE_HOURS=3` gives the figures of the manual. */
test('an idle instance reads the record once a second, and writes it only for a backup', async (t) => {
  const hours = Number(process.env['HANDOVER_IDLE_HOURS'] ?? 0.1)
  const { world } = await prepare()
  await world.cluster.run(20_000)
  const calls: string[] = []
  world.onCall = ({ operation, name }) =>
    void calls.push(name === 'writer' ? `${operation} writer` : operation)
  await world.cluster.run(hours * 3_600_000)
  const counts = Object.entries(Object.groupBy(calls, (call) => call)).map(
    ([call, all = []]) => [call, all.length] as const,
  )
  const { 'head writer': renewals = 0, 'put writer': writes = 0 } = Object.fromEntries(counts)
  t.diagnostic(`${hours} h: ${JSON.stringify(Object.fromEntries(counts))}`)
  assert(renewals < hours * 3_600 * 1.05 && writes <= Math.floor(hours) * 3)
})

test('at 50 ms per request, the requests of a handover pause writes for less than 3 s', async (t) => {
  const { world, first, insert } = await prepare()
  world.latencyMs = () => 25
  void world.keepInserting(first, () => 20)
  const next = await world.deploy()
  await insert(next)
  const pauseMs = Math.round(world.nowMs - (first.acknowledged.at(-1)?.timeMs ?? 0))
  t.diagnostic(`${pauseMs} ms of virtual time`)
  assert(pauseMs < 3_000)
})
