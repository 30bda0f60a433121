import assert from 'node:assert/strict'
import { test } from 'node:test'
import { FAULTS, runSnapshotSeed, runSnapshots } from './run-snapshots.ts'

/**
 * The distance between the steps at which a fault is injected. `SNAPSHOT_FAULTS=all` tests every step, which takes several
 * minutes.
 */
const STRIDE = process.env['SNAPSHOT_FAULTS'] === 'all' ? 1 : 12

for (const [at, kind] of FAULTS.entries()) {
  test(`${kind} during create, export, restore, drop and GC: the restored rows match, and nothing leaks`, async (context) => {
    const run = (step: number): Promise<boolean> =>
      runSnapshots(1, { kind, step }).catch((cause: unknown) => {
        throw new Error(`${kind} at step ${step}`, { cause })
      })
    let step = 1 + ((4 * at) % STRIDE)
    while (await run(step)) step += STRIDE
    assert(step > 100, `the run has only ${step} steps`)
    context.diagnostic(`the run ends before step ${step}`)
  })
}

test('workers that resume after their job has ended change nothing', async () => {
  for (let seed = 1; seed <= 5; seed++) await runSnapshotSeed(seed)
})
