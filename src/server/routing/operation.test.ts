import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeGroupId } from '../../base/ids.ts'
import { Operation } from './operation.ts'

test('a reply returns the tagged command, so that a retry in another group keeps its session tag', () => {
  const replies: unknown[] = []
  for (const isTagged of [true, false]) {
    new Operation<string, string>(
      { group: makeGroupId(1), isWrite: true, command: 'write', bytes: 1, lane: null, isTagged },
      1_000,
      1,
      { onAttemptFailed: () => assert.fail(), onDone: () => undefined },
      { reply: (reply, tagged) => replies.push([reply, tagged]), fail: () => assert.fail() },
    ).reply('moved')
  }
  assert.deepEqual(replies, [
    ['moved', 'write'],
    ['moved', undefined],
  ])
})
