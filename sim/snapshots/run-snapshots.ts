/**
 * Runs the life cycle of a collection snapshot on three nodes, with one fault at a chosen step: create, export, restore,
 * drop and garbage collection, during writes, compaction, a slot move, concurrent garbage collections and duplicated frames.
 *
 * A step is any call to the object store, and any log entry that is appended or applied in any group. Whichever step has the
 * fault, the restore must produce exactly the snapshot's rows, and afterwards no object may be orphaned or missing.
 */
import assert from 'node:assert/strict'
import { sleep } from '../../src/env/clock.ts'
import { slotOf } from '../../src/state/keys/slot.ts'
import type { RedisClient } from '../cluster/redis-client.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import { ofCollection, writeRequest } from '../workloads/rows/row-messages.ts'
import type { ModelSnapshot } from '../workloads/snapshot-user.ts'
import { createSimRandom } from '../world/random.ts'
import { failOnUnhandledRejection } from '../world/unhandled-rejection.ts'
import {
  checkNothingRemains,
  controlLeader,
  createSnapshotWorld,
  isClaim,
  type SnapshotWorld,
} from './snapshot-world.ts'

/** The control leader crashes; all nodes lose power; the control leader freezes, and later resumes its work. */
export const FAULTS = ['crash', 'powerLoss', 'freeze'] as const
export type StepFault = { readonly kind: (typeof FAULTS)[number]; readonly step: number }

/** The approximate number of steps in a run. */
const STEPS = 120
const RESTART_MS = 500
const FREEZE_MS = 8_000
/** How long the export is delayed: longer than the intervals of compaction and of reclaiming dropped collections. */
const SLOW_EXPORT_MS = 1_300
const LIMIT_MS = 120_000

/** A random fault, followed by restores with late workers and lagging replicas. */
export async function runSnapshotSeed(seed: number): Promise<void> {
  const random = createSimRandom(seed)
  await runSnapshots(seed, { kind: random.pick(FAULTS), step: random.between(1, STEPS) }, true)
}

/** False if the run had fewer steps than `fault.step`. */
export async function runSnapshots(seed: number, fault: StepFault, hasLateWorkers = false): Promise<boolean> {
  const world = await createSnapshotWorld(seed, 3)
  const { cluster, user, settle } = world
  return failOnUnhandledRejection(cluster.scheduler, async () => {
    const operator = await world.client(cluster.nodes[1] as SimNode)
    await settle('filling the collection', fill(world))
    for (const { frames } of cluster.nodes)
      frames.setFaults({ drop: 0, duplicate: 0.2, overtake: 0, replay: 0 })
    const hasInjected = await runWithFault(world, lifeCycle(world, operator), fault)
    await untilAllServe(world)
    if (hasLateWorkers) {
      const snapshot = await settle('a snapshot of a dropped collection', snapshotThenDrop(world))
      for (const cancels of [false, true])
        await settle('a restore with a late worker', lateWorker(world, snapshot, cancels), LIMIT_MS)
      await settle('a restore with a lagging replica', laggingReplica(world, snapshot), LIMIT_MS)
      await checkObjects(world)
    }
    operator.close()
    await checkNothingRemains(world)
    user.stop()
    return hasInjected
  })
}

async function fill({ user }: SnapshotWorld): Promise<void> {
  await user.createCollection(2)
  for (let writes = 0; writes < 5; writes++) await user.insert()
  await user.deleteSome()
}

async function lifeCycle(world: SnapshotWorld, operator: RedisClient): Promise<void> {
  const { user, shards, clock } = world
  slowDownExport(world)
  const snapshot = await user.snapshot()
  // Request a move to each group in turn, so that the slot moves to the one that does not own it.
  const slot = String(slotOf(shards[1] as string))
  for (const group of ['1', '2'])
    await Promise.race([operator.call('HOLDFAST.PLACEMENT', 'MOVE', slot, slot, group), sleep(clock, 100)])
  await user.deleteSome()
  await user.compact()
  const id = await user.restore(snapshot)
  await user.insert()
  await user.attempt((api) => api.collectGarbage(false))
  const job = await user.checkRestore(id, snapshot)
  assert.equal(job.state, 'Completed', job.reason)
  await user.insist((api) => api.drop(snapshot.ref))
  await sleep(clock, 200)
}

/** Delays the second segment, so that the first is already complete in the store. */
function slowDownExport({ bucket }: SnapshotWorld): void {
  let hasReadBack = false
  bucket.setFaults(({ operation }) => {
    hasReadBack ||= operation === 'get'
    if (operation !== 'put' || !hasReadBack) return null
    bucket.setFaults(null)
    return { kind: 'delay', delayMs: SLOW_EXPORT_MS }
  })
}

/** False if `work` ended before the step of the fault. */
export async function runWithFault(
  world: SnapshotWorld,
  work: Promise<void>,
  { kind, step }: StepFault,
): Promise<boolean> {
  let isDone = false
  void Promise.allSettled([work]).then(() => {
    isDone = true
  })
  let steps = 0
  let last = positionOf(world)
  await world.cluster.runUntil(
    'reaching the step',
    () => {
      const position = positionOf(world)
      if (position !== last) steps += 1
      last = position
      return isDone || steps >= step
    },
    LIMIT_MS,
  )
  if (steps >= step) injectFault(world, kind)
  await world.settle('the life cycle of a snapshot', work, LIMIT_MS)
  return steps >= step
}

/** The run's progress, as a counter that increases with every step. */
function positionOf({ cluster, bucket }: SnapshotWorld): number {
  const furthest = new Map<number, number>()
  for (const { group, raft } of cluster.nodes.flatMap(({ replicas }) => replicas)) {
    const { lastIndex, applied } = raft.status()
    furthest.set(group, Math.max(furthest.get(group) ?? 0, lastIndex + applied))
  }
  return [...furthest.values()].reduce((sum, position) => sum + position, bucket.calls)
}

function injectFault(world: SnapshotWorld, kind: StepFault['kind']): void {
  const { cluster, clock } = world
  const leader = controlLeader(world) ?? (cluster.nodes[0] as SimNode)
  if (kind === 'freeze') {
    leader.clock?.freeze()
    clock.setTimer(FREEZE_MS, () => leader.clock?.thaw())
    return
  }
  for (const node of kind === 'crash' ? [leader] : cluster.nodes) {
    node.crash('reset', kind === 'powerLoss')
    clock.setTimer(RESTART_MS, () => node.start())
  }
}

export function untilAllServe({ cluster }: SnapshotWorld): Promise<void> {
  const serves = ({ running, clock }: SimNode): boolean => running !== null && clock?.state === 'running'
  return cluster.runUntil('all nodes serve', () => cluster.nodes.every(serves), LIMIT_MS)
}

async function snapshotThenDrop(world: SnapshotWorld): Promise<ModelSnapshot> {
  const { user } = world
  for (let writes = 0; writes < 5; writes++) await user.insert()
  slowDownExport(world)
  const snapshot = await user.snapshot()
  await user.admin.insist('DropCollection', ofCollection(user.collection))
  await sleep(world.clock, SLOW_EXPORT_MS / 2)
  await user.insist((api) => api.collectGarbage(false))
  await user.until(async () =>
    (await user.insist((api) => api.list(null))).every(({ state }) => state === 'COMMITTED') ? true : null,
  )
  return snapshot
}

/** Freezes the worker while it fetches its first chunk, and resumes it after the job has ended under another leader. */
async function lateWorker(world: SnapshotWorld, snapshot: ModelSnapshot, cancels: boolean): Promise<void> {
  const { user, bucket, clock } = world
  const frozen = Promise.withResolvers<SimNode>()
  const runs = new Set<string>()
  bucket.setFaults(({ operation, name }) => {
    const run = name.slice(0, name.lastIndexOf('/'))
    const leader = controlLeader(world)
    if (operation === 'get' && runs.has(run) && leader !== undefined) {
      // The successor must not finish before the job is cancelled.
      bucket.setFaults(({ name: next }) => (cancels && next.includes('manifest') ? { kind: 'stall' } : null))
      leader.clock?.freeze()
      frozen.resolve(leader)
    }
    if (operation === 'get' && name.includes('/runs/')) runs.add(run)
    return null
  })
  const id = await user.restore(snapshot)
  const worker = await frozen.promise
  if (cancels) await user.insist((api) => api.cancel(id))
  bucket.setFaults(null)
  bucket.releaseStalls()
  const { state, collection, reason } = await user.checkRestore(id, snapshot)
  assert.equal(state, cancels ? 'Failed' : 'Completed', reason)
  await sleep(clock, SLOW_EXPORT_MS)
  worker.clock?.thaw()
  await sleep(clock, SLOW_EXPORT_MS)
  if (cancels) return
  const added = [1_000, 1_001, 1_002, 1_003]
  await user.admin.insist(
    'Upsert',
    writeRequest(
      collection,
      '',
      added.map((key) => [key, 2 * key]),
    ),
  )
  await user.checkRows(collection, new Map([...snapshot.rows, ...added.map((key) => [key, true] as const)]))
}

/** One node learns that the target is published and loaded before it has applied the imports. */
async function laggingReplica(
  { user, cluster, clock }: SnapshotWorld,
  snapshot: ModelSnapshot,
): Promise<void> {
  for (const node of cluster.nodes) {
    node.crash('reset', true)
    const { state, reason } = await user.checkRestore(await user.restore(snapshot), snapshot)
    assert.equal(state, 'Completed', reason)
    node.start()
    await sleep(clock, SLOW_EXPORT_MS)
  }
}

/** Runs garbage collection once, and checks that the store then holds exactly the bytes of the committed snapshots. */
async function checkObjects({ user, bucket, settle }: SnapshotWorld): Promise<void> {
  await settle(
    'garbage collection',
    user.insist((api) => api.collectGarbage(false)),
  )
  const snapshots = await settle(
    'listing snapshots',
    user.insist((api) => api.list(null)),
  )
  const objects = await settle('listing objects', bucket.connect().list(''))
  assert.equal(
    objects.reduce((sum, { name, sizeBytes }) => sum + (isClaim(name) ? 0 : sizeBytes), 0),
    snapshots.reduce((sum, { storedBytes }) => sum + Number(storedBytes), 0),
    'objects are orphaned or missing',
  )
}
