import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimRandom } from '../../../../sim/world/random.ts'
import { latestSafeTimeMs, skewBoundMs } from './clock-skew.ts'

test('clocks agree only if precise readings overlap', () => {
  const against = (...readings: readonly (readonly [number, number])[]): number =>
    skewBoundMs([[{ lowMs: 0, highMs: 0 }], readings.map(([lowMs, highMs]) => ({ lowMs, highMs }))])
  assert.equal(against([-1, 1]), 0)
  assert.equal(against([-90, 1], [-1, 90]), 0)
  assert.equal(against([3, 5]), 7)
  assert.equal(against([-50, 50]), 102)
})

test('the safe time is the latest one that separates all groups by more than the skew', () => {
  for (let seed = 1; seed <= 300; seed++) {
    const random = createSimRandom(seed)
    const entries = Array.from({ length: 12 }, () => ({ group: random.below(3), timeMs: random.below(50) }))
    const [atMs, skewMs] = [random.below(50), 1 + random.below(8)]
    const isSafe = (limitMs: number): boolean =>
      entries.every((kept) =>
        entries.every(
          ({ group, timeMs }) =>
            kept.timeMs > limitMs ||
            timeMs <= limitMs ||
            group === kept.group ||
            timeMs - kept.timeMs > skewMs,
        ),
      )
    let expectedMs = atMs
    while (!isSafe(expectedMs)) expectedMs -= 1
    assert.equal(latestSafeTimeMs(entries, atMs, skewMs), expectedMs, `seed ${seed}`)
  }
})
