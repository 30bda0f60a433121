/**
 * `node sim/recovery/main.ts [--scenario REGEXP] [--seeds A..B] [--log]` runs each seed of the scenarios whose whole name
 * matches, with each kind of copy, and prints the bytes received or the report of the failure. `--log` adds the nodes' logs and the failure's stack.
 */
import { parseArgs } from 'node:util'
import { numberOption } from '../../tools/number-option.ts'
import { copyKindsOf, runRecovery, SCENARIO_NAMES } from './run-recovery.ts'

const { values } = parseArgs({
  options: {
    scenario: { type: 'string', default: '.*' },
    seeds: { type: 'string', default: '1' },
    log: { type: 'boolean', default: false },
  },
})
const [first = 1, last = first] = values.seeds.split('..').map((seed) => numberOption('--seeds', seed))
const names = SCENARIO_NAMES.filter((name) => new RegExp(`^(${values.scenario})$`).test(name))
if (names.length === 0) {
  console.error(`No scenario matches. Scenarios: ${SCENARIO_NAMES.join(', ')}.`)
  process.exitCode = 2
}
for (let seed = first; seed <= last; seed++) {
  for (const [name, kind] of names.flatMap((one) => copyKindsOf(one).map((each) => [one, each] as const))) {
    try {
      const events = await runRecovery(name, kind, seed, values.log ? console.log : undefined)
      console.log(`ok ${name} with ${kind}, seed ${seed}, at ${events.at(-1)}`)
    } catch (error) {
      if (!(error instanceof Error)) throw error
      console.log(`FAILED ${error.message}`)
      if (values.log) console.log(error.cause)
      process.exitCode = 1
    }
  }
}
