import assert from 'node:assert/strict'
import { test } from 'node:test'
import { watchHost } from './busy-host.ts'

test('a host counts as busy by its CPU use during the drill, not before it', () => {
  const times = { user: 0, nice: 0, sys: 0, irq: 0, idle: 1_000_000 }
  const describeHost = watchHost(() => [{ times }, { times }])
  assert.equal(describeHost(), null)
  Object.assign(times, { user: 700, sys: 200, idle: 1_000_100 })
  assert.match(describeHost() ?? '', /^The host was busy: 90% of the time of its 2 CPUs was in use/)
  times.idle += 1_000
  assert.equal(describeHost(), null)
})
