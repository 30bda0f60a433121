/**
 * Injects on-disk corruption into real nodes.
 *
 *   node test/faults/nemesis/bit-flips.ts [--flips 200] [--seed N] [--nodes 3] [--stopped] [--verbose]
 *
 * Each step corrupts a random position in a random file of one serving node. The run then reads existing and absent
 * keys through that node, and runs SCRUB on it. With `--stopped`, the node is killed before the corruption and
 * restarted after it. At the end, all nodes are killed and restarted.
 *
 * Exits with 1 if a reply was wrong, a node did not recover, or undetected corruption surfaced later.
 */
import { parseArgs } from 'node:util'
import { numberOption } from '../../../tools/number-option.ts'
import { renderFlips } from './disk/flip-report.ts'
import { FlipRun } from './disk/flip-run.ts'
import { startCluster } from './real-cluster.ts'

const { values } = parseArgs({
  options: {
    flips: { type: 'string', default: '200' },
    seed: { type: 'string', default: '1' },
    nodes: { type: 'string', default: '3' },
    stopped: { type: 'boolean', default: false },
    verbose: { type: 'boolean', default: false },
  },
})
const flips = numberOption('--flips', values.flips)
const seed = numberOption('--seed', values.seed)
const nodes = numberOption('--nodes', values.nodes)

// A small memory budget, so that reads go to the files.
const cluster = await startCluster({ nodes, flags: ['--max-memory=32MiB', '--max-value-size=1MiB'] })
try {
  const run = new FlipRun(cluster, { seed, isStopped: values.stopped })
  await run.fill()
  for (let at = 1; at <= flips; at++) {
    const line = await run.inject()
    if (values.verbose) console.log(`${at}: ${line}`)
    else if (at % 25 === 0) console.log(`${at} of ${flips}`)
  }
  await run.restartAll()
  const { text, hasPassed } = renderFlips(run.injections, run.findings)
  console.log(`seed ${seed}, ${nodes} nodes, ${values.stopped ? 'stopped' : 'running'}\n${text}`)
  if (!hasPassed) {
    console.log(cluster.logs())
    process.exitCode = 1
  }
} finally {
  await cluster.destroy()
}
