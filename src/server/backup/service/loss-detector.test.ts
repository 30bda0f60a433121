/** The report of lost backups on simulated nodes: when it begins, how it ends, and the correct uses that must not cause it. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { prepare, statusOf as statusOfInstance } from '../../../../sim/backup/handover-fixture.ts'
import { SharedStore, type Site, statusOf } from '../../../../sim/backup/shared-store.ts'
import { createSimRandom } from '../../../../sim/world/random.ts'
import { examineBackups } from '../../monitoring/diagnosis/examine-backups.ts'
import { makeBackupName } from '../format/backup-name.ts'
import { listBackupNames, manifestObject, removeBackups } from '../format/backup-objects.ts'
import { nextInventory } from '../format/inventory.ts'
import { recordFindings } from '../format/proof-record.ts'

/** The leader checks its store ten times in this period. */
const KEEP_MS = 20_000
const CHECK_MS = 4_500
const DAY_MS = 86_400_000

function lostIn({ scenario }: Site): readonly string[] {
  return scenario.cluster.nodes.flatMap(({ running }) => running?.status().backup?.loss?.backup ?? [])
}

function empty({ bucket }: SharedStore): void {
  for (const name of bucket.names()) bucket.lose(name)
}

/** Starts a site whose newest backup has a proof. */
async function start(origin: Parameters<SharedStore['start']>[0] = {}) {
  const shared = new SharedStore()
  const site = await shared.start({ archives: false, keepMs: KEEP_MS, ...origin })
  await shared.run(site, 11_000)
  const id = await shared.backUp(site)
  await shared.run(site, CHECK_MS)
  assert.deepEqual(lostIn(site), [])
  return { shared, site, id, newest: statusOf(site).last?.name ?? assert.fail() }
}

for (const archives of [false, true])
  test(`an emptied store is reported after a new backup, a restart and a failover${archives ? ', with an archive' : ''}`, async () => {
    const { shared, site, id, newest } = await start({ nodes: 3, archives })
    empty(shared)
    await shared.run(site, 3 * CHECK_MS)
    assert.notEqual((await shared.backups(id)).length, 0)
    assert.deepEqual(lostIn(site), [newest])
    await shared.restart(site)
    assert.deepEqual(lostIn(site), [newest])
    const { nodes } = site.scenario.cluster
    nodes.find(({ running }) => running?.status().backup?.runsSchedule)?.crash('reset', false)
    await shared.run(site, 2_000)
    const findings = nodes.flatMap(({ running }) => (running ? examineBackups(running.status()) : []))
    assert.match(findings.map(({ what }) => what).join(), new RegExp(`^earlier backups are gone.*${newest}`))

    await recordFindings(shared.source.store, { deleted: [newest] })
    await shared.run(site, 2 * CHECK_MS)
    assert.deepEqual(lostIn(site), [])
  })

test('a backup reports the loss even if the lost backups were old enough to expire', async () => {
  const { shared, site, newest } = await start()
  await shared.run(site, KEEP_MS)
  empty(shared)
  await shared.backUp(site)
  assert.deepEqual(lostIn(site), [newest])
})

test('the loss of an older backup is reported until the backup is put back', async () => {
  const { shared, site, id } = await start({ keepMs: 7 * DAY_MS })
  const [{ name } = assert.fail()] = await shared.backups(id)
  const { store } = shared.source
  const bytes = await store.get(manifestObject(name))
  await removeBackups(store, [name])
  await shared.backUp(site)
  assert.deepEqual(lostIn(site), [name])
  await store.put(manifestObject(name), bytes)
  await shared.backUp(site)
  assert.deepEqual(lostIn(site), [])
})

test('a node without a volume reports a loss after a takeover, and none before', async () => {
  const { world, lose } = await prepare({ backup: { keepMs: KEEP_MS } })
  await world.cluster.run(CHECK_MS)
  const second = await world.deploy()
  await world.cluster.run(CHECK_MS)
  const { loss, proof } = statusOfInstance(second).backup ?? assert.fail()
  assert.equal(loss, undefined)
  lose('')
  await world.cluster.run(3 * CHECK_MS)
  const third = await world.deploy()
  await world.cluster.run(1_000)
  assert.equal(statusOfInstance(third).backup?.loss?.backup, proof?.backup ?? assert.fail())
})

test('backups that expire, or that the operator deletes, are not lost', async () => {
  const shared = new SharedStore()
  const site = await shared.start({ archives: false, keepMs: 3_000, intervalMs: 1_000 })
  await shared.run(site, 2_000)
  const first = statusOf(site).proof?.backup ?? assert.fail()
  for (let step = 0; step < 10; step++) {
    await shared.write(site)
    assert.deepEqual(lostIn(site), [])
  }
  const names = await listBackupNames(shared.source.store)
  assert(!names.includes(first), 'the first backup has expired')
  await recordFindings(shared.source.store, { deleted: names })
  await removeBackups(shared.source.store, names)
  await shared.run(site, CHECK_MS)
  assert.deepEqual(lostIn(site), [])
})

test('a restored cluster and a copy do not expect the backups of their source', async () => {
  const { shared, site, id } = await start({ archives: true })
  const restored = await shared.start({ plan: await shared.plan(id), backsUp: false })
  const [restoredDisks, copiedDisks] = [await shared.restart(restored), await shared.restart(site)]
  for (const disks of [restoredDisks, copiedDisks]) {
    // On another host, the same URL names an empty location.
    const elsewhere = new SharedStore()
    const other = await elsewhere.start({ disks, fileId: 'copied', keepMs: KEEP_MS })
    await elsewhere.run(other, CHECK_MS)
    assert.notEqual(statusOf(other).proof, undefined)
    assert.deepEqual(lostIn(other), [])
  }
})

test('a loss ends with a change of location, and after backup-keep or a day, whichever is longer', () => {
  const name = makeBackupName(DAY_MS, createSimRandom(1))
  const seen = { location: 'a', history: 'h', backups: [], deleted: [], nowMs: DAY_MS, keepMs: 1 }
  const before = { location: 'a', history: 'h', sample: [name] }
  const lost = nextInventory(before, seen)
  assert.deepEqual(lost.loss, { backups: [name], foundMs: DAY_MS })
  for (const previous of [before, lost])
    assert.equal(nextInventory(previous, { ...seen, location: 'b' }).loss, undefined)
  const lasts = (days: number, keepMs: number): boolean =>
    nextInventory(lost, { ...seen, nowMs: (1 + days) * DAY_MS, keepMs }).loss !== undefined
  assert.deepEqual(
    [lasts(1, 1), lasts(2, 1), lasts(7, 7 * DAY_MS), lasts(8, 7 * DAY_MS)],
    [true, false, true, false],
  )
})
