import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { test } from 'node:test'
import { createSimClock } from '../../../sim/world/clock.ts'
import { createScheduler } from '../../../sim/world/scheduler.ts'
import { recordingLogger } from '../../../test/support/replica-helpers.ts'
import { type GroupId, makeGroupId } from '../../base/ids.ts'
import type { LogCorruption, RecoveredGroup, SharedLog } from '../../storage/log/shared-log.ts'
import { type CorruptionOf, LogReopener } from './log-reopener.ts'

const [whole, torn, gone] = [0, 1, 2].map(makeGroupId) as [GroupId, GroupId, GroupId]
const corruption: LogCorruption = {
  path: 'p',
  offset: 0,
  lastSyncedIndex: null,
  isVoteLost: true,
  detail: 'rotten',
}
const loss: LogCorruption = { ...corruption, detail: 'no readable header' }

/** Fails and reopens a WAL with these losses, and returns the corruption reported for each group. */
async function reopened(losses: readonly LogCorruption[]): Promise<CorruptionOf> {
  const scheduler = createScheduler()
  const recovered = [
    { group: whole, corruption: null },
    { group: torn, corruption },
  ] as unknown as readonly RecoveredGroup[]
  const log = {
    status: { kind: 'failed' },
    losses,
    reopen: () => Promise.resolve(),
    takeRecovered: () => recovered,
  } as unknown as SharedLog
  let reported: CorruptionOf | null = null
  const reopener = new LogReopener(
    { clock: createSimClock(scheduler), logger: recordingLogger([]), log },
    { pauseMsMax: 1_000, attemptsMax: 0 },
    {
      onLogHealth: () => {},
      onReopened: (corruptionOf) => {
        reported = corruptionOf
      },
    },
  )
  reopener.onFailure(new Error('EIO'))
  await scheduler.run({ until: () => reported !== null, untilMs: 1_000 })
  assert(reported !== null)
  return reported
}

test('a group missing from the reopened WAL is reported as lost if the WAL has lost records', async () => {
  const corruptionOf = await reopened([loss])
  assert.deepEqual(corruptionOf(whole), null, 'later records show that the group is intact')
  assert.deepEqual(corruptionOf(torn), corruption)
  assert.deepEqual(corruptionOf(gone), loss)
})

test('a group missing from the reopened WAL is intact if the WAL reports no loss', async () => {
  const corruptionOf = await reopened([])
  assert.deepEqual(corruptionOf(torn), corruption)
  assert.deepEqual(corruptionOf(gone), null)
})

test('the pause between failed attempts doubles up to its limit', async () => {
  const scheduler = createScheduler()
  const attemptsMs: number[] = []
  const log = {
    status: { kind: 'failed' },
    reopen: () => {
      attemptsMs.push(Math.round(scheduler.nowMs))
      return Promise.reject(new Error('EIO'))
    },
  } as unknown as SharedLog
  const reopener = new LogReopener(
    { clock: createSimClock(scheduler), logger: recordingLogger([]), log },
    { pauseMsMax: 1_000, attemptsMax: 0 },
    { onLogHealth: () => {}, onReopened: () => {} },
  )
  reopener.onFailure(new Error('EIO'))
  await scheduler.run({ untilMs: 5_000 })
  assert.deepEqual(attemptsMs, [100, 300, 700, 1_500, 2_500, 3_500, 4_500])
})

test('concurrent manual retries share one attempt', async () => {
  const scheduler = createScheduler()
  let status: { readonly kind: string } = { kind: 'failed' }
  let attempts = 0
  const log = {
    get status() {
      return status
    },
    losses: [],
    reopen: async () => {
      attempts += 1
      await Promise.resolve()
      status = { kind: 'running' }
    },
    takeRecovered: () => [],
  } as unknown as SharedLog
  const reported: string[] = []
  const reopener = new LogReopener(
    { clock: createSimClock(scheduler), logger: recordingLogger([]), log },
    { pauseMsMax: 1_000, attemptsMax: 0 },
    { onLogHealth: (error) => reported.push(error === null ? 'well' : 'failed'), onReopened: () => {} },
  )
  reopener.onFailure(new Error('EIO'))
  await Promise.all([reopener.tryNow(), reopener.tryNow()])
  await scheduler.run({ untilMs: 10_000 })
  assert.deepEqual([attempts, reported], [1, ['failed', 'well']])
})

test('an exception in onReopened crashes the process, even during a manual retry', () => {
  const script = `
    import { LogReopener } from '${import.meta.resolve('./log-reopener.ts')}'
    const clock = { setTimer: () => ({ cancel() {} }) }
    const world = { clock, logger: { warning() {}, error() {} }, log: { status: { kind: 'running' } } }
    const onReopened = () => { throw new Error('entry 4 does not follow') }
    const reopener = new LogReopener(world, { pauseMsMax: 1000, attemptsMax: 0 }, { onLogHealth() {}, onReopened })
    reopener.onFailure(new Error('EIO'))
    await reopener.tryNow().catch(() => {})`
  const { status, stderr } = spawnSync(process.execPath, ['--input-type=module', '--eval', script])
  assert.equal(status, 1)
  assert.match(String(stderr), /^Error: entry 4 does not follow/m)
})
