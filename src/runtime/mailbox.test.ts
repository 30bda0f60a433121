/** The sender acts inside the worker's wait, which makes each interleaving deterministic. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Mailbox } from './mailbox.ts'

test('the mailbox takes only the message for which the worker waits', ({ mock }) => {
  const sender = new Mailbox<string>()
  const worker = new Mailbox<string>(sender.buffer)
  const wait = mock.method(Atomics, 'wait').mock
  const takeDuring = (act: () => void): string | null => {
    wait.mockImplementation(act as never)
    return worker.take(1)
  }
  assert.equal(sender.offer('early'), false)
  assert.equal(
    takeDuring(() => assert.deepEqual([sender.offer('a'), sender.offer('b')], [true, false])),
    'a',
  )
  assert.equal(
    takeDuring(() => assert.equal(sender.offer('x'.repeat(200_000)), false)),
    null,
  )
  const overtake = (): void => {
    sender.onPosted()
    assert.equal(sender.offer('overtaking'), false)
  }
  assert.equal(takeDuring(overtake), null)
  assert.equal(
    takeDuring(() => assert.fail('the port has a message')),
    null,
  )
  worker.onReceived()
  assert.equal(
    takeDuring(() => sender.offer('c')),
    'c',
  )
})
