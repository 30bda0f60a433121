/** With a password and no other option, no port of a cluster gives data to a process that lacks it. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync, mkdirSync, readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { createConnection } from 'node:net'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { connect } from '../../../src/index.ts'
import { CLUSTER_KEY_FILE } from '../../../src/server/control/access/cluster-key-file.ts'
import { HTTP_ROUTES } from '../../../src/server/monitoring/http/http-routes.ts'
import type { NodeStatus } from '../../../src/server/monitoring/node-status.ts'
import { withMilvus, withRedis } from '../../compatibility/fixtures/clients.ts'
import { waitFor } from '../../compatibility/fixtures/wait-for.ts'
import {
  type EndpointsJson,
  readEndpointsJson,
  runHoldfast,
  startHoldfast,
  startNodeProcess,
  temporaryDirectory,
} from '../holdfast-process.ts'
import { answersWithoutProof, assertJoinRefused } from './peer-stranger.ts'

const PASSWORD = 'root-secret'
const WITH_PASSWORD = { environment: { HOLDFAST_PASSWORD: PASSWORD } }
/** The table, the field, the key and every value contain this word. */
const DATA = 'confidential'

type Node = EndpointsJson & { readonly directory: string }

async function startNode(t: TestContext, directory: string, ...flags: readonly string[]): Promise<Node> {
  await startNodeProcess(t, directory, flags, WITH_PASSWORD)
  return { ...(await readEndpointsJson(directory)), directory }
}

async function get({ http }: Node, path: string): Promise<string> {
  return (await fetch(`http://${http.host}:${http.port}${path}`)).text()
}

async function statusOf(node: Node): Promise<NodeStatus> {
  return JSON.parse(await get(node, '/status')) as NodeStatus
}

async function membersOf(node: Node): Promise<readonly string[]> {
  return (await statusOf(node)).nodes.map(({ id }) => id).sort()
}

async function keyOf({ directory }: Node): Promise<string> {
  const path = join(directory, CLUSTER_KEY_FILE)
  await waitFor('the cluster key', () => existsSync(path) && readFileSync(path, 'utf8').endsWith('\n'))
  return (JSON.parse(readFileSync(path, 'utf8')) as { key: string }).key
}

/** The TCP ports on which the process listens, so that a new listener cannot escape this test. */
function listeningPorts(pid: number): readonly number[] {
  const descriptors = `/proc/${pid}/fd`
  const targets = readdirSync(descriptors).flatMap((name) => {
    try {
      return [readlinkSync(join(descriptors, name))]
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return []
      throw error
    }
  })
  const sockets = ['tcp', 'tcp6']
    .map((table) => `/proc/${pid}/net/${table}`)
    .filter(existsSync)
    .flatMap((path) => readFileSync(path, 'latin1').trim().split('\n'))
    .map((line) => line.trim().split(/\s+/))
  return sockets
    .filter((fields) => fields[3] === '0A' && targets.includes(`socket:[${fields[9]}]`))
    .map(([, address = '']) => Number.parseInt(address.split(':')[1] ?? '', 16))
}

async function assertClosed(node: Node): Promise<void> {
  const { redis, milvus, http, peer, pid, directory } = node
  if (process.platform === 'linux')
    assert.deepEqual(new Set(listeningPorts(pid)), new Set([redis.port, milvus?.port, http.port, peer.port]))

  assert.equal(await answersWithoutProof(peer.port), false)
  for (const line of [`GET ${DATA}`, 'KEYS *', 'INFO', 'CLUSTER NODES', 'SUBSCRIBE news', 'MONITOR']) {
    const socket = createConnection(redis).setEncoding('latin1')
    socket.write(`${line}\r\n`)
    const [reply] = (await once(socket, 'data')) as [string]
    socket.destroy()
    assert.match(reply, /^-NOAUTH/, line)
  }
  await assert.rejects(connect(`holdfast://${redis.host}:${redis.port}`), /password|authenticat/i)
  await withMilvus(directory, {}, async (client) => {
    const { status, data } = await client.showCollections()
    assert.deepEqual([status.code, data], [1400, []])
  })
  const rest = `http://${milvus?.host}:${milvus?.port}/v2/vectordb/collections/list`
  assert.equal((await fetch(rest, { method: 'POST', body: '{}' })).status, 401)
  for (const path of [...HTTP_ROUTES.keys(), '/healthz?format=json', '/dashboard/state', '/data/api/tables'])
    assert.doesNotMatch(await get(node, path), new RegExp(`${DATA}|${await keyOf(node)}`), path)
}

test('a process without the password gets no data through any port, and changes no membership', async (t) => {
  const root = await temporaryDirectory(t)
  const first = await startNode(t, join(root, 'n1'), '--node-id=n1')
  const joining = ['n2', 'n3'].map((id) =>
    startNode(t, join(root, id), `--node-id=${id}`, `--join=127.0.0.1:${first.peer.port}`),
  )
  const nodes = [first, ...(await Promise.all(joining))]
  await using db = await connect(`holdfast://:${PASSWORD}@127.0.0.1:${first.redis.port}`, {
    deadlineMs: 120_000,
  })
  await db.keys.set(DATA, DATA)
  const table = await db.tables.create(DATA, { schema: { [DATA]: 'string' } })
  await table.insert([{ id: 1, [DATA]: DATA }])
  assert.equal(await table.count({ where: { [DATA]: DATA } }), 1)

  for (const node of nodes) await assertClosed(node)
  await assertJoinRefused(t, first.peer.port)
  await assertJoinRefused(t, (nodes[2] as Node).peer.port, '--password=wrong')
  for (const node of nodes) assert.deepEqual(await membersOf(node), ['n1', 'n2', 'n3'])
})

test('a restored cluster and a promoted standby get keys of their own, and admit only nodes with the password', async (t) => {
  const root = await temporaryDirectory(t)
  const store = join(root, 'store')
  mkdirSync(store)
  const original = await startNode(t, join(root, 'original'), `--backup-to=${store}`, '--archive-interval=1s')
  const cli = async (...words: readonly string[]): Promise<void> => {
    const { code, err } = await runHoldfast(t, words, WITH_PASSWORD)
    assert.equal(code, 0, err)
  }
  const keys = [await keyOf(original)]
  await withRedis(
    original.directory,
    { password: PASSWORD },
    async (redis) => void (await redis.set(DATA, DATA)),
  )
  const writtenMs = Date.now()
  await waitFor(
    'the archive',
    async () => ((await statusOf(original)).backup?.archive?.restorableUntilMs ?? 0) > writtenMs,
  )
  const [restored, standby] = [join(root, 'restored'), join(root, 'standby')]
  const follower = startHoldfast(t, ['backup', 'restore', '--follow', '--from', store, '--data-dir', standby])
  await cli('backup', 'restore', '--from', store, '--data-dir', restored)
  await follower.waitForOutput(/standby: current to/, 'err')
  await cli('backup', 'promote', '--data-dir', standby)

  for (const directory of [restored, standby]) {
    const node = await startNode(t, directory)
    assert.equal(await answersWithoutProof(node.peer.port), false)
    const joined = await startNode(t, `${directory}-2`, `--join=127.0.0.1:${node.peer.port}`)
    await withRedis(joined.directory, { password: PASSWORD }, async (redis) =>
      assert.equal(await redis.get(DATA), DATA),
    )
    assert.equal(await keyOf(joined), await keyOf(node))
    keys.push(await keyOf(node))
  }
  assert.equal(new Set(keys).size, 3)
})
