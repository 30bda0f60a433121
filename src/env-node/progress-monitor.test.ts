import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { createProgressMonitor, MAX_SAMPLE_GAP_MS, type ProgressSample } from './progress-monitor.ts'

const LIMITS = { mainLimitMs: 1_000, logLimitMs: 3_000 }

function sample(nowMs: number, beats: number, logBegun = 0, logFinished = 0): ProgressSample {
  return { nowMs, beats, logBegun, logFinished }
}

describe('the event loop', () => {
  test('is reported as stalled when heartbeats stop for longer than the limit, and as alive once they resume', () => {
    const evaluate = createProgressMonitor(LIMITS)
    for (let nowMs = 0; nowMs <= 1_000; nowMs += 100) {
      assert.equal(evaluate.evaluate(sample(nowMs, nowMs)).kind, 'alive')
    }
    for (let nowMs = 1_100; nowMs <= 2_000; nowMs += 100) {
      assert.equal(evaluate.evaluate(sample(nowMs, 1_000)).kind, 'alive', `${nowMs}`)
    }
    assert.deepEqual(evaluate.evaluate(sample(2_001, 1_000)), {
      kind: 'wedged',
      part: 'main loop',
      stuckMs: 1_001,
    })
    assert.equal(evaluate.evaluate(sample(2_100, 1_001)).kind, 'alive')
  })

  test('is not reported as stalled for a period in which the watchdog was also suspended', () => {
    const evaluate = createProgressMonitor(LIMITS)
    evaluate.evaluate(sample(0, 1))
    assert.equal(evaluate.evaluate(sample(60_000, 1)).kind, 'alive')
    assert.equal(evaluate.evaluate(sample(60_000 + MAX_SAMPLE_GAP_MS, 1)).kind, 'alive')
    assert.equal(evaluate.evaluate(sample(61_000, 1)).kind, 'alive')
    assert.equal(evaluate.evaluate(sample(61_001, 1)).kind, 'wedged')
  })
})

describe('the WAL', () => {
  test('must make progress only while a write is in flight', () => {
    const evaluate = createProgressMonitor(LIMITS)
    let nowMs = 0
    const at = (begun: number, finished: number): string => {
      nowMs += 400
      return evaluate.evaluate(sample(nowMs, nowMs, begun, finished)).kind
    }
    for (let round = 0; round < 20; round++) assert.equal(at(7, 7), 'alive')
    for (let round = 0; round < 20; round++)
      assert.equal(at(9 + round, 7 + round), 'alive', 'a busy WAL that makes progress is alive')
    for (let round = 0; round < 7; round++) assert.equal(at(30, 26), 'alive')
    assert.equal(at(31, 26), 'wedged', 'starting further writes is not progress')
    assert.equal(at(31, 27), 'alive')
  })
})
