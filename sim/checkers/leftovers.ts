/**
 * Checks that a stopped process leaks no pending calls, timers or connections, and that its data directory
 * has no unknown files or orphaned records.
 */
import type { Engine } from '../../src/env/engine.ts'
import { emptyApplied } from '../../src/replica/lifecycle/open-group.ts'
import {
  APPLIED_KEY,
  decodeApplied,
  EVERYTHING,
  garbageRanges,
} from '../../src/replica/state/engine-records.ts'
import { readStagedSnapshot } from '../../src/replica/state/staging-area.ts'
import type { SimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'

/** The files that a data directory may contain: see docs/internals/formats/recovery.md, "The files". */
const EXPECTED_FILES = [
  /^identity$/,
  /^\.reserve$/,
  /^scrub\.json$/,
  /^erasures\.json$/,
  /^peers\.json$/,
  /^cluster-key\.json$/,
  /^(password|backup-key)\.required$/,
  /^replica-\d+\.tombstone$/,
  /^v1-value-limit\.json$/,
  /^log\/\d+\.segment$/,
  /^log\/\d+\.preparing$/,
  /^log-history\/[\d-]+\.v\d+$/,
  /^history-\d+\.pin$/,
  /^backup\/[^/]+$/,
  /^log\/evidence\/[^/]+$/,
] as const

/** Call after the nodes have stopped, but before their processes are killed. */
export function checkProcesses(cluster: SimCluster): void {
  for (const node of cluster.nodes) {
    const { pending, timers, latest } = node.calls
    const open = cluster.network.connectionCount(node.host)
    if (open > 0) throw new Error(`${node.host} has ${open} connections after it stopped`)
    if (timers > 0) throw new Error(`${node.host} has ${timers} timers after it stopped`)
    if (pending > 0) {
      throw new Error(
        `${node.host} has ${pending} pending calls after it stopped; the last: ${latest.join(', ')}`,
      )
    }
  }
}

export async function checkDirectories(cluster: SimCluster): Promise<void> {
  for (const node of cluster.nodes) {
    for (const path of node.disk.paths()) {
      const isExpected = EXPECTED_FILES.some((expected) => expected.test(path))
      if (!isExpected) throw new Error(`${node.host} leaves the file ${path} behind`)
    }
    await checkEngines(node)
  }
}

async function checkEngines(node: SimNode): Promise<void> {
  for (const name of await node.engines.list()) {
    if (!/^group-\d+$/.test(name)) throw new Error(`${node.host} leaves the engine ${name} behind`)
    const engine = await node.engines.open(name)
    const orphan = await firstOrphan(engine)
    await engine.close()
    if (orphan !== null) {
      throw new Error(`${name} of ${node.host} has orphaned records: ${JSON.stringify(orphan)}`)
    }
  }
}

/** Finds a record of an abandoned snapshot, or of a state that was replaced. */
async function firstOrphan(engine: Engine): Promise<string | null> {
  const [applied] = await engine.getMany([APPLIED_KEY])
  // An interrupted snapshot that the next start can continue is no orphan.
  const staged = await readStagedSnapshot(engine)
  const { epochs } = typeof applied === 'string' ? decodeApplied(applied) : emptyApplied(new Uint8Array(0))
  const isBlank = typeof applied !== 'string' && staged === null
  const ranges = isBlank ? [EVERYTHING] : garbageRanges(epochs, staged?.epoch)
  for (const range of ranges) {
    const [found] = await engine.range({ ...range, limit: 1 })
    if (found !== undefined) return found.key
  }
  return null
}
