/** One seed of each scenario. `node sim/recovery/main.ts` runs more. */
import { test } from 'node:test'
import { copyKindsOf, runRecovery, SCENARIO_NAMES } from './run-recovery.ts'

for (const name of SCENARIO_NAMES) {
  for (const kind of copyKindsOf(name)) {
    test(`redundancy returns within its bound: ${name}${kind === 'files' ? '' : ', as records'}`, async () => {
      await runRecovery(name, kind, 1)
    })
  }
}
