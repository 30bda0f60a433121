import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { DurationHistogram, LATENCY_BOUNDS_SECONDS, OperationLatencies } from './operation-latencies.ts'

test('a duration is counted in exactly the cumulative buckets whose bound it does not exceed', () => {
  const microseconds = fc.oneof(
    fc.nat(200),
    fc.nat(100_000_000),
    fc.nat(25).map((bits) => 2 ** bits),
  )
  fc.assert(
    fc.property(fc.array(microseconds, { maxLength: 50 }), (values) => {
      const histogram = new DurationHistogram()
      for (const value of values) histogram.add(value / 1_000)
      const cumulative = histogram.cumulative()
      assert.equal(cumulative.length, LATENCY_BOUNDS_SECONDS.length + 1)
      assert.equal(cumulative.at(-1), values.length)
      for (const [index, bound] of LATENCY_BOUNDS_SECONDS.entries()) {
        const expected = values.filter((value) => value <= Math.round(bound * 1e6)).length
        assert.equal(cumulative[index], expected, `${bound} s`)
      }
    }),
  )
})

test('zero, huge, infinite and NaN durations are counted without errors', () => {
  const histogram = new DurationHistogram()
  for (const value of [0, 0.0004, 1e12, Number.POSITIVE_INFINITY, Number.NaN]) histogram.add(value)
  assert.deepEqual([histogram.cumulative()[0], histogram.cumulative().at(-1)], [2, 5])
})

test('an operation has one histogram per status', () => {
  const latencies = new OperationLatencies()
  latencies.histogram('log-append', 'success').add(1)
  latencies.histogram('log-append', 'success').add(2)
  latencies.histogram('log-append', 'resourceExhausted').add(3)
  assert.deepEqual(
    latencies.all().map(({ status, histogram }) => [status, histogram.sumMs]),
    [
      ['success', 3],
      ['resourceExhausted', 3],
    ],
  )
})
