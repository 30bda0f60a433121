import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ShardSchedule } from './shard-schedule.ts'

test('a shard is visited once when it is due, and again if the visit fails', async () => {
  const schedule = new ShardSchedule()
  schedule.addAt('late', 20)
  schedule.addAt('early', 10)
  schedule.addAt('changed', 20)
  schedule.add('changed')
  await assert.rejects(
    schedule.run(0, () => Promise.reject(new Error('failed'))),
    /failed/,
  )
  const visits: unknown[] = []
  for (const nowMs of [9, 10, 19, 20, 30])
    await schedule.run(nowMs, async (shards) => void visits.push(shards))
  assert.deepEqual(visits, [['changed'], ['early'], [], ['late'], []])
})
