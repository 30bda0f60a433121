/**
 * `node sim/availability/main.ts [--seeds A..B] [--fault REGEXP] [--role ROLE] [--fault-ms MS] [--log]` prints the longest wait
 * and the violations of each seed. `--fault` and `--role` select among the seeds. The default seeds cover every combination once.
 */
import { parseArgs } from 'node:util'
import { numberOption } from '../../tools/number-option.ts'
import {
  COMBINATIONS,
  FAULT_NAMES,
  longestWait,
  measureAvailability,
  planAvailability,
  ROLES,
  violationsOf,
} from './run-availability.ts'

const { values } = parseArgs({
  options: {
    seeds: { type: 'string', default: `1..${COMBINATIONS}` },
    fault: { type: 'string', default: '' },
    role: { type: 'string' },
    'fault-ms': { type: 'string' },
    log: { type: 'boolean', default: false },
  },
})
const [first = 1, last = first] = values.seeds.split('..').map((seed) => numberOption('--seeds', seed))
const duration =
  values['fault-ms'] === undefined ? {} : { faultMs: numberOption('--fault-ms', values['fault-ms']) }
const plans = Array.from({ length: last - first + 1 }, (_, at) => ({
  ...planAvailability(first + at),
  ...duration,
})).filter(({ fault, role }) => new RegExp(values.fault).test(fault) && role === (values.role ?? role))
if (plans.length === 0) {
  console.error(`No seed matches. Faults: ${FAULT_NAMES.join(', ')}. Roles: ${ROLES.join(', ')}.`)
  process.exitCode = 2
}
for (const plan of plans) {
  const experience = await measureAvailability(plan, values.log ? console.log : undefined)
  const violations = violationsOf(plan, experience)
  const name = `seed ${plan.seed}: ${plan.fault}, ${plan.role}${plan.hasArchive ? ', archive' : ''}${plan.hasGateway ? ', gateway' : ''}`
  const [call, waitMs] = longestWait(plan, experience)
  console.log(`${name}: longest wait ${waitMs} ms (${call}), ${experience.failures.length} failures`)
  if (violations.length === 0) continue
  console.log(`  ${violations.join('; ')}`)
  process.exitCode = 1
}
