import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MoveProgressTracker } from './move-progress-tracker.ts'

test('copying counts as progress, retrying does not, and a queued move shares the progress of running moves', () => {
  let nowMs = 0
  const tracker = new MoveProgressTracker({ monotonicMs: () => nowMs })
  for (const move of [1, 2, 3]) tracker.onAttempt(move)
  nowMs = 9_000
  tracker.onCopied(1, 500)
  tracker.onAttempt(2)
  tracker.onQueued(3)
  nowMs = 10_000
  assert.deepEqual(
    [1, 2, 3, 4].map((move) => tracker.progressOf(move)),
    [
      { copiedBytes: 500, stalledMs: 1_000 },
      { copiedBytes: 0, stalledMs: 10_000 },
      { copiedBytes: 0, stalledMs: 1_000 },
      null,
    ],
  )
  tracker.retain((move) => move !== 2)
  assert.equal(tracker.progressOf(2), null)
})
