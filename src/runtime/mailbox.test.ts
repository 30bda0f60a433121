/** The sender acts inside the worker's wait, which makes each interleaving deterministic. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Mailbox } from './mailbox.ts'

test('the mailbox takes only the message for which the worker waits', ({ mock }) => {
  const sender = new Mailbox()
  const worker = new Mailbox(sender.buffer)
  const wait = mock.method(Atomics, 'wait', () => {})
  const takeDuring = (act: () => void): number | null => {
    wait.mock.mockImplementation(act)
    return worker.take(1)
  }
  assert.equal(sender.offer(0), false)
  assert.equal(
    takeDuring(() => assert.deepEqual([sender.offer(0), sender.offer(1)], [true, false])),
    0,
  )
  const overtake = (): void => {
    sender.onPosted()
    assert.equal(sender.offer(1), false)
  }
  assert.equal(takeDuring(overtake), null)
  assert.equal(
    takeDuring(() => assert.fail('the port has a message')),
    null,
  )
  worker.onReceived()
  assert.equal(
    takeDuring(() => sender.offer(2)),
    2,
  )
})
