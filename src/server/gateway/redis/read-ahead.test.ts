import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimClock } from '../../../../sim/world/clock.ts'
import { createScheduler } from '../../../../sim/world/scheduler.ts'
import type { ConnectionLimits } from '../../../env/network.ts'
import { ReadAhead } from './read-ahead.ts'

test('a paused socket is read only while replies stall, and under memory pressure only to break a deadlock', async () => {
  const scheduler = createScheduler()
  const pass = (ms: number): Promise<unknown> =>
    scheduler.run({ until: () => false, untilMs: scheduler.nowMs + ms })
  const limits = { isUnderMemoryPressure: false }
  let isReading = true
  const socket = {
    bufferedBytes: 0,
    limits: limits as ConnectionLimits,
    pause: () => (isReading = false),
    resume: () => (isReading = true),
  }
  const input = new ReadAhead(socket, createSimClock(scheduler))
  const seen: boolean[] = []
  const note = async (ms: number): Promise<void> => {
    await pass(ms)
    seen.push(isReading)
  }
  input.setPaused(true)
  await note(1_000)
  socket.bufferedBytes = 5_000_000
  await note(1_000)
  limits.isUnderMemoryPressure = true
  input.onData()
  await note(0)
  await note(20_000)
  await note(20_000)
  socket.bufferedBytes -= 1
  await note(110)
  input.stop()
  await note(60_000)
  assert.deepEqual(seen, [false, true, false, false, true, false, false])
})
