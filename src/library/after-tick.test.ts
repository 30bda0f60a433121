import assert from 'node:assert/strict'
import { test } from 'node:test'
import { afterTick } from './after-tick.ts'

test('deferred work runs although nextTick is faked later in the same tick', async (t) => {
  const run = t.mock.fn()
  afterTick(run)
  const fake = t.mock.method(
    process,
    'nextTick',
    Object.assign(() => {}, { clock: {} }),
  )
  await Promise.resolve()
  fake.mock.restore()
  await new Promise(setImmediate)
  assert.equal(run.mock.callCount(), 1)
})
