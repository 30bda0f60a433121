/**
 * `holdfast drill recovery`, with each node in a memory cgroup of its own. The command sets no limit itself, because that needs root.
 *
 *     [LIMIT_MIB=1024] node test/faults/memory-limit/recovery.ts [the arguments of the command]
 *
 * At the end it prints the most anonymous memory of each node. A node that the kernel kills fails its drill.
 */
import assert from 'node:assert/strict'
import { fileURLToPath } from 'node:url'
import { runProgram } from '../../../src/cli/program.ts'
import { createMemoryCgroup, type MemoryCgroup } from '../../support/memory-cgroup.ts'

const MIB = 2 ** 20
const SAMPLE_MS = 250
const limitMib = Number(process.env['LIMIT_MIB'] ?? 1_024)
assert(Number.isInteger(limitMib) && limitMib > 0, 'LIMIT_MIB must be a positive integer')

// As in the `holdfast` command. Otherwise each start of a node would compile the source again.
process.env['NODE_COMPILE_CACHE'] ??= fileURLToPath(
  new URL('../../../node_modules/.cache/holdfast', import.meta.url),
)

const nodes = new Map<string, { readonly cgroup: MemoryCgroup; peakBytes: number }>()
const sampler = setInterval(() => {
  for (const node of nodes.values()) node.peakBytes = Math.max(node.peakBytes, node.cgroup.anonymousBytes())
}, SAMPLE_MS).unref()

process.exitCode = await runProgram(['drill', 'recovery', ...process.argv.slice(2)], {
  environment: process.env,
  processId: process.pid,
  write: (text) => void process.stdout.write(text),
  writeError: (text) => void process.stderr.write(text),
  exit: (code) => process.exit(code),
  launcherOfDrillNode: (id) => {
    const node = nodes.get(id) ?? { cgroup: createMemoryCgroup(limitMib * MIB), peakBytes: 0 }
    nodes.set(id, node)
    return node.cgroup.launcher
  },
})
clearInterval(sampler)
for (const [id, { cgroup, peakBytes }] of nodes) {
  console.error(
    `${id}: at most ${Math.round(peakBytes / MIB)} of ${limitMib} MiB; ${cgroup.oomKills()} OOM kills`,
  )
  cgroup.remove()
}
