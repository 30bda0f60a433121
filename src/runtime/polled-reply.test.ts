import assert from 'node:assert/strict'
import { test } from 'node:test'
import { PolledReply } from './polled-reply.ts'

test('only the expected reply bypasses the port, and only until the poll ends', () => {
  const node = new PolledReply()
  const worker = new PolledReply(node.buffer)
  assert.equal(worker.deliver(0), false)
  assert.deepEqual([node.expect(0), node.expect(1)], [true, false])
  assert.deepEqual([worker.deliver(1), worker.deliver(0), node.collect(true)], [false, true, true])
  assert.deepEqual([node.expect(0), node.collect(true), worker.deliver(0)], [true, false, false])
})

test('the node rarely polls while its polls time out, and resumes when one succeeds', () => {
  const node = new PolledReply()
  const worker = new PolledReply(node.buffer)
  const pollsIn = (reads: number, isFast: boolean): number => {
    let polls = 0
    for (let read = 0; read < reads; read++) {
      if (!node.expect(0)) continue
      assert.equal(isFast && worker.deliver(0), node.collect(true))
      polls += 1
    }
    return polls
  }
  assert(pollsIn(1_000, false) < 15)
  assert(pollsIn(1_000, true) > 700)
})
