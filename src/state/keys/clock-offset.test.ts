/** A clock offset must be invisible to clients: every command that takes or returns a date answers as it does without one. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createKvClient, TEST_START_MS } from '../../../test/support/kv-client.ts'
import type { Reply } from './reply.ts'

const AT = TEST_START_MS + 60_000
const LINES =
  `set a v pxat ${AT}; pttl a; pexpiretime a; getex a pxat ${AT + 1}; pttl a; pexpireat a ${AT + 2} gt; pttl a
set b v px 500; pexpiretime b; pexpireat b 1; exists b
hset h f v g v; hpexpireat h ${AT} fields 1 f; hsetex h pxat ${AT + 1} fields 1 g v; hpttl h fields 2 f g; hpexpiretime h fields 1 f
dump h; restore h2 ${AT} DUMPED absttl; pttl h2; hpttl h2 fields 2 f g
xadd s 1-0 f v; xadd s * f v; xgroup|create create s g 0; xreadgroup group g c streams s >
xclaim s g d 0 1-0 time ${TEST_START_MS - 9}; xpending s g - + 9; xinfo|stream stream s full
dump s; restore s2 0 DUMPED; xinfo|stream stream s2 full
holdfast.qadd q x id 7 at ${AT}; holdfast.qget q 7; holdfast.qclaim q 1 100; holdfast.qwait q ${AT + 1} 1
holdfast.qschedule q n cron UTC ${AT - 1} x; holdfast.qlist q schedules; holdfast.qstats q`.split(/; |\n/)

function repliesWith(clockOffsetMs: number): readonly Reply[] {
  const client = Object.assign(createKvClient(), { timeMs: TEST_START_MS + clockOffsetMs, clockOffsetMs })
  let last: Reply = null
  return LINES.map((line) => {
    last = client.call(...line.split(' ').map((word) => (word === 'DUMPED' ? (last as string) : word)))
    assert.doesNotMatch(JSON.stringify(last), /"kind":"error"/, line)
    return last
  })
}

test('dates in arguments, replies and dumps do not depend on the clock offset', () => {
  const expected = repliesWith(0)
  for (const [at, reply] of repliesWith(7_200_000).entries())
    assert.deepEqual(reply, expected[at], LINES[at] as string)
})
