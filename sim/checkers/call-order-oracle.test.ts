import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type CallKind, CallOrderOracle, type CallOutcome } from './call-order-oracle.ts'

/** One pipeline, whose calls end in reverse order. */
function pipeline(...calls: readonly (readonly [CallKind, CallOutcome])[]): CallOrderOracle {
  const oracle = new CallOrderOracle()
  const begun = calls.map(([kind, outcome]) => [oracle.begin('a', kind, ''), outcome] as const)
  for (const [call, outcome] of begun.toReversed()) oracle.end(call, outcome)
  return oracle
}

test('a call that leaves the call order is detected', () => {
  assert.equal(pipeline(['write', 1], ['write', 2], ['read', 2]).checkFinal(['#0', '#1']), 3)
  assert.throws(() => pipeline(['write', 2], ['write', 1]), /call order/)
  assert.throws(() => pipeline(['read', 2], ['write', 'unknown'], ['read', 1]), /call order/)
  assert.throws(() => pipeline(['read', 1], ['write', 1]), /call order/)
  assert.throws(() => pipeline(['write', 1], ['write', 2], ['read', 1]), /call order/)
})

test('a stale read and a changed element are detected', () => {
  const oracle = pipeline(['write', 1])
  assert.throws(() => oracle.end(oracle.begin('b', 'read', ''), 0), /stale/)
  oracle.checkRead(['#0'])
  assert.throws(() => oracle.checkRead(['x', '#0']), /changed/)
})

test('lost, repeated and refused appends are detected', () => {
  assert.throws(() => pipeline(['write', 1]).checkFinal(['x']), /position/)
  assert.throws(() => pipeline(['write', 'unknown']).checkFinal(['#0', '#0']), /twice/)
  assert.throws(() => pipeline(['write', 'refused']).checkFinal(['#0']), /refused/)
})
