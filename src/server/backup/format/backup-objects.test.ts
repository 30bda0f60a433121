import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import { BackupWorkload } from '../../../../sim/backup/backup-workload.ts'
import { LinkedService, oneWritePerSecondAndName } from '../../../../sim/object-store/linked-service.ts'
import { createSimClock } from '../../../../sim/world/clock.ts'
import { driveUntilSettled } from '../../../../sim/world/drive.ts'
import { createSimRandom } from '../../../../sim/world/random.ts'
import { createScheduler } from '../../../../sim/world/scheduler.ts'
import { named } from '../../../../test/support/conformance/object-store-suite.ts'
import { JobLease } from '../lease/job-lease.ts'
import { removeGarbage } from './backup-objects.ts'

test('removing 200 runs renews the lease once, on a store that allows one write a second to a name', async () => {
  const scheduler = createScheduler()
  const clock = createSimClock(scheduler)
  const service = new LinkedService(clock, { latencyMs: 50, faultOf: oneWritePerSecondAndName() })
  const store = service.connect()
  await driveUntilSettled(scheduler, async () => {
    for (let at = 0; at < 600; at++) await store.put(`runs/${at % 200}/${at}`, Buffer.of(1))
    const lease = await JobLease.take({ store, clock, random: createSimRandom(1) }, 'holder')
    const [startMs, before] = [scheduler.nowMs, service.requests.length]
    let renewals = 0
    const removed = await removeGarbage(store, () => {
      renewals += 1
      return lease.renew()
    })
    const lists = service.requests.slice(before).filter(({ operation }) => operation === 'list').length
    assert.deepEqual({ removed, renewals }, { removed: 200, renewals: 1 })
    assert(lists <= 4, `${lists} list requests`)
    assert(scheduler.nowMs - startMs < 10_000, `${scheduler.nowMs - startMs} ms`)
    assert.deepEqual(await store.list('runs/'), [])
  })
})

test('garbage collection keeps referenced runs that span several pages, and removes the runs between them', async () => {
  const workload = new BackupWorkload('pages')
  workload.edit(0, 700)
  const { manifest } = await workload.backup()
  assert(manifest.groups.every(({ runs }) => runs.some(({ pieces }) => pieces > 100)))
  const { store } = workload.world()
  await store.put('runs/not-a-run', Buffer.of(1))
  const kept = workload.bucket.names()
  for (let at = 0; at < 1_100; at++) await store.put(`runs/${(at % 16).toString(16)}8/${at}`, Buffer.of(1))
  assert.equal(await removeGarbage(store, async () => undefined), 16)
  assert.deepEqual(workload.bucket.names(), kept)
})

test('a collector that stalls at any call and loses its lease removes nothing that the new holder needs', async () => {
  for (let stallsAt = 1, hasStalled = true; hasStalled; stallsAt++) {
    const workload = new BackupWorkload('stalled collector')
    workload.edit(0, 30)
    await workload.backup()
    const world = workload.world()
    await world.store.put('runs/garbage/chunk', Buffer.of(1))
    const lease = await JobLease.take(world, 'collector')
    let calls = 0
    workload.bucket.setFaults(() => (++calls === stallsAt ? { kind: 'stall' } : null))
    const collecting = removeGarbage(world.store, () => lease.renew()).catch(named('backupInProgress'))
    await new Promise((resolve) => setImmediate(resolve))
    hasStalled = calls >= stallsAt
    workload.bucket.setFaults(null)
    workload.edit(0.1, 2)
    // The collector resumes when the new runs are stored, but no manifest references them yet.
    const assertSound = async (): Promise<void> => {
      workload.bucket.releaseStalls()
      await collecting
    }
    const { manifest } = await workload.backup({ holder: 'another', assertSound })
    await workload.assertHolds(manifest)
  }
})

test('concurrent renewals by the holder do not conflict with each other', async () => {
  const workload = new BackupWorkload('renewals')
  const lease = await JobLease.take(workload.world(), 'holder')
  workload.nowMs += 120_000
  const before = workload.bucket.calls
  await Promise.all([lease.renewIfDue(), lease.renewIfDue(), lease.renew()])
  assert.equal(workload.bucket.calls - before, 2)
})
