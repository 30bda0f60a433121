import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimRandom } from '../../../../sim/world/random.ts'
import type { Run } from '../objects/run-records.ts'
import { countToMerge, mayExtend } from './chain-rules.ts'

function run(storedBytes: number): Run {
  return { id: '', list: '', pieces: 1, records: 1, plainBytes: storedBytes, storedBytes }
}

/** Backs up changes of these sizes, none of which overwrites another. Returns the longest chain and the bytes that merges wrote. */
function grow(sizes: readonly number[]): { longest: number; mergedBytes: number } {
  const runs = [run(1e30)]
  let [longest, mergedBytes] = [0, 0]
  for (const size of sizes) {
    assert(mayExtend([runs], 0), 'the length of the chain made a full backup due')
    const count = countToMerge(runs)
    assert(count === 0 || (count >= 2 && count < runs.length))
    const bytes = runs.splice(runs.length - count).reduce((sum, { storedBytes }) => sum + storedBytes, 0)
    runs.push(...(count === 0 ? [] : [run(bytes)]), run(size))
    mergedBytes += bytes
    longest = Math.max(longest, runs.length)
  }
  return { longest, mergedBytes }
}

test('a full backup is due after large changes, after a week, and if merges have failed to keep a chain short', () => {
  const full = run(1_000)
  assert(mayExtend([[full], [run(10), run(200)]], 0))
  assert(!mayExtend([[full], [run(10), run(600)]], 0))
  assert(!mayExtend([[full, ...Array.from({ length: 23 }, () => run(1))]], 0))
  assert(!mayExtend([[full]], 7 * 86_400_000))
})

test('2,016 equal changes are each rewritten at most five times', () => {
  const { longest, mergedBytes } = grow(Array.from({ length: 2_016 }, () => 1))
  assert(longest <= 18, `${longest} runs`)
  assert(mergedBytes <= 5 * 2_016, `${mergedBytes / 2_016} times`)
})

test('a chain stays short whatever the sizes of its changes', () => {
  const random = createSimRandom('chains')
  const patterns = [
    (at: number) => 2 ** (at % 60),
    (at: number) => 2 ** (60 - (at % 60)),
    (at: number) => (at % 2 === 0 ? 1 : 1e6),
    () => 2 ** random.below(40),
  ]
  for (const sizeOf of patterns)
    assert(grow(Array.from({ length: 2_000 }, (_, at) => sizeOf(at))).longest < 24)
})
