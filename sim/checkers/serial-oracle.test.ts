import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SerialOracle } from './serial-oracle.ts'

/** An oracle with these outcomes, in order: a = acknowledged, u = unknown, r = refused. */
function completed(outcomes: string, lengths: readonly number[] = []): SerialOracle {
  const oracle = new SerialOracle('s1', true)
  for (const [at, outcome] of outcomes.split('').entries()) {
    const { serial } = oracle.next()
    if (outcome === 'a')
      oracle.completed(serial, { kind: 'acknowledged', length: lengths[at] ?? 2 * (at + 1) })
    else oracle.completed(serial, { kind: outcome === 'u' ? 'unknown' : 'refused' })
  }
  return oracle
}

test('acknowledged appends are present exactly once, in order', () => {
  completed('aaa').read('1,2,3,')
  assert.throws(() => completed('aaa').read('1,2,'), /3 was acknowledged, but is missing/)
  assert.throws(() => completed('aa', [2, 6]).read('1,1,2,'), /1 took effect twice/)
  assert.throws(() => completed('aa').read('2,1,'), /2 appears before 1/)
  assert.throws(() => completed('a').read('1,7,'), /7 was never sent/)
  assert.throws(() => completed('a').read('1,2'), /never sent|partial append/)
})

test('an append with an unknown outcome appears at most once, possibly late', () => {
  completed('aua', [2, 0, 4]).read('1,3,')
  completed('aua', [2, 0, 6]).read('1,2,3,')
  completed('aua', [2, 0, 4]).read('1,3,2,')
  assert.throws(() => completed('aua', [2, 0, 6]).read('2,1,3,'), /2 appears before 1/)
  assert.throws(() => completed('aua', [2, 0, 4]).read('1,3,2,2,'), /2 took effect twice/)
})

test('a refused append never appears', () => {
  completed('ara', [2, 0, 4]).read('1,3,')
  assert.throws(() => completed('ara', [2, 0, 6]).read('1,2,3,'), /2 was refused/)
})

test('the length in a reply fixes the position of its append', () => {
  assert.throws(() => completed('aua', [2, 0, 6]).read('1,3,2,'), /3 ends at 4, but its reply said 6/)
})

test('a value only grows', () => {
  const oracle = completed('au', [2])
  oracle.read('1,2,')
  assert.throws(() => oracle.read('1,'), /data from an earlier read is missing/)
  const { serial } = oracle.next()
  assert.throws(() => oracle.completed(serial, { kind: 'acknowledged', length: 4 }), /the value had 4 bytes/)
})

test('pipelined appends take effect in order if the network preserves order', () => {
  const burst = (keepsOrder: boolean): SerialOracle => {
    const oracle = new SerialOracle('s1', keepsOrder)
    for (let count = 3; count > 0; count--) oracle.next()
    assert.throws(() => oracle.read(''), /3 is still pending/)
    oracle.completed(1, { kind: 'acknowledged', length: 4 })
    oracle.completed(2, { kind: 'unknown' })
    oracle.completed(3, { kind: 'acknowledged', length: 2 })
    return oracle
  }
  assert.throws(() => burst(true).read('3,1,'), /3 appears before 1/)
  burst(false).read('3,1,')
  burst(false).read('3,1,2,')
  assert.throws(() => burst(false).read('3,'), /1 was acknowledged, but is missing/)
  const later = burst(false)
  later.next()
  later.completed(4, { kind: 'unknown' })
  assert.throws(() => later.read('3,4,1,'), /4 appears before 1/)
})
