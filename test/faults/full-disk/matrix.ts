/**
 * Runs the full-disk cycles for every combination of filesystem size, workload and cluster size (docs/operations/disk-space.md): three
 * cycles without a restart, then one with SIGTERM and one with SIGKILL while full. Needs root.
 *
 *   node test/faults/full-disk/matrix.ts [--mib 512,2048] [--data keys,vectors,documents] [--nodes 1,3] [--filesystem tmpfs|ext4] [--logs DIR]
 */

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { FullDiskRun, type Restart } from './cycles.ts'
import { createDocumentWorkload } from './document-workload.ts'
import { createKeyWorkload } from './key-workload.ts'
import { type Filesystem, SmallNode, startCluster } from './small-node.ts'
import { createVectorWorkload } from './vector-workload.ts'
import type { Deletion } from './workload.ts'

const WORKLOADS = new Map([
  ['keys', createKeyWorkload],
  ['vectors', createVectorWorkload],
  ['documents', createDocumentWorkload],
])
const RESTARTS: readonly Restart[] = [null, null, null, 'SIGTERM', 'SIGKILL']

const { values } = parseArgs({
  options: {
    mib: { type: 'string', default: '512,2048' },
    data: { type: 'string', default: 'keys,vectors,documents' },
    nodes: { type: 'string', default: '1,3' },
    filesystem: { type: 'string', default: 'tmpfs' },
    logs: { type: 'string' },
  },
})
assert(values.filesystem === 'tmpfs' || values.filesystem === 'ext4', '--filesystem is tmpfs or ext4')

for (const mib of values.mib.split(','))
  for (const data of values.data.split(','))
    for (const count of values.nodes.split(','))
      await runCase(Number(mib), data, Number(count), values.filesystem)

async function runCase(mib: number, data: string, count: number, filesystem: Filesystem): Promise<void> {
  const workload = WORKLOADS.get(data)?.() ?? assert.fail('--data is keys, vectors or documents')
  console.log(`${mib} MiB ${filesystem}, ${data}, ${count} node(s)`)
  const nodes = Array.from({ length: count }, () => new SmallNode(mib, filesystem))
  try {
    await startCluster(nodes)
    await workload.connect(nodes[0] as SmallNode)
    const run = new FullDiskRun(nodes, workload)
    for (const [at, restart] of RESTARTS.entries())
      console.log(
        `  ${await run.cycle(workload.deletions[at % workload.deletions.length] as Deletion, restart)}`,
      )
    await run.verify()
    const failures = nodes.filter(({ log }) => /ENOSPC|No space left/.test(log)).length
    console.log(`  passed; nodes that met ENOSPC: ${failures}`)
  } catch (error) {
    process.exitCode = 1
    console.log('  FAILED', error)
  } finally {
    await workload.close()
    for (const [at, node] of nodes.entries()) {
      if (values.logs !== undefined)
        writeFileSync(join(values.logs, `${mib}-${data}-${at + 1}of${count}.log`), node.log)
      await node.remove()
    }
  }
}
