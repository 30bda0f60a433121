/** The sender acts inside the worker's wait, which makes each interleaving deterministic. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Letter, Mailbox } from './mailbox.ts'

test('the mailbox takes only the message for which the worker waits', ({ mock }) => {
  const sender = new Mailbox()
  const worker = new Mailbox(sender.buffer)
  const wait = mock.method(Atomics, 'wait', () => {})
  const takeDuring = (act: () => void): Letter[] | null => {
    wait.mock.mockImplementation(act)
    return worker.take(1)
  }
  assert.equal(sender.offer([0]), false)
  assert.deepEqual(
    takeDuring(() => assert.deepEqual([sender.offer([0]), sender.offer([1])], [true, false])),
    [0],
  )
  const overtake = (): void => {
    sender.onPosted()
    assert.equal(sender.offer([1]), false)
  }
  assert.equal(takeDuring(overtake), null)
  assert.equal(
    takeDuring(() => assert.fail('the port has a message')),
    null,
  )
  worker.onReceived()
  assert.deepEqual(
    takeDuring(() => sender.offer([2])),
    [2],
  )
})

test('the mailbox carries records and requests in order, and refuses a message that does not fit', ({
  mock,
}) => {
  const sender = new Mailbox()
  const worker = new Mailbox(sender.buffer)
  const wait = mock.method(Atomics, 'wait', () => {})
  const carried = (letters: readonly Letter[]): Letter[] | null => {
    wait.mock.mockImplementation(() => void sender.offer(letters))
    return worker.take(1)
  }
  const append = (shard: string, record: string): Letter => ({
    call: 'append',
    shard,
    serial: -2,
    sequence: 2 ** 40,
    record,
  })
  const letters = [append('\x00\xff', 'first'), 0, append('other', '\x80'.repeat(1_000)), append('', ''), 63]
  assert.deepEqual(carried(letters), letters)
  assert.equal(carried([append('shard', 'x'.repeat(64 * 1024))]), null)
  assert.equal(carried(Array.from({ length: 257 }, () => 0)), null)
  assert.deepEqual(carried([append('shard', 'last')]), [append('shard', 'last')])
})
