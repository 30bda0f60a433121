import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ManualClock, recordingLogger } from '../../../test/support/replica-helpers.ts'
import { makeGroupId } from '../../base/ids.ts'
import { ReopenScheduler } from './reopen-scheduler.ts'

const GROUP = makeGroupId(1)

/** A scheduler whose attempts end when the test says so. */
function fixture(attemptsMax = 0) {
  const clock = new ManualClock()
  const attempts: { readonly succeed: () => void; readonly fail: (error: Error) => void }[] = []
  const recoveryScheduler = new ReopenScheduler(
    { clock, logger: recordingLogger([]) },
    { pauseMsMax: 1_000, attemptsMax },
    () => new Promise((succeed, fail) => attempts.push({ succeed, fail })),
  )
  const pass = async (ms: number): Promise<void> => {
    clock.monotonic += ms
    let hasRun = true
    while (hasRun) hasRun = clock.runTimer()
    await new Promise((resolve) => setImmediate(resolve))
  }
  return { recoveryScheduler, attempts, pass }
}

test('retries with exponential backoff until recovery succeeds', async () => {
  const { recoveryScheduler, attempts, pass } = fixture()
  recoveryScheduler.onFault(GROUP)
  const pausesMs: number[] = []
  for (let count = 1; count <= 6; count++) {
    let waitedMs = 0
    while (attempts.length < count) {
      await pass(50)
      waitedMs += 50
    }
    pausesMs.push(waitedMs)
    attempts.at(-1)?.fail(new Error('still full'))
    await pass(0)
  }
  assert.deepEqual(pausesMs, [100, 200, 400, 800, 1_000, 1_000])
  assert.deepEqual(recoveryScheduler.recoveryOf(GROUP)?.attempts, 6)
  await pass(1_000)
  attempts.at(-1)?.succeed()
  await pass(10_000)
  assert.equal(attempts.length, 7)
  assert.equal(recoveryScheduler.recoveryOf(GROUP), null)
})

test('a fault reported during a successful attempt triggers another attempt', async () => {
  const { recoveryScheduler, attempts, pass } = fixture()
  recoveryScheduler.onFault(GROUP)
  await pass(100)
  recoveryScheduler.onFault(GROUP)
  attempts[0]?.succeed()
  await pass(0)
  assert.notEqual(recoveryScheduler.recoveryOf(GROUP), null)
  await pass(200)
  assert.equal(attempts.length, 2)
  attempts[1]?.succeed()
  await pass(0)
  assert.equal(recoveryScheduler.recoveryOf(GROUP), null)
})

test('after the last attempt an operator is needed, who can trigger a retry', async () => {
  const { recoveryScheduler, attempts, pass } = fixture(2)
  recoveryScheduler.onFault(GROUP)
  for (const pauseMs of [100, 200]) {
    await pass(pauseMs)
    attempts.at(-1)?.fail(new Error('still full'))
    await pass(0)
  }
  await pass(60_000)
  assert.equal(attempts.length, 2)
  assert.equal(recoveryScheduler.recoveryOf(GROUP)?.needsOperator, true)
  let isOver = false
  const trying = recoveryScheduler.tryNow().then(() => {
    isOver = true
  })
  await pass(0)
  assert.deepEqual([attempts.length, isOver], [3, false])
  attempts[2]?.succeed()
  await trying
  assert.equal(recoveryScheduler.recoveryOf(GROUP), null)
})

test('a manual retry during an attempt does not start a second retry loop', async () => {
  const { recoveryScheduler, attempts, pass } = fixture()
  recoveryScheduler.onFault(GROUP)
  await pass(100)
  const trying = [recoveryScheduler.tryNow(), recoveryScheduler.tryNow()]
  attempts[0]?.fail(new Error('still full'))
  await pass(0)
  assert.equal(attempts.length, 2, 'one more attempt starts immediately')
  attempts[1]?.succeed()
  await Promise.all(trying)
  await pass(10_000)
  assert.equal(attempts.length, 2, 'a healthy replica needs no further attempt')
  recoveryScheduler.onFault(GROUP)
  await pass(100)
  assert.equal(attempts.length, 3)
})
