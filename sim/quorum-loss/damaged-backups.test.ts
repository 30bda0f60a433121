/** A group without a survivor, whose newest backup has lost an object. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { renderPlan } from '../../src/cli/cluster/render-quorum-recovery.ts'
import { listBackups } from '../../src/server/backup/format/backup-objects.ts'
import { recordFindings } from '../../src/server/backup/format/proof-record.ts'
import { NO_SCHEDULE } from '../../src/server/backup/service/backup-options.ts'
import { checkWrites, findWritesAtRisk } from './loss-checks.ts'
import { startLoss } from './loss-scenario.ts'

async function loseWithDamage(hasArchive: boolean) {
  const backup = { ...NO_SCHEDULE, to: 'sim://objects', ...(hasArchive && { archive: { intervalMs: 400 } }) }
  const [world, , , , ...nodes] = await startLoss('damaged backup', 6, { backup })
  await world.backUp()
  await world.backUp('FULL')
  await world.settle('the writers stop', world.writes.stop())
  if (hasArchive) await world.untilArchived()
  const store = world.bucket.connect()
  const [older, newest] = (await world.settle('the backups', listBackups(store))).slice(-2)
  const run = newest?.manifest?.groups.find(({ group }) => group === 2)?.runs[0] ?? assert.fail()
  const object = `runs/${run.id}/${run.list}`
  world.bucket.lose(object)
  await world.lose(nodes)
  const recordDamage = (): Promise<unknown> =>
    world.settle(
      'the proof',
      recordFindings(store, { damage: [{ object, message: 'it is missing', foundMs: 1 }] }),
    )
  return { world, older: String(older?.name), newest: String(newest?.name), recordDamage }
}

for (const isRecorded of [true, false])
  test(`the archive is replayed on the older backup, if the damage is ${isRecorded ? 'recorded' : 'found by the restore'}`, async () => {
    const { world, older, newest, recordDamage } = await loseWithDamage(true)
    if (isRecorded) await recordDamage()
    assert.equal(
      renderPlan(await world.plan('FROMBACKUP')).includes(`skips     backup ${newest}`),
      isRecorded,
    )
    assert.ok((await world.recover('FROMBACKUP')).includes(`loaded group 2 from backup ${older}`))
    await checkWrites(world, new Set())
  })

test('an older backup with fewer writes than the plan has promised needs a new plan', async () => {
  const { world, older } = await loseWithDamage(false)
  assert.match(
    String((await world.tryRecover('FROMBACKUP'))?.error?.hint),
    /^Repeat the command.*Nothing was changed/,
  )
  const plan = await world.plan('FROMBACKUP')
  assert.equal(plan.groups[0]?.backup?.name, older)
  const atRisk = findWritesAtRisk(world, plan)
  await world.recover('FROMBACKUP')
  await checkWrites(world, atRisk)
})
