/**
 * Tests a node whose binary is older than the version of its groups. Wherever it encounters the newer version, it must exit
 * and report why, before serving from that state (sim-node.ts checks this). After an upgrade it must have all the data.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { NEWEST_RELEASE } from '../../../sim/cluster/releases.ts'
import { createSimCluster, formCluster, type SimCluster } from '../../../sim/cluster/sim-cluster.ts'
import type { SimNode } from '../../../sim/cluster/sim-node.ts'
import { versionEntry } from '../../../sim/faults/release-faults.ts'
import { missingAt, NumberedWriter } from '../../../sim/workloads/numbered-writer.ts'
import { driveUntilSettled } from '../../../sim/world/drive.ts'
import { toStorageError } from '../../../src/base/errors/errors.ts'
import { CLUSTER_VERSION_MAX as CURRENT } from '../../../src/base/format-versions.ts'
import { CONTROL_GROUP, type GroupId, makeGroupId } from '../../../src/base/ids.ts'
import { DEFAULT_GROUP_OPTIONS, type GroupOptions } from '../../../src/replica/common/group-options.ts'
import { startNode } from '../../../src/server/node/node.ts'
import { forceNewCluster } from '../../../src/server/placement/quorum-loss/force-new-cluster.ts'

const KEYS = makeGroupId(1)
const TIMEOUT_MS = 30_000
/** Logs are compacted constantly, and every write is flushed to the engine at once. */
const SHORT_LOGS = {
  store: { ...DEFAULT_GROUP_OPTIONS.store, flushRecords: 1, cacheBytes: 0 },
  logBytesMax: 100,
  logKeepBytes: 0,
}

type Upgrade = { readonly cluster: SimCluster; readonly old: SimNode; readonly written: number[] }

/** Three nodes on the newest release, with all groups at the current version. `old` leads none of them. */
async function begin(groupOptions: Partial<GroupOptions> = {}, seed = 'old program'): Promise<Upgrade> {
  const cluster = createSimCluster({ seed, nodes: 3, node: { groupOptions } })
  for (const node of cluster.nodes) node.release = NEWEST_RELEASE
  await formCluster(cluster)
  const old = cluster.nodes.find(({ replicas }) => replicas.every(({ raft }) => raft.role !== 'leader'))
  assert(old !== undefined)
  const upgrade = { cluster, old, written: [] }
  await write(upgrade)
  return upgrade
}

async function write({ cluster, old, written }: Upgrade): Promise<void> {
  const hosts = cluster.nodes.filter((node) => node !== old).map(({ host }) => host)
  const writer = new NumberedWriter(cluster, `writer ${cluster.scheduler.nowMs}`, hosts)
  const count = written.length + 20
  await cluster.runUntil('writes', () => writer.acknowledged.length >= count, TIMEOUT_MS)
  writer.stop()
  await driveUntilSettled(cluster.scheduler, () => writer.done)
  written.splice(0, written.length, ...writer.acknowledged)
  await cluster.run(3_000)
}

/** The other two nodes raise the group to the next version. */
async function raise(upgrade: Upgrade, group: GroupId): Promise<void> {
  const replicas = upgrade.cluster.nodes.flatMap((node) => node.replicas)
  const leader = replicas.find((one) => one.group === group && one.raft.role === 'leader')
  assert(leader !== undefined)
  leader.raft.propose(versionEntry(CURRENT + 1))
  await write(upgrade)
}

function restart(node: SimNode, release: number): void {
  if (node.isUp) node.crash('reset', false)
  node.release = release
  node.start()
}

async function assertExitsAndRecovers({ cluster, old, written }: Upgrade, group: GroupId): Promise<void> {
  await cluster.runUntil('the process exits', () => (old.startFailure ?? old.failure) !== null, TIMEOUT_MS)
  const { name, message } = toStorageError(old.startFailure ?? old.failure)
  assert.equal(name, 'newerFormat')
  assert.match(
    message,
    new RegExp(`group ${group} uses state machine version ${CURRENT + 1}; .* up to ${CURRENT}$`),
  )
  restart(old, NEWEST_RELEASE)
  const missing = await driveUntilSettled(cluster.scheduler, () => missingAt(cluster, old.host, written))
  assert.deepEqual(missing, [])
}

test('an old binary exits at the entry that raises the version', async () => {
  const upgrade = await begin()
  restart(upgrade.old, CURRENT)
  await write(upgrade)
  await raise(upgrade, KEYS)
  await assertExitsAndRecovers(upgrade, KEYS)
})

test('an old binary does not open an engine that a newer one wrote', async () => {
  const upgrade = await begin(SHORT_LOGS)
  await raise(upgrade, KEYS)
  restart(upgrade.old, CURRENT)
  await assertExitsAndRecovers(upgrade, KEYS)
})

test('an old binary does not install a snapshot of a newer version', async () => {
  // The restart also raises the control group. With this seed, the snapshot arrives before that entry.
  const upgrade = await begin(SHORT_LOGS, 'old snapshot 2')
  upgrade.old.crash('reset', false)
  await raise(upgrade, KEYS)
  restart(upgrade.old, CURRENT)
  await assertExitsAndRecovers(upgrade, KEYS)
})

test('an old binary does not replace a corrupt engine with state of a newer version', async () => {
  const upgrade = await begin(SHORT_LOGS)
  const { cluster, old } = upgrade
  restart(old, CURRENT)
  await write(upgrade)
  // The node applies nothing, and cannot open a new engine until the others have raised the version.
  old.corruptEngines(1)
  old.failEngine('EIO', new Set(['open']))
  await write(upgrade)
  await raise(upgrade, KEYS)
  assert.equal(old.failure, null)
  old.failEngine(null)
  await cluster.runUntil('the process exits', () => old.failure !== null, TIMEOUT_MS)
  assert(old.hasCorruptEngines, 'the corrupt engine is still in place')
  await assertExitsAndRecovers(upgrade, KEYS)
})

test("an old binary cannot force a new cluster from a newer version's engine or WAL", async () => {
  for (const [group, groupOptions] of [
    [KEYS, SHORT_LOGS],
    [CONTROL_GROUP, {}],
  ] as const) {
    const upgrade = await begin(groupOptions)
    const { cluster, old } = upgrade
    await raise(upgrade, group)
    old.crash('reset', true)
    old.start(async (world, options) => {
      await forceNewCluster(world, () => true, options.logSegmentBytes)
      return startNode(world, options)
    })
    await cluster.runUntil('it refuses', () => old.startFailure !== null, TIMEOUT_MS)
    assert.match(
      String(old.startFailure),
      new RegExp(`^newerFormat: .*group ${group} uses an unsupported state machine version`),
    )
  }
})
