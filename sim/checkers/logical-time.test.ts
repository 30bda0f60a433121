import assert from 'node:assert/strict'
import { test } from 'node:test'
import { emptyApplied } from '../../src/replica/lifecycle/open-group.ts'
import { WALL_START_MS } from '../world/clock.ts'
import { checkLogicalTimes } from './logical-time.ts'

test("a group's logical time may lag by any amount and lead by minutes, but not by days", () => {
  const check = (aheadMs: number): void => {
    const applied = { ...emptyApplied(new Uint8Array(0)), timeMs: WALL_START_MS + 1_000 + aheadMs }
    checkLogicalTimes(new Map([['group-1', { host: 'n1', applied, records: new Map() }]]), 1_000)
  }
  check(600_000)
  check(-WALL_START_MS)
  assert.throws(() => check(2 * 86_400_000), /group-1 is 48 hours ahead/)
})
