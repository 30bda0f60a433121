/** What must hold after a recovery from quorum loss: the writes that survive, the owners of the slots, and the backups. */
import assert from 'node:assert/strict'
import { CONTROL_GROUP, type GroupId } from '../../src/base/ids.ts'
import { Archive } from '../../src/server/backup/format/archive.ts'
import { listBackups } from '../../src/server/backup/format/backup-objects.ts'
import { manifestsOf } from '../../src/server/backup/format/retention-rules.ts'
import { headsOf, readFamily } from '../../src/server/backup/format/succession.ts'
import type { RunSource } from '../../src/server/backup/objects/run-reader.ts'
import { planRestore } from '../../src/server/backup/restore/replay-plan.ts'
import { RestoredState } from '../../src/server/backup/restore/restored-state.ts'
import type { RecoverySummary } from '../../src/server/placement/quorum-loss/quorum-recovery-summary.ts'
import { SYNC_COMPRESSION } from '../backup/sync-compression.ts'
import { compareEngines, readHeld } from '../checkers/engine-records.ts'
import { checkServedSlots } from '../checkers/served-slots.ts'
import { connectScenarioClient } from '../cluster/scenario-client.ts'
import { createMemoryEngineStore } from '../disk/memory-engine.ts'
import type { LossWorld } from './loss-world.ts'
import { KEY_PATTERN, type UniqueWrite } from './unique-writes.ts'

/** Time for the groups to delete the keys of slots that they have given up. */
const CLEAN_UP_MS = 2_000

/**
 * Returns the acknowledged writes that a recovery may lose: those that no live replica of their group has, unless the group is
 * restored from a backup that has them. Call between the loss and the recovery. It reads the replicas, and takes from the plan
 * only the times of the backups.
 */
export function findWritesAtRisk(world: LossWorld, { groups }: RecoverySummary): ReadonlySet<string> {
  const isAtRisk = ({ entry, acknowledgedMs }: UniqueWrite): boolean => {
    if (entry === null || acknowledgedMs === null) return false
    const backup = groups.find(({ group }) => group === entry.group)?.backup ?? null
    if (backup !== null) return acknowledgedMs >= backup.reachedMs
    return !world
      .replicasOf(entry.group)
      .some(({ raft }) => entry.index < raft.status().firstIndex || raft.termAt(entry.index) === entry.term)
  }
  return new Set([...world.writes.all.values()].filter(isAtRisk).map(({ key }) => key))
}

/** Reads every key through every live node, and returns those that exist. The writers must have stopped. */
export async function checkWrites(
  world: LossWorld,
  atRisk: ReadonlySet<string>,
): Promise<ReadonlySet<string>> {
  await world.untilSteady()
  await world.cluster.run(CLEAN_UP_MS)
  const writes = [...world.writes.all.values()]
  let present: ReadonlySet<string> | null = null
  for (const node of world.live) {
    const client = await connectScenarioClient(world.scenario, node)
    const values = await world.settle(
      'every key is read',
      Promise.all(writes.map(({ key }) => client.send(`GET ${key}`))),
    )
    for (const value of values)
      assert(value === null || value === '1', `${node.host} replied ${JSON.stringify(value)}`)
    const found = new Set(writes.filter((_, at) => values[at] !== null).map(({ key }) => key))
    const lost = writes.find(
      ({ key, acknowledgedMs }) => acknowledgedMs !== null && !found.has(key) && !atRisk.has(key),
    )
    assert(lost === undefined, `${node.host} lacks the acknowledged write ${JSON.stringify(lost)}`)
    assert.deepEqual(found, present ?? found, `${node.host} has other keys than the first node`)
    assert.equal(await client.call('DBSIZE'), found.size, 'the key counters are wrong')
    client.redis.close()
    present = found
  }
  return present as ReadonlySet<string>
}

/**
 * The cluster's new history must restore exactly the `present` keys. The history from before the recovery must restore too, and
 * must have no write from after `recoveredMs`. With `hasRivals`, the lost nodes may have continued it.
 */
export async function checkBackups(
  world: LossWorld,
  present: ReadonlySet<string>,
  recoveredMs: number,
  hasRivals = false,
): Promise<void> {
  // A node that dies during a backup keeps the lease for ten minutes, which take too long to simulate.
  if (world.bucket.names().includes('job')) world.bucket.lose('job')
  await world.untilArchived()
  const statuses = world.live.flatMap(({ running }) => running?.status() ?? [])
  const current =
    statuses.find(({ backup }) => backup?.archive?.isArchiver)?.backup?.history?.id ?? assert.fail()
  const former = world.clusterId
  assert.notEqual(current, former, 'the backups continue in the history from before the recovery')
  const source = { store: world.bucket.connect(), codec: { compression: SYNC_COMPRESSION, key: null } }
  assert.deepEqual(await world.settle('a restore', restoredKeys(world, source, current)), present)
  for (const key of await world.settle(
    'a restore of the former history',
    restoredKeys(world, source, former),
  ))
    assert(
      (world.writes.all.get(key)?.sentMs ?? 0) < recoveredMs,
      `the former history has the later write ${key}`,
    )
  if (hasRivals) return
  const family = await world.settle(
    'the histories',
    listBackups(source.store).then((all) => readFamily(source, all, current)),
  )
  assert.deepEqual(
    headsOf(family).map(({ id }) => id),
    [current],
    'a restore would ask for the history',
  )
}

/** Replays the newest restorable state of a history, which verifies its digests. */
async function restoredKeys(
  { clock }: LossWorld,
  source: RunSource,
  history: string,
): Promise<ReadonlySet<string>> {
  const backups = manifestsOf(await listBackups(source.store), history)
  const plan = await planRestore(new Archive(source, history), backups, Number.POSITIVE_INFINITY)
  assert(plan !== null, `history ${history} has no backup`)
  const state = new RestoredState({ engines: createMemoryEngineStore(), clock }, source, () => {})
  await state.load(plan.manifest)
  if (plan.replay !== null) await state.replay(plan.replay)
  const keys = new Set<string>()
  for (const [group, engine] of await state.flush())
    for (const record of group === CONTROL_GROUP
      ? []
      : ((await readHeld(history, engine))?.records.keys() ?? []))
      for (const key of KEY_PATTERN.exec(record) ?? []) keys.add(key)
  await state.close()
  return keys
}

/** Stops the live nodes, and checks in their engines that each slot has one owner. */
export async function checkEngines(world: LossWorld, initialGroups: number): Promise<void> {
  const { live, cluster } = world
  const groups = new Set(live.flatMap(({ replicas }) => replicas.map(({ group }): GroupId => group)))
  cluster.network.partition(live.map(({ host }) => [host]))
  await world.settle('the nodes stop', Promise.all(live.map(async ({ running }) => running?.stop())))
  checkServedSlots(await compareEngines({ nodes: live }), groups, initialGroups)
}

/** Waits until every lost node that runs has stopped, because it was declared lost. */
export async function checkLostNodesStop(world: LossWorld): Promise<void> {
  const running = world.lost.filter(({ isUp }) => isUp)
  await world.until('the lost nodes stop', () =>
    running.every((node) => (node.failure ?? node.startFailure) !== null),
  )
  for (const node of running) {
    assert.match(String((node.failure ?? node.startFailure)?.message), /declared lost/)
    node.crash('close', false)
  }
}
