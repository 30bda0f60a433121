/**
 * A cluster on disks of finite capacity, which its workload fills and frees. The seed draws the cluster size, the number of
 * groups, how many disks are smaller than the rest, the kind of delete, and crashes while the disks are full.
 *
 * The checks: reads and deletes work while the disks are full, every node reports the condition, writes resume after a
 * delete, no write fails with ENOSPC, commits remain atomic, and the replicas end up equal.
 */
import assert from 'node:assert/strict'
import { DEFAULT_GROUP_OPTIONS } from '../../src/replica/common/group-options.ts'
import { compareEngines } from '../checkers/engine-records.ts'
import { checkDirectories, checkProcesses } from '../checkers/leftovers.ts'
import { startScenario } from '../cluster/scenario.ts'
import type { SimCluster } from '../cluster/sim-cluster.ts'
import { DiskFiller } from '../workloads/disk-filler.ts'
import { DocumentClients } from '../workloads/document-clients.ts'
import { WORKLOAD_KEYS } from '../workloads/document-messages.ts'
import { createSimRandom, type SimRandom } from '../world/random.ts'

const KIB = 1024
const CAPACITY_BYTES = 8_192 * KIB
const TIMEOUT_MS = 60_000
const POLL_MS = 250
/** Node options, scaled down to match the small disks. */
const NODE = {
  logSegmentBytes: 64 * KIB,
  groupOptions: {
    logBytesMax: 128 * KIB,
    logKeepBytes: 64 * KIB,
    store: { ...DEFAULT_GROUP_OPTIONS.store, flushBytes: 64 * KIB },
  },
}

export type FullDiskShape = { readonly nodes: number; readonly smallDisks: number }

type FullDiskOptions = {
  readonly shape?: FullDiskShape
  /** Clients also replace documents with atomic commits. */
  readonly documents?: boolean
  readonly onLine?: (line: string) => void
}

export const FULL_DISK_SHAPES: readonly FullDiskShape[] = [
  { nodes: 1, smallDisks: 1 },
  { nodes: 3, smallDisks: 3 },
  { nodes: 3, smallDisks: 2 },
  { nodes: 3, smallDisks: 1 },
]

export async function runFullDiskSeed(seed: number, options: FullDiskOptions = {}): Promise<void> {
  const random = createSimRandom(seed).fork('full-disk')
  const { nodes, smallDisks } = options.shape ?? random.pick(FULL_DISK_SHAPES)
  const firstSmall = random.below(nodes)
  const outOfSpace: string[] = []
  const timeline = await startScenario({
    seed,
    nodes,
    node: { ...NODE, dataGroups: random.pick([1, 1, 2]) },
    remembersFrames: false,
    capacityBytes: (host) =>
      ((Number(host.slice(1)) + firstSmall) % nodes < smallDisks ? 1 : 3) * CAPACITY_BYTES,
    onLine: (line) => {
      if (line.includes('ENOSPC')) outOfSpace.push(line)
      options.onLine?.(line)
    },
  })
  const { cluster } = timeline
  const documents = options.documents === true ? new DocumentClients(cluster) : null
  const filler = new DiskFiller(timeline, random, documents === null ? [] : WORKLOAD_KEYS)
  const allAre = (state: string): boolean =>
    cluster.nodes.every(({ running }) => running?.status().storage.state === state)
  const majorityBytes = (2 * smallDisks > nodes ? 1 : 3) * CAPACITY_BYTES
  const isFilled = (): boolean => filler.storedBytes > majorityBytes / 5
  for (const share of [0.5, 1]) {
    await poll(cluster, 'every node reports the full disk', async () => {
      while (await filler.write()) await cluster.run(5)
      return allAre('degraded') && (isFilled() || !(await filler.hasExpiredKeys()))
    })
    assert(isFilled(), `refused with only ${filler.storedBytes} bytes stored`)
    await crashSome(cluster, random)
    await filler.verify()
    await filler.delete(share)
    await poll(cluster, 'writes resume', () => filler.write())
  }
  await poll(cluster, 'every node is healthy', async () => allAre('healthy'))
  documents?.stop()
  await timeline.settle(
    'the documents agree',
    Promise.resolve(documents?.done).then(() => documents?.verify()),
  )
  await cluster.run(5_000)
  await filler.verify()
  assert.deepEqual(outOfSpace.slice(0, 3), [])
  await timeline.settle(
    'every node stops',
    Promise.all(cluster.nodes.map(async ({ running }) => running?.stop())),
  )
  await cluster.run(1_000)
  checkProcesses(cluster)
  await compareEngines(cluster)
  await checkDirectories(cluster)
}

async function crashSome(cluster: SimCluster, random: SimRandom): Promise<void> {
  for (const node of cluster.nodes.filter(() => random.chance(0.4))) {
    node.crash('nothing', random.chance(0.5))
    node.start()
  }
  await cluster.runUntil(
    'every node serves',
    () => cluster.nodes.every(({ running }) => running !== null),
    TIMEOUT_MS,
  )
}

async function poll(cluster: SimCluster, what: string, isDone: () => Promise<boolean>): Promise<void> {
  for (let waitedMs = 0; !(await isDone()); waitedMs += POLL_MS) {
    assert(waitedMs < TIMEOUT_MS, `${what}: timed out after ${TIMEOUT_MS} virtual ms`)
    await cluster.run(POLL_MS)
  }
}
