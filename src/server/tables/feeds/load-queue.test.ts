import assert from 'node:assert/strict'
import { test } from 'node:test'
import { LoadQueue } from './load-queue.ts'

test('16 loads run at a time, but neither a slow load nor the queue delays a read', async () => {
  let nowMs = 0
  const queue = new LoadQueue({ monotonicMs: () => nowMs })
  const owners = Array.from({ length: 100 }, () => ({}))
  const started = new Map<number, () => void>()
  for (const [at, owner] of owners.entries())
    queue.add(owner, () => new Promise((end) => void started.set(at, end)))
  assert.equal(started.size, 16)
  queue.cancel(owners[16] as object)
  started.get(0)?.()
  await Promise.resolve()
  queue.start(owners[99] as object)
  queue.start(owners[99] as object)
  assert.deepEqual([...started.keys()].slice(16), [17, 99])
  nowMs = 1_000
  queue.poll()
  assert.equal(started.size, 18 + 16)
})
