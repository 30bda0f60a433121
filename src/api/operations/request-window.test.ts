import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createRequestWindow } from './request-window.ts'

for (const [read, expected] of [
  ['query', [0, 5, 4, 3, 2]],
  [undefined, [0, 2, 3, 4, 5]],
] as const)
  test(`after a caller has abandoned one, waiting ${read ? 'reads start newest first' : 'writes keep their order'}`, async () => {
    const admit = createRequestWindow(1)
    const controller = new AbortController()
    const started: number[] = []
    const calls = [0, 1, 2, 3, 4, 5].map((at) =>
      admit(100_000, async () => started.push(at), at === 1 ? controller.signal : undefined, read),
    )
    controller.abort()
    const outcomes = await Promise.allSettled(calls)
    assert.deepEqual([started, outcomes[1]?.status], [expected, 'rejected'])
  })
