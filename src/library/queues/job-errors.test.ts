import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ERROR_BYTES_MAX } from '../../state/keys/types/queue/queue-limits.ts'
import { describeError } from './job-errors.ts'

test('the stored error has a line for each cause that its message does not quote', () => {
  const refused = new AggregateError([new Error('refused ::1'), new Error('refused 127.0.0.1')])
  const cyclic = new Error('again')
  cyclic.cause = cyclic
  for (const [error, text] of [
    [new Error('plain'), 'plain'],
    ['text', 'text'],
    [
      new Error('one', { cause: new Error('two', { cause: 'three' }) }),
      'one\ncaused by: two\ncaused by: three',
    ],
    [
      new Error('HTTP', { cause: { status: 500, body: { a: 1 } } }),
      'HTTP\ncaused by: { status: 500, body: [Object] }',
    ],
    [new Error('sending failed: timeout', { cause: new Error('timeout') }), 'sending failed: timeout'],
    [cyclic, 'again'],
    [
      new TypeError('fetch failed', { cause: refused }),
      'fetch failed\ncaused by: AggregateError\ncaused by: refused ::1\ncaused by: refused 127.0.0.1',
    ],
  ] as const)
    assert.equal(describeError(error), text)
})

test('a long message does not displace the cause', () => {
  const text = describeError(new Error('€'.repeat(5_000), { cause: new Error('the reason') }))
  assert.match(text, /^€+\ncaused by: the reason$/)
  assert.ok(Buffer.byteLength(text) <= ERROR_BYTES_MAX)
})
