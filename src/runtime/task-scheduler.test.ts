import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Task } from '../collections/task.ts'
import { TaskScheduler } from './task-scheduler.ts'

test('a task of a few slices overtakes any number of long ones, which end in order and wait for no exempt task', async (t) => {
  let nowMs = 0
  t.mock.method(performance, 'now', () => nowMs)
  const { promise, resolve } = Promise.withResolvers<void>()
  const scheduler: TaskScheduler = new TaskScheduler(() => {
    if (scheduler.suspendedCount === 0) resolve()
  })
  const ended: number[] = []
  function* work(id: number, slices: number): Task<void> {
    for (let slice = 0; slice < slices; slice++) {
      nowMs += 1
      yield
    }
    ended.push(id)
  }
  const long = Array.from({ length: 20 }, (_, id) => id)
  const exempt = Array.from({ length: 8 }, (_, id) => 100 + id)
  for (const id of exempt) scheduler.start(work(id, 300), true)
  for (const id of long) scheduler.start(work(id, 50))
  scheduler.start(work(-1, 3))
  await promise
  assert.deepEqual(ended, [-1, ...long, ...exempt])
})
