import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimClock } from '../../../../../sim/world/clock.ts'
import { createScheduler } from '../../../../../sim/world/scheduler.ts'
import { sleep } from '../../../../env/clock.ts'
import { CompactionPace, RUN_BYTES } from './compaction-pace.ts'

const RUN = { records: 1, bytes: RUN_BYTES }

/** For a minute, a writer appends a run every `writeMs`, and compactions remove one every `mergeMs`. */
async function race(writeMs: number, mergeMs: number) {
  const scheduler = createScheduler()
  const clock = createSimClock(scheduler)
  const pace = new CompactionPace(clock)
  const counts = { stored: 10, storedMax: 0, written: 0, delayed: 0, hurried: 0 }
  const write = async (): Promise<void> => {
    for (;;) {
      await sleep(clock, writeMs)
      pace.onAppended(RUN_BYTES)
      counts.written += 1
      counts.storedMax = Math.max(counts.storedMax, ++counts.stored)
      await pace.delay()?.then(() => (counts.delayed += 1))
    }
  }
  const compact = async (): Promise<void> => {
    for (let left = counts.stored; left > 0; left--, counts.stored--) {
      await sleep(clock, mergeMs)
      pace.onCompacted(RUN)
      if (pace.isOutpaced) counts.hurried += 1
    }
  }
  const poll = async (): Promise<void> => {
    for (;;) await pace.during(RUN, compact).then(() => sleep(clock, 100))
  }
  void Promise.all([write(), poll()])
  await scheduler.run({ untilMs: 60_000 })
  return counts
}

test('the stored records level off under a writer that is ten times as fast as the compaction', async () => {
  const counts = await race(10, 100)
  assert(counts.storedMax <= 40 && counts.written >= 500 && counts.hurried > 0, JSON.stringify(counts))
})

test('a slow writer never waits, and a stalled compaction does not stop a fast one', async () => {
  assert.equal((await race(300, 100)).delayed, 0)
  assert((await race(10, 600_000)).written >= 100)
})
