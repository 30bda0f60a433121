/** A cluster of release 0.11.0 with a password closes its peer ports through a rolling upgrade, and can roll back until then. */
import assert from 'node:assert/strict'
import { cpSync, existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { connect } from '../../../src/index.ts'
import { CLUSTER_KEY_FILE } from '../../../src/server/access/cluster-key-file.ts'
import { RELEASE_0_11 } from '../../../tools/previous-release.ts'
import { answersWithoutProof, assertJoinRefused } from '../../integration/security/peer-stranger.ts'
import { withRedis } from '../fixtures/clients.ts'
import { createNodes, type Release, type UpgradeNode, until } from './upgrade-cluster.ts'

const [PASSWORD, NEW_PASSWORD] = ['first-secret', 'second-secret']
const HOLD = '--hold-cluster-version=11'

/** Writes numbered keys through all nodes, and fails at the first write that the client's retries do not complete. */
async function startLoad(nodes: readonly UpgradeNode[]) {
  const hosts = nodes.map(({ ports }) => `127.0.0.1:${ports.redis}`).join()
  const db = await connect(`holdfast://:${PASSWORD}@${hosts}`, { deadlineMs: 120_000 })
  let [written, isStopped] = [0, false]
  const writing = (async () => {
    for (; !isStopped; written++) await db.keys.set(`key-${written}`, String(written))
  })()
  return {
    progress: (goal = written + 20) =>
      Promise.race([writing, until('writes succeed', () => written >= goal)]),
    stop: async (): Promise<number> => {
      isStopped = true
      await writing.finally(() => db.close())
      return written
    },
  }
}

async function isFormed(node: UpgradeNode): Promise<boolean> {
  const { groups, unreadyReplicas, nodes } = await node.status()
  const hasVoters = groups.every(
    ({ replicas }) => replicas.filter(({ role }) => role === 'voter').length === 3,
  )
  return hasVoters && unreadyReplicas?.length === 0 && nodes.every(({ state }) => state !== 'unreachable')
}

function keyFileOf(node: UpgradeNode): string {
  return join(node.directory, CLUSTER_KEY_FILE)
}

/** Three nodes of release 0.11.0 with a password, under load. */
async function startCluster(t: TestContext) {
  const nodes = (await createNodes(t, RELEASE_0_11, 3)) as readonly [UpgradeNode, UpgradeNode, UpgradeNode]
  const members = `--members=${nodes.map(({ ports }) => `127.0.0.1:${ports.peer}`).join()}`
  const start = async (
    node: UpgradeNode,
    release: Release,
    password = PASSWORD,
    ...flags: readonly string[]
  ) => {
    await node.start(release, members, `--password=${password}`, ...flags)
    // A node that finds its disk stale closes its ports while it rebuilds itself.
    const isRefused = (error: Error): false | Promise<never> =>
      (error.cause as NodeJS.ErrnoException | undefined)?.code === 'ECONNREFUSED'
        ? false
        : Promise.reject(error)
    await until(`${node.id} has caught up`, () => isFormed(node).catch(isRefused))
  }
  await Promise.all(nodes.map((node) => start(node, 'previous')))
  const load = await startLoad(nodes)
  t.after(load.stop)
  const restart = async (node: UpgradeNode, release: Release, ...flags: readonly string[]): Promise<void> => {
    await node.stop('SIGTERM')
    await start(node, release, PASSWORD, ...flags)
    await load.progress()
  }
  const verify = (node: UpgradeNode, password: string, written: number): Promise<void> =>
    withRedis(node.directory, { password }, async (redis) => {
      const numbers = Array.from({ length: written }, (_, at) => String(at))
      assert.deepEqual(await Promise.all(numbers.map((number) => redis.get(`key-${number}`))), numbers)
      t.diagnostic(`${written} writes acknowledged and read back; none failed`)
    })
  return { nodes, load, start, restart, verify }
}

test('under a hold, a cluster with a password stores no key and rolls back to 0.11.0', async (t) => {
  const { nodes, load, restart, verify } = await startCluster(t)
  for (const node of nodes) await restart(node, 'current', HOLD)
  assert.deepEqual(nodes.map(keyFileOf).filter(existsSync), [])
  for (const node of nodes) await restart(node, 'previous')
  await verify(nodes[0], PASSWORD, await load.stop())
})

test('a rolling upgrade from 0.11.0 closes the peer ports, and an old disk returns after a change of the password', async (t) => {
  const { nodes, load, start, restart, verify } = await startCluster(t)
  const [n1, n2, n3] = nodes
  assert.equal(await answersWithoutProof(n1.ports.peer), true)
  await n3.stop('SIGTERM')
  const oldDisk = `${n3.directory}-old`
  cpSync(n3.directory, oldDisk, { recursive: true })
  await start(n3, 'current')
  for (const node of [n1, n2]) await restart(node, 'current')
  await until('every node has the key', () => nodes.map(keyFileOf).every(existsSync))
  await load.progress()
  const written = await load.stop()
  for (const node of nodes) assert.equal(await answersWithoutProof(node.ports.peer), false)
  await assertJoinRefused(t, n2.ports.peer)

  for (const node of nodes) {
    await node.stop('SIGTERM')
    if (node === n3) {
      rmSync(n3.directory, { recursive: true })
      cpSync(oldDisk, n3.directory, { recursive: true })
    }
    await start(node, 'current', NEW_PASSWORD)
  }
  assert.match(n3.log, /the data directory is an old copy/)
  assert.equal(readFileSync(keyFileOf(n3), 'utf8'), readFileSync(keyFileOf(n1), 'utf8'))
  assert.equal(await answersWithoutProof(n3.ports.peer), false)
  await verify(n3, NEW_PASSWORD, written)
})
