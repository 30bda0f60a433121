import assert from 'node:assert/strict'
import { test } from 'node:test'
import { FIRST_BUCKET_SLOT as BUCKET } from '../../../base/buckets.ts'
import { makeGroupId } from '../../../base/ids.ts'
import { outOfScope } from './out-of-scope.ts'
import { changeSlots, encodeScope, type Scope, scopeForMove, scopeOf, servesBuckets } from './scope.ts'

const RELEASED = '[[0,16383,"serving",0,0]]'
const INITIAL = [
  [0, 16_383],
  [BUCKET, BUCKET],
] as const

function withBucket(become: Parameters<typeof changeSlots>[3]): Scope {
  const { ranges } = scopeForMove(scopeOf(RELEASED), BUCKET, INITIAL)
  return scopeOf(encodeScope(changeSlots(ranges, BUCKET, BUCKET, become))) as Scope
}

test('a scope of an earlier release accepts buckets, and a move of key slots does not list them', () => {
  assert.equal(scopeOf(RELEASED)?.serves[BUCKET], 1)
  assert.equal(encodeScope(scopeForMove(null, 5, INITIAL).ranges), RELEASED)
})

test("a group's first bucket move lists its buckets", () => {
  for (const stored of [null, scopeOf(RELEASED)])
    assert.equal(
      encodeScope(scopeForMove(stored, BUCKET, INITIAL).ranges),
      '[[0,16383,"serving",0,0],[20478,20478,"serving",0,0],[20480,20480,"serving",0,0]]',
    )
})

test('a group that has given up its last bucket does not adopt it again from a stale catalog', () => {
  const scope = scopeForMove(withBucket(null), BUCKET, INITIAL)
  assert(servesBuckets(scope, []))
  assert(!servesBuckets(scope, [0]))
})

test('a frozen bucket delays no command on all keys', () => {
  const scope = withBucket({ state: 'frozen', move: 1, peer: makeGroupId(2) })
  for (const args of [['dbsize'], ['flushall'], ['scan', '0']])
    assert.equal(outOfScope(scope, { kind: 'client', args, session: null }), null)
})
