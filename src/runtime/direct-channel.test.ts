import assert from 'node:assert/strict'
import { test } from 'node:test'
import { DirectChannel } from './direct-channel.ts'

test('a read with large arguments is refused, and leaves the channel free', () => {
  const channel = new DirectChannel()
  const ask = (length: number): boolean => channel.ask([['query', { filter: 'x'.repeat(length) }]], 0, 0)
  assert.deepEqual([ask(20_000), ask(10_000)], [false, true])
})
