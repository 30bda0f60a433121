/** Users on real nodes, through a failover, a restart, a restore and quorum loss, and before cluster version 3. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { type ClientWork, withClients, withMilvus, withRedis } from '../../compatibility/fixtures/clients.ts'
import { ANNA, APP, checkUsers, writeBaseUsers, writeTailUsers } from '../../compatibility/fixtures/users.ts'
import type { NodeProcess } from '../../faults/nemesis/node-process.ts'
import { type RealCluster, startCluster } from '../../faults/nemesis/real-cluster.ts'
import { runHoldfast, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'
import { refusal, succeeded } from '../milvus-client.ts'

const PASSWORD = 'root-secret'
const OPTIONS = { timeout: 180_000 }

function asRoot({ directory }: NodeProcess, work: ClientWork): Promise<void> {
  return withClients(directory, work, { username: 'root', password: PASSWORD })
}

async function cli(t: TestContext, ...words: readonly string[]): Promise<string> {
  const { code, out, err } = await runHoldfast(t, words, { environment: { HOLDFAST_PASSWORD: PASSWORD } })
  assert.equal(code, 0, err)
  return out
}

/** Waits until `node` follows a running leader of the control group. */
async function controlLeader(cluster: RealCluster, node: NodeProcess): Promise<NodeProcess> {
  for (; ; await setTimeout(20)) {
    const id = (await cluster.status(node))?.groups.find(({ gid }) => gid === 0)?.leader ?? null
    if (id !== null && cluster.node(id).isRunning) return cluster.node(id)
  }
}

/** Deletes both users through `near` while they have connections to `far`. */
function revoke(near: NodeProcess, far: NodeProcess): Promise<void> {
  return withRedis(far.directory, APP, (app) =>
    withMilvus(far.directory, ANNA, async (anna) => {
      assert.equal(await app.get('app:greeting'), 'hello')
      await succeeded(anna.listCollections())
      const closed = once(app, 'end')
      await asRoot(near, async (redis, milvus) => {
        await succeeded(milvus.deleteUser({ username: ANNA.username }))
        assert.equal(await redis.call('ACL', 'DELUSER', APP.username), 1)
      })
      // The node applies changes in order, so once the Redis connection closes, it has applied both deletions.
      await closed
      assert.match((await refusal(() => anna.listDatabases())).codes, /^1400 /)
    }),
  )
}

test('users survive a failover, a restart, quorum loss and a restore', OPTIONS, async (t) => {
  const cluster = await startCluster({ nodes: 3, flags: ['--password', PASSWORD] })
  t.after(() => cluster.destroy())
  const leader = await controlLeader(cluster, cluster.node('n1'))
  const [near, far] = cluster.nodes.filter((node) => node !== leader)
  assert(near !== undefined && far !== undefined)
  const store = await temporaryDirectory(t)
  await asRoot(near, writeBaseUsers)

  await t.test('kill -9 of the control group leader', async () => {
    await asRoot(leader, writeTailUsers)
    await leader.kill()
    await controlLeader(cluster, far)
    await checkUsers(far.directory, PASSWORD)
  })

  await t.test('kill -9 and restart of all nodes', async () => {
    await cluster.stopAll()
    await Promise.all(cluster.nodes.map((node) => node.start()))
    await cluster.untilSettled()
    await checkUsers(leader.directory, PASSWORD)
  })

  await cli(t, 'backup', 'create', '--data-dir', near.directory, '--to', store)
  await leader.kill()
  await controlLeader(cluster, near)
  await t.test('a revocation ends the sessions on another node', () => revoke(near, far))
  await cluster.stopAll()

  await t.test(
    'a forced new cluster keeps the users of the surviving node, which missed the revocation',
    async (t) => {
      const recover = ['cluster', 'unsafe-recover', '--data-dir', leader.directory]
      const { out } = await runHoldfast(t, recover)
      await cli(t, ...recover, '--cluster', /--cluster (\w+)\n/.exec(out)?.[1] ?? assert.fail(out))
      await leader.start()
      await checkUsers(leader.directory, PASSWORD)
      await leader.kill()
    },
  )

  await t.test("a restored cluster has the backup's users and its own node password", async (t) => {
    const restored = join(await temporaryDirectory(t), 'restored')
    await cli(t, 'backup', 'restore', '--from', store, '--data-dir', restored)
    await startNodeProcess(t, restored, ['--password', 'new-secret'])
    await checkUsers(restored, 'new-secret')
    await withRedis(restored, APP, (redis) => assert.rejects(redis.auth(PASSWORD), /WRONGPASS/))
  })
})
