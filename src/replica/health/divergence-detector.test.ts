import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeReplicaId } from '../../base/ids.ts'
import { makeLogIndex } from '../../base/log-entry.ts'
import { DivergenceDetector } from './divergence-detector.ts'

const VOTERS = [1, 2, 3].map(makeReplicaId)
const at = makeLogIndex(5)

function record(detector: DivergenceDetector, from: number, digest: string, index = at, voters = VOTERS) {
  return detector.record(index, makeReplicaId(from), digest, voters)
}

test('agreement is reported once all voters have sent their digest', () => {
  const detector = new DivergenceDetector()
  assert.equal(record(detector, 1, 'x'), null)
  assert.equal(record(detector, 2, 'x'), null)
  assert.deepEqual(record(detector, 3, 'x'), { kind: 'agreed', index: at })
})

test('diverged replicas are reported as soon as a majority agrees, in whatever order the digests arrive', () => {
  for (const order of [
    [1, 2, 3],
    [3, 1, 2],
    [2, 3, 1],
  ]) {
    const detector = new DivergenceDetector()
    const verdicts = order.map((from) => record(detector, from, from === 3 ? 'wrong' : 'right'))
    const named = verdicts.find((verdict) => verdict?.kind === 'diverged')
    assert.deepEqual(named, { kind: 'diverged', index: at, minority: [3] })
  }
})

test('a diverged learner is reported, but learners do not count towards a majority', () => {
  const detector = new DivergenceDetector()
  assert.equal(record(detector, 9, 'wrong'), null)
  assert.equal(record(detector, 8, 'wrong'), null)
  assert.equal(record(detector, 1, 'right'), null)
  assert.deepEqual(record(detector, 2, 'right'), { kind: 'diverged', index: at, minority: [8, 9] })
})

test('a check is undecidable if all voters have reported and no digest has a majority', () => {
  const detector = new DivergenceDetector()
  assert.equal(record(detector, 1, 'x'), null)
  assert.equal(record(detector, 2, 'y'), null)
  assert.deepEqual(record(detector, 3, 'z'), { kind: 'undecidable', index: at })
  const two = VOTERS.slice(0, 2)
  const pair = new DivergenceDetector()
  assert.equal(record(pair, 1, 'x', at, two), null)
  assert.deepEqual(record(pair, 2, 'y', at, two), { kind: 'undecidable', index: at })
})

test('a replica that does not know the voters yet reports no result', () => {
  assert.equal(record(new DivergenceDetector(), 1, 'x', at, []), null)
})

test('checks at different indexes are independent, and old checks are dropped', () => {
  const detector = new DivergenceDetector()
  for (let index = 1; index <= 100; index++) {
    assert.equal(record(detector, 1, `state ${index}`, makeLogIndex(index)), null)
  }
  // Too late: that check was dropped.
  assert.equal(record(detector, 2, 'other', makeLogIndex(1)), null)
  assert.equal(record(detector, 3, 'other', makeLogIndex(1)), null)
  assert.equal(record(detector, 2, 'state 100', makeLogIndex(100)), null)
  assert.equal(record(detector, 3, 'state 100', makeLogIndex(100))?.kind, 'agreed')
})
