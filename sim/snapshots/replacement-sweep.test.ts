import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runReplacement } from './run-replacement.ts'
import { FAULTS } from './run-snapshots.ts'

/** `SNAPSHOT_FAULTS=all` injects each fault at every step. Otherwise the faults take turns, each once in `stride` steps. */
const TESTS_EVERY_STEP = process.env['SNAPSHOT_FAULTS'] === 'all'

for (const [layout, stride] of [
  ['an unsharded', 18],
  ['a sharded', 30],
] as const)
  for (const [at, kind] of FAULTS.entries())
    test(`${kind} during the replacement of ${layout} table: reads see one table, and no write is lost`, async (context) => {
      const run = (step: number): Promise<boolean> =>
        runReplacement(1, layout === 'a sharded', { kind, step }).catch((cause: unknown) => {
          throw new Error(`${kind} at step ${step}`, { cause })
        })
      let step = TESTS_EVERY_STEP ? 1 : 1 + (at * stride) / FAULTS.length
      while (await run(step)) step += TESTS_EVERY_STEP ? 1 : stride
      assert(step > 3 * stride, `the run has only ${step} steps`)
      context.diagnostic(`the run ends before step ${step}`)
    })
