/**
 * Compares the CPU time per request, rate and p99 latency of two nodes, loaded in turn: one from another checkout
 * and one from this one.
 *
 *   git worktree add ../before main        # with node_modules of its own
 *   node bench/compare.ts ../before [--rounds 5] [--seconds 2] [--loads get:1,get:16,set:1,set:16]
 */
import assert from 'node:assert/strict'
import { resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { numberOption } from '../tools/number-option.ts'
import { withLoad, withNode } from './own-node.ts'
import { parseLoads, printPairs, runInterleaved } from './paired-nodes.ts'

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    rounds: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '2' },
    loads: { type: 'string', default: 'get:1,get:16,set:1,set:16' },
  },
})
const [before] = positionals
assert(before !== undefined, 'specify the checkout to compare with')
const loads = parseLoads(values.loads)
const extent = {
  rounds: numberOption('--rounds', values.rounds),
  measureMs: numberOption('--seconds', values.seconds) * 1_000,
  keys: 100_000,
}

await withLoad((client) =>
  withNode({ program: resolve(before, 'src/cli/main.js') }, (old) =>
    withNode({}, (present) => runInterleaved(client, [old, present], loads, extent)),
  ),
)
printPairs(loads, [
  { title: 'CPU µs', of: ({ cpuUsPerRequest }) => cpuUsPerRequest },
  { title: 'RATE', of: ({ requestsPerSecond }) => requestsPerSecond },
  { title: 'P99 ms', of: ({ p99Ms }) => p99Ms },
])
