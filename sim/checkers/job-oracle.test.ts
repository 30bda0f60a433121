import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Completion, type JobEffects, JobOracle } from './job-oracle.ts'

const FIRST: Completion = [0, 2]
const SECOND: Completion = [1, 2]

/** Two acknowledged jobs of one `orderKey`, each started under tokens 1 and 2. */
function check(completions: readonly Completion[], effects: Partial<JobEffects> = {}): void {
  const oracle = new JobOracle()
  for (const job of [oracle.nextJob('a'), oracle.nextJob('a')]) {
    oracle.added(job, 'acknowledged')
    for (const token of [1, 2]) oracle.started(job, token)
  }
  oracle.check({ completions, counters: [1, 1], rows: completions, ...effects })
}

test('repeated, lost, partial, reordered and unfenced completions are detected', () => {
  check([FIRST, SECOND])
  assert.throws(() => check([FIRST, SECOND], { counters: [1, 2] }), /counter/)
  assert.throws(() => check([FIRST], { counters: [1, 0] }), /counter/)
  assert.throws(() => check([FIRST, SECOND], { rows: [FIRST] }), /rows differ/)
  assert.throws(() => check([SECOND, FIRST]), /orderKey/)
  assert.throws(() => check([FIRST, [1, 1]]), /lost lease/)
})

test('a cron tick has one job', () => {
  const oracle = new JobOracle()
  oracle.ticked(1_000, 'a')
  oracle.ticked(1_000, 'a')
  assert.throws(() => oracle.ticked(1_000, 'b'), /fired twice/)
})
