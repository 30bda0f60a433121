/** Restores from a location whose newest backups all need one lost object. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SharedStore } from '../../../sim/backup/shared-store.ts'
import { connectScenarioClient } from '../../../sim/cluster/scenario-client.ts'
import { createMemoryEngineStore } from '../../../sim/disk/memory-engine.ts'
import { SILENT_LOGGER } from '../../../sim/log/log-workload.ts'
import { createSimClock } from '../../../sim/world/clock.ts'
import { referencedRuns } from '../../server/backup/format/manifest.ts'
import { PROOF_OBJECT, recordFindings } from '../../server/backup/format/proof-record.ts'
import { verifyRuns } from '../../server/backup/objects/run-reader.ts'
import { RestoredState } from '../../server/backup/restore/restored-state.ts'
import { Standby } from '../../server/backup/restore/standby.ts'
import { restoreBest } from './best-restore.ts'
import { findRestore } from './find-restore.ts'

const NOW = Number.POSITIVE_INFINITY

/** A sound chain, a chain of four backups that has lost an object of its full run, and a write after them. */
async function damagedChain() {
  const shared = new SharedStore()
  const site = await shared.start()
  const client = await connectScenarioClient(site.scenario, site.scenario.cluster.nodes[0] ?? assert.fail())
  await client.call(`MSET ${Array.from({ length: 500 }, (_, at) => `key${at} ${Math.sin(at)}`).join(' ')}`)
  const id = await shared.backUp(site)
  const sound = (await shared.backups(id)).at(-1) ?? assert.fail()
  await client.call('HOLDFAST.BACKUP CREATE FULL')
  await shared.run(site, 700)
  for (let round = 0; round < 3; round++) {
    await shared.write(site)
    await shared.backUp(site)
  }
  const value = await shared.write(site)
  const backups = await shared.backups(id)
  const run = backups.at(-1)?.groups[1]?.runs[0] ?? assert.fail()
  assert.equal(backups.filter((one) => referencedRuns(one).some(({ id }) => id === run.id)).length, 4)
  const object = `runs/${run.id}/${run.list}`
  shared.bucket.lose(object)
  await recordFindings(shared.source.store, { damage: [{ object, message: 'it is missing', foundMs: 1 }] })
  return { shared, site, backups, sound, value }
}

test('restore-on-corruption tries a damaged chain once, and replays the archive on the chain before it', async () => {
  const { shared, backups, sound, value } = await damagedChain()
  const tried: string[] = []
  const plan = await restoreBest(shared.source, backups, SILENT_LOGGER, ({ manifest }) => {
    tried.push(manifest.name)
    return verifyRuns(shared.source, referencedRuns(manifest), async () => {})
  })
  assert.equal(await shared.restoredValue(plan ?? assert.fail()), value)
  assert.deepEqual(tried, [backups.at(-1)?.name, sound.name])
})

test('a restore replays the archive past the backups that are known to be damaged', async () => {
  const { shared, site, backups, sound, value } = await damagedChain()
  const newest = backups.at(-1)?.name
  const plan = await findRestore(shared.source, {}, NOW, true)
  assert.deepEqual([plan.manifest.name, plan.bypassed?.backup], [sound.name, newest])
  assert.equal(await shared.restoredValue(plan), value)
  const earlier = site.states[2] ?? assert.fail()
  const past = await findRestore(shared.source, {}, earlier.timeMs, true)
  assert.equal(await shared.restoredValue(past), earlier.value)

  shared.bucket.setFaults(({ name }) =>
    name === PROOF_OBJECT ? { kind: 'error', error: 'accessDenied' } : null,
  )
  assert.equal((await findRestore(shared.source, {}, NOW, true)).manifest.name, newest)
})

test('a restore does not fall back to an older state than that of a damaged backup', async () => {
  const { shared, backups } = await damagedChain()
  // The archive now ends before the newest backups.
  const objects = shared.bucket.names().filter((name) => name.startsWith('log/'))
  for (const name of objects.slice(-3)) shared.bucket.lose(name)
  const plan = await findRestore(shared.source, {}, NOW, true)
  assert.deepEqual([plan.manifest.name, plan.bypassed], [backups.at(-1)?.name, undefined])
})

test('a standby replays the archive on the chain before a damaged one', async () => {
  const { shared, site, backups, sound } = await damagedChain()
  const start = (): Standby => {
    const world = {
      engines: createMemoryEngineStore(),
      clock: createSimClock(site.scenario.cluster.scheduler),
    }
    return new Standby(shared.source, sound.clusterId, new RestoredState(world, shared.source, () => {}))
  }
  const standby = start()
  await site.scenario.settle('a promotion', standby.catchUp(true))
  assert.equal(standby.reachedMs, (await shared.plan(sound.clusterId)).reachedMs)

  // Without the end of the archive, the damaged backups have writes that the standby lacks.
  for (const name of shared.bucket
    .names()
    .filter((one) => one.startsWith('log/'))
    .slice(-3))
    shared.bucket.lose(name)
  const behind = start()
  await assert.rejects(site.scenario.settle('a promotion', behind.catchUp(true)), { name: 'backupDamaged' })
  assert.ok(
    sound.madeMs <= Number(behind.reachedMs) && Number(behind.reachedMs) < Number(backups.at(-1)?.madeMs),
  )
})
