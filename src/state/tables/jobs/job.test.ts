import assert from 'node:assert/strict'
import { test } from 'node:test'
import { completeJob, countTasks, type JobUpdate, newJob, updateJob } from './job.ts'

function report(epoch: number, completed: number): JobUpdate {
  return {
    kind: 'report',
    epoch,
    lanes: [{ tasks: 4, completed, isStarted: true }],
    progress: 25 * completed,
  }
}

const claimed = updateJob(newJob(1, 0), { kind: 'claim' }, 0)

test('a new claim fences the former worker', () => {
  const job = updateJob(updateJob(claimed, report(1, 4), 0), { kind: 'claim' }, 0)
  assert.equal(updateJob(job, { kind: 'fail', epoch: 1, reason: 'late' }, 0), job)
  assert.equal(completeJob(job, 1, 0), null)
  assert.deepEqual([job.progress, completeJob(job, 2, 0)?.progress], [99, 100])
})

test('reordered reports never reduce progress, and an unfinished or ended job cannot complete', () => {
  const job = updateJob(updateJob(claimed, report(1, 2), 0), report(1, 1), 0)
  assert.deepEqual(
    [job.progress, countTasks(job)],
    [50, { Pending: 1, InProgress: 1, Completed: 2, Failed: 0 }],
  )
  const cancelled = updateJob(updateJob(job, { kind: 'cancel' }, 5), report(1, 4), 6)
  assert.deepEqual(countTasks(cancelled), { Pending: 0, InProgress: 0, Completed: 2, Failed: 2 })
  for (const unfinished of [claimed, job, cancelled]) assert.equal(completeJob(unfinished, 1, 7), null)
})
