/**
 * `node sim/quorum-loss/main.ts [--seeds A..B] [--schemas] [--log]` runs the seeds, and prints each outcome or the report of the failure.
 * `--schemas` runs migrations before the loss. `--log` adds the nodes' logs and the failure's stack.
 */
import { parseArgs } from 'node:util'
import { numberOption } from '../../tools/number-option.ts'
import { runQuorumLoss } from './run-quorum-loss.ts'
import { drawSchemaLoss, runSchemaLoss } from './run-schema-loss.ts'

const { values } = parseArgs({
  options: {
    schemas: { type: 'boolean', default: false },
    seeds: { type: 'string', default: '1' },
    log: { type: 'boolean', default: false },
  },
})
const [first = 1, last = first] = values.seeds.split('..').map((seed) => numberOption('--seeds', seed))
const run = values.schemas ? describeSchemaLoss : describeQuorumLoss
for (let seed = first; seed <= last; seed++) {
  try {
    console.log(`ok seed ${seed}, ${await run(seed, values.log ? console.log : undefined)}`)
  } catch (error) {
    if (!(error instanceof Error)) throw error
    console.log(`FAILED ${error.message}`)
    if (values.log) console.log(error.cause)
    process.exitCode = 1
  }
}

async function describeQuorumLoss(seed: number, onLine?: (line: string) => void): Promise<string> {
  const { outcome, events } = await runQuorumLoss(seed, onLine)
  return `${outcome}: ${events.filter((event) => /plan:|are lost/.test(event)).join('; ')}`
}

async function describeSchemaLoss(seed: number, onLine?: (line: string) => void): Promise<string> {
  const loss = drawSchemaLoss(seed)
  const { refused } = await runSchemaLoss(loss, onLine)
  const outcome =
    refused.size === 0 ? 'recovered' : `refused ${[...refused.keys()].join(', ')}, then ${loss.alternative}`
  return `${loss.nodes} nodes, ${loss.lagging} lags behind ${loss.tables.join(', ')}: ${outcome}`
}
