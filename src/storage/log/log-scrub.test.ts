/** Corruption in a running WAL. The invariants are in sim/log/log-scrub.ts. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runLogScrub } from '../../../sim/log/log-scrub.ts'

/** `LOG_SEEDS=20 node --test …` runs twenty times as many seeds. */
const SEEDS = 16 * Number(process.env['LOG_SEEDS'] ?? 1)

test('corruption in a running WAL is detected and repaired from memory, and crashes during the repair lose nothing', async () => {
  const total = { found: 0, harmless: 0, crashedDuringRepair: 0 }
  for (let seed = 1; seed <= SEEDS; seed++) {
    const { found, harmless, crashedDuringRepair: crashedAmid } = await runLogScrub(seed, 20)
    total.found += found
    total.harmless += harmless
    total.crashedDuringRepair += crashedAmid
  }
  assert(total.found > total.harmless && total.crashedDuringRepair > 0, JSON.stringify(total))
})
