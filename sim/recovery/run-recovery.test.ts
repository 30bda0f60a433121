/** One seed of each scenario. `node sim/recovery/main.ts` runs more. */
import { test } from 'node:test'
import { runRecovery, SCENARIO_NAMES } from './run-recovery.ts'

for (const name of SCENARIO_NAMES) {
  test(`redundancy returns within its bound: ${name}`, async () => {
    await runRecovery(name, 1)
  })
}
