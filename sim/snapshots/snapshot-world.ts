/** A simulated cluster with an object store and one user of snapshots, and the checks that nothing is left behind. */
import assert from 'node:assert/strict'
import { CONTROL_GROUP } from '../../src/base/ids.ts'
import type { SnapshotOptions } from '../../src/server/backup/snapshots/snapshot-options.ts'
import { shardPrefix } from '../../src/state/keys/record-keys.ts'
import { SNAPSHOTS_KEY } from '../../src/state/machines/snapshot-machine.ts'
import { PINS_KEY, pinnedBelow } from '../../src/state/tables/shard/snapshot-steps.ts'
import { compareRecords } from '../checkers/collection-rows.ts'
import { compareEngines } from '../checkers/engine-records.ts'
import { checkProcesses } from '../checkers/leftovers.ts'
import { MilvusClient } from '../cluster/milvus-client.ts'
import { type Scenario, startScenarioOn } from '../cluster/scenario.ts'
import { createSimCluster, type SimClusterOptions } from '../cluster/sim-cluster.ts'
import type { SimNode, SimProgram } from '../cluster/sim-node.ts'
import { createSimObjectStore, type SimObjectStore } from '../object-store/object-store.ts'
import { SIM_SNAPSHOTS, SnapshotUser } from '../workloads/snapshot-user.ts'
import { createSimClock, type SimClock } from '../world/clock.ts'

const REQUEST_TIMEOUT_MS = 1_000
const STORE_LATENCY_MS = 5
/** The cleanup timeout, which is long enough for a snapshot whose creator crashed to expire. */
const CLEAN_UP_MS = 90_000
/** How long to wait for dropped collections to be emptied, by a task that runs every second. */
const RECLAIM_MS = 1_500

export type SnapshotWorld = Scenario & {
  readonly clock: SimClock
  readonly bucket: SimObjectStore
  readonly user: SnapshotUser
  /** The shards of the user's collection. */
  readonly shards: readonly string[]
}

export async function createSnapshotWorld(
  seed: number | string,
  nodes: number,
  options: Partial<SnapshotOptions> = {},
  program?: SimProgram,
  more: Pick<SimClusterOptions, 'hasIndexes' | 'node'> = {},
): Promise<SnapshotWorld> {
  // The store must exist before the cluster, whose scheduler drives its clock.
  const bucket: SimObjectStore = createSimObjectStore({
    latencyMs: () => STORE_LATENCY_MS,
    clock: {
      wallMs: () => clock.wallMs(),
      monotonicMs: () => clock.monotonicMs(),
      setTimer: (delayMs, run) => clock.setTimer(delayMs, run),
      endOfTurn: (run) => clock.endOfTurn(run),
    },
  })
  const node = {
    dataGroups: 2,
    heartbeatMs: 100,
    electionTimeoutMs: 300,
    snapshots: { ...SIM_SNAPSHOTS, ...options },
    ...more.node,
  }
  const cluster = createSimCluster({ ...more, seed, nodes, bucket, node, remembersFrames: false })
  const { scheduler, random } = cluster
  const clock: SimClock = createSimClock(scheduler)
  const scenario = await startScenarioOn(cluster, program)
  const shards: string[] = []
  const milvus = new MilvusClient(clock, random.fork('latency'), REQUEST_TIMEOUT_MS)
  const world = {
    clock,
    milvus,
    nodes: scenario.cluster.nodes,
    onShard: (shard: string) => shards.push(shard),
  }
  return {
    ...scenario,
    clock,
    bucket,
    shards,
    user: new SnapshotUser(world, random.fork('user'), REQUEST_TIMEOUT_MS),
  }
}

export function controlLeader({ cluster }: SnapshotWorld): SimNode | undefined {
  return cluster.nodes.find(
    ({ clock, replicas }) =>
      clock?.state === 'running' &&
      replicas.some(({ group, raft }) => group === CONTROL_GROUP && raft.status().role === 'leader'),
  )
}

/** The sum of a metric's samples on the control leader; NaN if there is no leader. */
export function leaderMetric(world: SnapshotWorld, name: string): number {
  const metric = controlLeader(world)
    ?.running?.metrics()
    .find((one) => one.name === name)
  return metric?.kind === 'gauge' ? metric.samples.reduce((sum, { value }) => sum + value, 0) : Number.NaN
}

/** A claim belongs to the snapshot folder, and to no snapshot. */
export function isClaim(name: string): boolean {
  return name.includes('/claim-')
}

/**
 * Drops every snapshot and stops the cluster. No object, pin, descriptor or timer may remain, nor any row of an unpublished
 * restore target.
 */
export async function checkNothingRemains(world: SnapshotWorld): Promise<void> {
  const { cluster, user, bucket, settle } = world
  const endMs = cluster.scheduler.nowMs + CLEAN_UP_MS
  do {
    assert(cluster.scheduler.nowMs < endMs, 'dropped snapshots are never removed')
    await settle(
      'dropping all snapshots',
      user.insist(async (api) => {
        for (const snapshot of await api.list(null)) await api.drop(snapshot)
      }),
    )
    await cluster.run(RECLAIM_MS)
  } while (leaderMetric(world, 'holdfast_snapshots') !== 0)
  await cluster.run(RECLAIM_MS)
  await settle(
    'garbage collection',
    user.insist((api) => api.collectGarbage(false)),
  )
  assert.deepEqual(
    bucket.names().filter((name) => name.startsWith('snapshots/')),
    [],
    'objects are orphaned',
  )
  await settle('stopping', Promise.all(cluster.nodes.map(async ({ running }) => running?.stop())))
  await cluster.run(1_000)
  checkProcesses(cluster)
  const held = await compareEngines(cluster)
  compareRecords([], held, new Map())
  for (const { records } of held.values()) {
    for (const shard of world.shards)
      assert.equal(
        pinnedBelow(records.get(shardPrefix(shard) + PINS_KEY) ?? null),
        0,
        'a shard pin is orphaned',
      )
    assert(
      ![...records.keys()].some((key) => key.startsWith(`${SNAPSHOTS_KEY} `)),
      'a descriptor is orphaned',
    )
  }
}
