import assert from 'node:assert/strict'
import { test } from 'node:test'
import { InFlight } from './in-flight.ts'

test('the calls in progress keep their order while many others start and finish', () => {
  const calls = new InFlight<number, string>()
  for (let id = 0; id < 1_000; id++) {
    calls.set(id, `call ${id}`)
    if (id % 400 !== 0) assert.deepEqual([calls.delete(id), calls.delete(id)], [true, false])
  }
  assert.deepEqual(calls.values(), ['call 0', 'call 400', 'call 800'])
})
