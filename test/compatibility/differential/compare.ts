/**
 * A long comparison with redis-server: random commands, scripts, transactions with conflicts, scans and expiries. It
 * fails at the first difference, or if a command was not compared in RESP2, in RESP3 and in MULTI.
 *
 *   node test/compatibility/differential/compare.ts --commands 500000 [--seed 1] [--nodes 0 | 1 | 3]
 *
 * With 0 nodes, the state machine runs behind the protocol, without a WAL or scripts. Otherwise the last node is the gateway.
 */
import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { numberOption } from '../../../tools/number-option.ts'
import { compareEndpoints } from './compare-endpoints.ts'
import { startMachineEndpoint } from './machine-endpoint.ts'
import { startNodes } from './node-endpoint.ts'
import { GENERATORS } from './random-commands.ts'
import { SCRIPT_FORMS } from './random-scripts.ts'
import { type Endpoint, redisServerMissing, startRedisServer } from './redis-server.ts'

const PIPELINES_PER_SEED = 2_000

type Ours = { readonly endpoint: Endpoint; stop(): Promise<void> }

async function start(nodes: number): Promise<Ours> {
  if (nodes === 0) return startMachineEndpoint()
  assert.ok(nodes === 1 || nodes === 3, 'nodes are 0, 1 or 3')
  const running = await startNodes(nodes)
  const endpoint = running.endpoints.at(-1)
  assert.ok(endpoint !== undefined)
  return { endpoint, stop: () => running.stop() }
}

const { values } = parseArgs({
  options: {
    commands: { type: 'string', default: '500000' },
    seed: { type: 'string', default: '1' },
    nodes: { type: 'string', default: '1' },
  },
})
const firstSeed = numberOption('--seed', values.seed)
const commands = numberOption('--commands', values.commands)
const nodes = numberOption('--nodes', values.nodes)
const missing = redisServerMissing()
assert.equal(missing, undefined)
const reference = await startRedisServer()
const ours = await start(nodes)
const startedMs = performance.now()
let compared = 0
const names = [...Object.keys(GENERATORS), 'select', ...(nodes > 0 ? Object.keys(SCRIPT_FORMS) : [])]
const uncovered = new Set(names.flatMap((name) => [`RESP2 ${name}`, `RESP3 ${name}`, `multi ${name}`]))
try {
  for (let seed = firstSeed; compared < commands; seed++) {
    const protocol = seed % 2 === 0 ? '2' : '3'
    const { calls, difference, covered } = await compareEndpoints({
      left: reference.endpoint,
      right: ours.endpoint,
      seed,
      protocol,
      pipelines: PIPELINES_PER_SEED,
      hasScripts: nodes > 0,
    })
    compared += calls
    for (const name of covered) uncovered.delete(name.startsWith('multi ') ? name : `RESP${protocol} ${name}`)
    const seconds = ((performance.now() - startedMs) / 1000).toFixed(1)
    console.log(`seed ${seed}, RESP${protocol}: ${compared} calls compared in ${seconds} s`)
    if (difference === null) continue
    console.log(difference)
    process.exitCode = 1
    break
  }
  if (compared >= commands)
    console.log(`${names.length} commands; not covered: ${[...uncovered].join(', ') || 'none'}`)
  if (uncovered.size > 0) process.exitCode = 1
} finally {
  await reference.stop()
  await ours.stop()
}
