import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { HoldfastError } from '../api/holdfast-error.ts'
import { ReadBatches } from './read-batches.ts'

/** Its timers never fire, as in a test that fakes them. */
function setUp() {
  const sent: (PromiseWithResolvers<unknown> & { operation: string })[] = []
  const clock = { nowMs: 0, monotonicMs: (): number => clock.nowMs, setTimer: () => ({ cancel() {} }) }
  const call = (operation: string): Promise<unknown> => {
    const reply = Promise.withResolvers()
    sent.push({ operation, ...reply })
    return reply.promise
  }
  const transport = { env: { clock }, call } as never
  const batches = new ReadBatches(transport, transport)
  const countTwice = () => Promise.all([batches.call('count', 'a', {}), batches.call('count', 'b', {})])
  return { batches, clock, sent, countTwice }
}

test('overlapping commits do not starve a held read', async () => {
  const { batches, clock, sent, countTwice } = setUp()
  for (const roundTripMs of [1, 100]) {
    const counts = countTwice()
    await nextTurn()
    clock.nowMs += roundTripMs
    sent.pop()?.resolve([1, 2])
    await counts
  }
  void batches.call('transact')
  void batches.call('count', 'a', {})
  await nextTurn()
  assert.equal(sent.length, 1, 'the read is held')
  for (let at = 0; at < 10; at++) {
    void batches.call('transact')
    sent[at]?.resolve(null)
    await nextTurn()
  }
  assert(sent.some(({ operation }) => operation === 'count'))
})

test('the reads of a batch that is too large for the free memory are sent alone', async () => {
  const { sent, countTwice } = setUp()
  const counts = countTwice().catch((error: unknown) => error)
  await nextTurn()
  sent.pop()?.reject(new HoldfastError({ code: 'memoryExhausted', message: 'the request is too large' }))
  await nextTurn()
  for (const [at, { resolve }] of sent.entries()) resolve(at)
  assert.deepEqual(await counts, [0, 1])
})
