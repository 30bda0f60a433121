/**
 * The speed and memory use of a slot migration between two groups on the same node.
 *
 *   node bench/move-speed.ts [--keys 100000] [--value-bytes 1024]
 */
import { parseArgs } from 'node:util'
import { askNode } from '../src/cli/ask-node.ts'
import { numberOption } from '../tools/number-option.ts'
import { cpuMicroseconds, residentMib } from './probes/process-usage.ts'
import { fill, printRows, withLoad, withNode } from './stores/own-node.ts'

const MB = 1_000_000
const POLL_MS = 20

const { values } = parseArgs({
  options: {
    keys: { type: 'string', default: '100000' },
    'value-bytes': { type: 'string', default: '1024' },
  },
})
const keys = numberOption('--keys', values.keys)
const valueBytes = numberOption('--value-bytes', values['value-bytes'])

await withNode({ flags: ['--groups', '2'] }, async (node) => {
  await withLoad((client) => fill(client, node, keys, { valueBytes }))
  const ask = (...words: readonly string[]): Promise<string> =>
    askNode({ address: node.redis, password: null }, ['HOLDFAST.PLACEMENT', ...words])
  await new Promise((resolve) => setTimeout(resolve, 3_000))
  const pids = [node.pid]
  const cpuBefore = cpuMicroseconds(pids)
  const residentBefore = residentMib(pids)
  let residentMax = residentBefore
  const startedAtMs = performance.now()
  await ask('MOVE', '0', '8191', '2')
  while (!(await ask('SHOW')).includes('"moves":[]')) {
    residentMax = Math.max(residentMax, residentMib(pids))
    await new Promise((resolve) => setTimeout(resolve, POLL_MS))
  }
  const seconds = (performance.now() - startedAtMs) / 1_000
  const moved = keys / 2
  printRows([
    ['values moved per second', '≥ 50 MB', `${((moved * valueBytes) / MB / seconds).toFixed(1)} MB`],
    ['CPU time per key', '-', `${((cpuMicroseconds(pids) - cpuBefore) / moved).toFixed(0)} µs`],
    ['additional memory', '≤ 64 MiB', `${(residentMax - residentBefore).toFixed(0)} MiB`],
  ])
})
