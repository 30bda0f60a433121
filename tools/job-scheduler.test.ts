import assert from 'node:assert/strict'
import { it } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { runJobs } from './job-scheduler.ts'

it('runs each job once, three at a time, and at most two real-time jobs together', async () => {
  for (const realTimeJobs of [3, 17]) {
    const jobs = Array.from({ length: 20 }, (_, at) => ({ isRealTime: at < realTimeJobs, runs: 0 }))
    const running = new Set<(typeof jobs)[number]>()
    const peak = { all: 0, realTime: 0 }
    await runJobs(jobs, async (job) => {
      running.add(job)
      peak.all = Math.max(peak.all, running.size)
      peak.realTime = Math.max(peak.realTime, [...running].filter((each) => each.isRealTime).length)
      await setImmediate()
      running.delete(job)
      job.runs++
    })
    assert.deepEqual(peak, { all: 3, realTime: 2 })
    assert(jobs.every(({ runs }) => runs === 1))
  }
})
