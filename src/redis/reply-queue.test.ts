import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ReplyQueue } from './reply-queue.ts'

function makeQueue() {
  const later: (() => void)[] = []
  const written: string[] = []
  return {
    written,
    queue: new ReplyQueue({
      bufferedBytes: () => 0,
      write: (bytes) => void written.push(bytes),
      laterTurn: (run) => void later.push(run),
      onChunk: () => undefined,
      maxOutputBytes: 1_000_000,
    }),
    turn(): void {
      for (const run of later.splice(0)) run()
    },
  }
}

test('an out-of-order reply counts as waiting until it can be sent', () => {
  const { queue } = makeQueue()
  const [first, second] = [queue.take(), queue.take()]
  queue.put(second, 2, 'x'.repeat(10_000))
  assert.ok(queue.waitingBytes >= 10_000)
  queue.put(first, 2, 'y')
  queue.flush()
  assert.equal(queue.waitingBytes, 0)
})

test('several large replies share an event loop turn, up to its byte budget', () => {
  const world = makeQueue()
  const large = Array.from({ length: 2_000 }, (_, at) => `item ${at}`)
  for (let reply = 0; reply < 30; reply++) world.queue.put(world.queue.take(), 2, large)
  let turns = 0
  for (; world.queue.owed > 0; turns++) {
    world.turn()
    world.queue.flush()
  }
  assert.equal(world.written.join('').split('*2000\r\n').length, 31)
  assert.ok(turns >= 2 && turns <= 6, `${turns} turns`)
})
