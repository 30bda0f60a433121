import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Backlog } from './backlog.ts'

test('cancelled hedges lengthen the longest wait in a standing backlog by less than half', () => {
  const backlog = new Backlog<number>()
  for (let arrival = -100; arrival < 0; arrival++) backlog.push(arrival)
  for (let now = 0; now < 2_000; now++) {
    if (now % 10 === 0) backlog.onAbandoned()
    assert.ok(now - (backlog.take() as number) < 150)
    backlog.push(now)
  }
})
