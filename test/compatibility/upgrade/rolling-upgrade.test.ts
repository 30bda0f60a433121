/** The procedures of docs/operations/upgrades.md, with real nodes of the previous release (tools/previous-release.ts). */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { CLUSTER_VERSION_MAX as NEWEST } from '../../../src/base/format-versions.ts'
import { LATEST_RELEASE as PREVIOUS, RELEASE_0_11 } from '../../../tools/previous-release.ts'
import { withClients } from '../fixtures/clients.ts'
import { LibraryLoads } from './library-load.ts'
import { createNodes, type Release, type UpgradeNode, until } from './upgrade-cluster.ts'
import { createCollection, UpgradeLoad } from './upgrade-load.ts'

const AT_NEWEST = new RegExp(`^cluster version ${NEWEST}$`, 'm')
const SMALL_LIMIT = '--max-value-size=1MiB'
const LARGE_VALUE = 'x'.repeat(2_000_000)

type LoadedCluster = {
  readonly nodes: readonly [UpgradeNode, UpgradeNode, UpgradeNode]
  /** An additional node that has not been started. */
  readonly spare: UpgradeNode
  readonly join: string
  /** Returns once all three nodes acknowledge writes again. */
  restart(node: UpgradeNode, signal: NodeJS.Signals, release: Release, ...flags: string[]): Promise<void>
  /** Waits for the newest version, stops the load, and reads every acknowledged write through every node. */
  finish(): Promise<void>
}

async function startLoadedCluster(t: TestContext): Promise<LoadedCluster> {
  const [n1, n2, n3, spare] = await createNodes(t, PREVIOUS, 4)
  assert(n1 && n2 && n3 && spare)
  const nodes = [n1, n2, n3] as const
  const join = `--join=127.0.0.1:${n1.ports.peer}`
  await n1.start('previous', '--groups=2')
  await Promise.all([n2, n3].map((node) => node.start('previous', join)))
  await until('every group has three voters', async () =>
    (await n1.status()).groups.every(
      ({ replicas }) => replicas.filter(({ role }) => role === 'voter').length === 3,
    ),
  )
  await withClients(n1.directory, (_redis, milvus) => createCollection(milvus))
  const loads = nodes.map((node) => new UpgradeLoad(node))
  const applications = new LibraryLoads(nodes)
  const all = [...loads, applications]
  const stop = (): Promise<unknown> => Promise.all(all.map((load) => load.stop()))
  const progress = (): Promise<unknown> => Promise.all(all.map((load) => load.progress()))
  t.after(stop)
  await progress()
  return {
    nodes,
    spare,
    join,
    restart: async (node, signal, release, ...flags) => {
      await applications.move(node, release, async () => {
        await node.stop(signal)
        // The Redis and Milvus clients of the other nodes keep writing, whatever the releases of those nodes.
        await Promise.all(loads.filter((_, at) => nodes[at] !== node).map((load) => load.progress()))
        await node.start(release, ...flags)
      })
      await progress()
    },
    finish: async () => {
      for (const node of nodes)
        await until('the version rises', async () => (await node.version()) === NEWEST)
      await progress()
      await stop()
      await applications.verify()
      t.diagnostic(
        `no library call failed; the longest round took ${Math.round(applications.longestRoundMs)} ms`,
      )
      for (const node of nodes) {
        for (const load of loads)
          await withClients(node.directory, (redis, milvus) => load.verify(redis, milvus))
        assert.doesNotMatch(
          node.log,
          /replicas differ|diverge|replica stopped|unknown (notice|command code)/i,
        )
      }
      for (const { keys, scripts, rows, failures, longestWriteMs } of loads)
        t.diagnostic(
          `${keys.length} keys, ${scripts.length} scripts and ${rows.length} rows acknowledged and read back; the longest took ${Math.round(longestWriteMs)} ms; ${failures} attempts failed`,
        )
    },
  }
}

function untilBlockedBy(node: UpgradeNode, reason: string): Promise<void> {
  return until(reason, async () => (await node.status()).upgrade?.blockers.toSorted().join() === reason)
}

async function upgradeInTurn(t: TestContext): Promise<void> {
  const { clusterVersion } = PREVIOUS
  const cluster = await startLoadedCluster(t)
  const [n1, n2, n3] = cluster.nodes
  await cluster.restart(n1, 'SIGTERM', 'current', `--snapshot-store=${n1.directory}-snapshots`)
  await n1.cli('cluster', 'move', '0-2000', '2', '--wait')
  await until(
    'slots move in the mixed cluster',
    async () => (await n2.status()).groups[2]?.slots[0]?.[0] === 0,
  )
  assert.match(await n3.cli('cluster', 'can-stop', 'n2', '--wait'), /^n2 can be stopped/)
  await cluster.restart(n2, 'SIGKILL', 'current')
  await untilBlockedBy(n1, 'n3 runs an older release')
  assert.match(
    await n1.cli('doctor'),
    new RegExp(`version ${clusterVersion} cannot rise to ${NEWEST}: n3 runs an older release`),
  )
  assert.match(await n1.cli('cluster', 'can-stop', 'n3', '--wait'), /^n3 can be stopped/)
  await cluster.restart(n3, 'SIGTERM', 'current')
  await cluster.finish()
  assert.match(await n1.cli('status'), AT_NEWEST)

  await cluster.spare.assertStartFails(
    'previous',
    [cluster.join],
    new RegExp(`n4 supports only cluster versions up to ${clusterVersion}`),
  )
  await n3.stop('SIGTERM')
  await n3.assertStartFails('previous', [], /newerFormat/)
  await n3.start('current')
  assert.equal(await n3.version(), NEWEST)
}

async function upgradeAndRollBack(t: TestContext): Promise<void> {
  const hold = `--hold-cluster-version=${PREVIOUS.clusterVersion}`
  const cluster = await startLoadedCluster(t)
  const [n1, n2, n3] = cluster.nodes
  await cluster.restart(n1, 'SIGTERM', 'current')
  await untilBlockedBy(n1, 'n2 runs an older release,n3 runs an older release')
  assert.match(await n1.cli('upgrade', 'hold'), /n1 has a hold/)
  for (const node of [n2, n3]) await cluster.restart(node, 'SIGTERM', 'current')
  await untilBlockedBy(n3, cluster.nodes.map(({ id }) => `${id} has a hold`).join())
  await cluster.restart(n1, 'SIGKILL', 'previous')
  for (const node of [n2, n3]) await cluster.restart(node, 'SIGTERM', 'previous')

  for (const node of [n1, n2, n3]) await cluster.restart(node, 'SIGTERM', 'current', hold)
  assert.equal(await n1.version(), PREVIOUS.clusterVersion)
  assert.match(await n2.cli('upgrade', 'release'), AT_NEWEST)
  await cluster.finish()
}

test(
  `from ${PREVIOUS.name}: a rolling upgrade under load loses no write, and then raises the cluster version`,
  upgradeInTurn,
)

test(
  `from ${PREVIOUS.name}: a version hold allows a rollback under load, and releasing it finishes the upgrade`,
  upgradeAndRollBack,
)

async function writeLarge({ directory }: UpgradeNode, key: string): Promise<void> {
  await withClients(directory, async (redis) => assert.equal(await redis.set(key, LARGE_VALUE), 'OK'))
}

async function assertLarge({ directory }: UpgradeNode, ...keys: readonly string[]): Promise<void> {
  await withClients(directory, async (redis) => {
    for (const key of keys) assert((await redis.get(key)) === LARGE_VALUE, `${key} is lost`)
  })
}

test('a write acknowledged under a large max-value-size survives kill -9 and a restart with a small one', async (t) => {
  const [node] = (await createNodes(t, PREVIOUS, 1)) as [UpgradeNode]
  await node.start('current')
  await writeLarge(node, 'accepted')
  await node.stop('SIGKILL')
  await node.start('current', SMALL_LIMIT)
  await assertLarge(node, 'accepted')
  await assert.rejects(writeLarge(node, 'refused'), /exceeds maximum allowed size/)
  await node.stop('SIGKILL')
  await node.start('current')
  await withClients(node.directory, async (redis) => assert.deepEqual(await redis.keys('*'), ['accepted']))
})

test('a single node can roll back while its version is held', async (t) => {
  const [node] = (await createNodes(t, PREVIOUS, 1)) as [UpgradeNode]
  await node.start('previous')
  await writeLarge(node, 'before')
  await node.stop('SIGKILL')
  await node.start('current', `--hold-cluster-version=${PREVIOUS.clusterVersion}`)
  await writeLarge(node, 'held')
  await node.stop('SIGKILL')
  await node.start('previous')
  await assertLarge(node, 'before', 'held')
  await node.stop('SIGKILL')
  await node.start('current')
  assert.equal(await node.version(), NEWEST)
  await assertLarge(node, 'before', 'held')
})

for (const earlier of [RELEASE_0_11, PREVIOUS])
  test(`from ${earlier.name}: a single node and its application are upgraded together, and the rows stay writable`, async (t) => {
    const [node] = (await createNodes(t, earlier, 1)) as [UpgradeNode]
    await node.start('previous')
    const applications = new LibraryLoads([node])
    t.after(() => applications.stop())
    await applications.progress()
    const stoppedMs = performance.now()
    await applications.move(node, 'current', () => node.stop('SIGTERM').then(() => node.start('current')))
    await applications.progress()
    t.diagnostic(
      `the new application finished its first rounds ${Math.round(performance.now() - stoppedMs)} ms after the old one was stopped`,
    )
    await applications.stop()
    await applications.verify()
    assert.equal(await node.version(), NEWEST)
  })
