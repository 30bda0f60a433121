import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createEventLoopMonitor } from './event-loop-monitor.ts'
import { createNodeClock } from './node-clock.ts'

test('the lateness of timers measures event loop delay', async () => {
  const startedMs = performance.now()
  const monitor = createEventLoopMonitor()
  const clock = createNodeClock((lateMs) => monitor.timerFired(lateMs))
  const fired = new Promise<void>((resolve) => void clock.setTimer(20, resolve))
  const end = performance.now() + 120
  while (performance.now() < end);
  await fired
  const reading = monitor.read()
  const elapsedMs = performance.now() - startedMs
  // The histogram rounds up by less than 1 %.
  assert(reading.maxMs > 80 && reading.maxMs < 1.01 * elapsedMs, `max ${reading.maxMs}`)
  assert(reading.p50Ms <= reading.p99Ms && reading.p99Ms <= reading.maxMs + 1)
  assert(reading.busyRatio > 100 / elapsedMs && reading.busyRatio <= 1, `busy ${reading.busyRatio}`)
})

test('a delay is visible to every reader for at least 30 s and at most 60 s', () => {
  let nowMs = 0
  const monitor = createEventLoopMonitor(() => nowMs)
  const isSeen = (): boolean => monitor.read().maxMs > 100
  assert.deepEqual(monitor.read().maxMs, 0)
  nowMs = 25_000
  monitor.timerFired(200)
  for (; nowMs <= 55_000; nowMs += 1_000) {
    monitor.timerFired(1)
    assert(isSeen() && isSeen(), `${nowMs} ms`)
  }
  nowMs = 85_000
  monitor.timerFired(1)
  assert(!isSeen())
  monitor.timerFired(200)
  nowMs = 500_000
  assert(!isSeen())
})
