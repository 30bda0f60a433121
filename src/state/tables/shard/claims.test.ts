import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ShardRecords } from '../../../base/shard.ts'
import { claimedMs } from './claims.ts'
import { CHECKED_BYTES_MAX } from './written-keys.ts'

test('a claim delays a write until its lease expires', () => {
  const stored = JSON.stringify([{ owner: 1, ticket: 1, leaseMs: 100, untilMs: 1_100 }])
  // A write of this size is assumed to affect every claim.
  const batches = ['x'.repeat(CHECKED_BYTES_MAX + 1)]
  const waitAt = (timeMs: number): number => claimedMs({ timeMs } as ShardRecords, stored, undefined, batches)
  assert.deepEqual([1_099, 1_100].map(waitAt), [100, 0])
})
