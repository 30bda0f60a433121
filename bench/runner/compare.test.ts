import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runCallers } from './callers.ts'
import { compare, takeTurns } from './compare.ts'

test('a closed loop makes exactly the requested calls, each with its own number', async () => {
  const numbers: number[] = []
  const { latenciesMs } = await runCallers(3, { calls: 7 }, async (_, number) => numbers.push(number))
  assert.deepEqual(numbers, [0, 1, 2, 3, 4, 5, 6])
  assert.equal(latenciesMs.length, 7)
})

test('each store goes first in turn, and keeps its own rounds', async (context) => {
  context.mock.method(console, 'error', () => {})
  const order: string[] = []
  const results = await takeTurns('load', [{ name: 'a' }, { name: 'b' }], 2, async ({ name }) => ({
    perSecond: order.push(name),
  }))
  assert.deepEqual(order, ['a', 'b', 'b', 'a'])
  assert.deepEqual(results, {
    a: [{ perSecond: 1 }, { perSecond: 4 }],
    b: [{ perSecond: 2 }, { perSecond: 3 }],
  })
})

test('a pool is measured at its fastest size', {
  skip: process.platform !== 'linux' && 'CPU time comes from /proc',
}, async (context) => {
  context.mock.method(console, 'error', () => {})
  let poolSize = 0
  const peer = {
    name: 'peer',
    resizePool: (size: number) => void (poolSize = size),
    run: async () => ({ elapsedMs: poolSize === 4 ? 10 : 100, latenciesMs: [1] }),
  }
  const [figures] = (await compare('load', [peer], { callers: 16, rounds: 1, ms: 1 }))['peer'] ?? []
  assert.deepEqual([figures?.poolSize, figures?.perSecond], [4, 100])
})
