/** The time that a restore of several groups reaches, on the archive of a simulated cluster. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SYNC_COMPRESSION } from '../../../sim/backup/sync-compression.ts'
import { startScenario } from '../../../sim/cluster/scenario.ts'
import { connectScenarioClient, leaderOf } from '../../../sim/cluster/scenario-client.ts'
import { createSimObjectStore } from '../../../sim/object-store/object-store.ts'
import { chooseRestore } from '../../runtime/restore/find-restore.ts'
import { Archive, listArchivedClusters } from '../../server/backup/format/archive.ts'
import type { CommandContext } from '../command-context.ts'
import type { RestoreFlags } from './backup-flags.ts'
import { warnOfPlan } from './report-restore.ts'

const HOUR_MS = 3_600_000
const BACKUP = {
  to: 'sim://objects',
  intervalMs: HOUR_MS,
  keepMs: HOUR_MS,
  verifies: 'none',
  key: null,
  archive: { intervalMs: 500 },
} as const

test('a restore reaches its time, or warns of clock skew and can ignore it', async (t) => {
  const bucket = createSimObjectStore()
  const scenario = await startScenario({
    seed: 'cuts',
    nodes: 3,
    bucket,
    node: { dataGroups: 2, backup: BACKUP },
  })
  await scenario.cluster.run(20_000)
  assert.notEqual(leaderOf(scenario, 1), leaderOf(scenario, 2))
  const { call } = await connectScenarioClient(scenario, leaderOf(scenario, 0))
  for (let round = 0; round < 30; round++) {
    await call('INCR a', 'INCR b')
    await scenario.cluster.run(50)
  }
  const source = { store: bucket.connect(), codec: { compression: SYNC_COMPRESSION, key: null } }
  const [clusterId = ''] = await listArchivedClusters(source.store)
  const archive = new Archive(source, clusterId)
  const atMs = (await archive.header((await archive.bounds())?.last ?? 0)).timeMs - 250
  const restore = async (flags: RestoreFlags) => {
    let warnings = ''
    const plan = await chooseRestore(source, flags, atMs, true)
    await warnOfPlan(source, plan, atMs, {
      writeError(text) {
        warnings += text
      },
    } as CommandContext)
    return { isReached: plan.reachedMs === atMs && plan.replay?.untilMs === atMs, warnings }
  }
  assert.deepEqual(await restore({}), { isReached: true, warnings: '' })

  const header = archive.header.bind(archive)
  let fault = { skewMs: 0, elections: [1, 1, 0] }
  t.mock.method(Archive.prototype, 'header', async (sequence: number) => {
    const stored = await header(sequence)
    const elections = stored.timeMs > atMs ? fault.elections : []
    const groups = stored.groups.map((one) => ({ ...one, term: one.term + (elections[one.group] ?? 0) }))
    return { ...stored, groups, skewMs: fault.skewMs }
  })
  // The leader of group 2 took part in both cuts, so the failure of the archiver leaves no clock unmeasured.
  assert.deepEqual(await restore({}), { isReached: true, warnings: '' })
  fault = { skewMs: 0, elections: [1, 2, 0] }
  assert.match((await restore({})).warnings, /by 1000 ms/)
  fault = { skewMs: 200, elections: [] }
  const { isReached, warnings } = await restore({})
  assert.equal(isReached, false)
  assert.match(warnings, /stops at .* by 200 ms\n.*upper bound.*\n.*--ignore-clock-skew/)
  assert.deepEqual(await restore({ ignoreClockSkew: true }), { isReached: true, warnings: '' })
})
