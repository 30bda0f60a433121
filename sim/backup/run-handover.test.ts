/** `HANDOVER_SEEDS=200` runs more seeds. The sweep runs one case in `HANDOVER_STRIDE`, and sweep-handover.ts runs all. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runHandover, sweepHandover } from './run-handover.ts'

const SEEDS = Number(process.env['HANDOVER_SEEDS'] ?? 6)
const FIRST_SEED = Number(process.env['HANDOVER_FIRST_SEED'] ?? 1)
const STRIDE = Number(process.env['HANDOVER_STRIDE'] ?? 61)

test('deployments without faults of the store are handovers, and their calls are linearizable', async () => {
  const { acknowledgedRows, released } = await runHandover({ seed: 0, deployments: 8, faultShare: 0 })
  assert(acknowledgedRows > 10 && released > 4)
})

test('overlapping instances keep their promises under random faults', async (t) => {
  const total = { calls: 0, released: 0, expired: 0, returned: 0 }
  for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++) {
    const report = await runHandover({ seed, deployments: 8, faultShare: seed % 2 === 0 ? 0.004 : 0.015 })
    for (const key of ['calls', 'released', 'expired', 'returned'] as const) total[key] += report[key]
  }
  t.diagnostic(JSON.stringify(total))
  assert(total.released > 0 && total.expired > 0 && total.returned > 0)
})

test('a fault at any request of a handover breaks no promise', async (t) => {
  t.diagnostic(await sweepHandover(`1/${STRIDE}`))
})
