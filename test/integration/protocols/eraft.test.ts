/** eRaft clients on a real cluster: each command is applied once, and shards move as the clients request. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { connectResp } from '../../faults/nemesis/resp-connection.ts'
import { EraftClerk } from '../../support/eraft-clerk.ts'
import { type Running, startOne } from '../counting-clients.ts'
import { readEndpointsJson } from '../holdfast-process.ts'

const ROUNDS = 30
/** One key per shard. */
const KEYS = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'i', 'j']
const PORT = ['--eraft-port', '0']

async function startCluster(
  t: TestContext,
): Promise<{ nodes: readonly Running[]; servers: readonly string[] }> {
  const first = await startOne(t, 'n1', null, 1, PORT)
  const nodes = [first, await startOne(t, 'n2', first, 1, PORT), await startOne(t, 'n3', first, 1, PORT)]
  const endpoints = await Promise.all(nodes.map(({ data }) => readEndpointsJson(data)))
  return { nodes, servers: endpoints.map(({ eraft }) => `${eraft?.host}:${eraft?.port}`) }
}

test('every append is applied once, across a server kill and a shard move to a new group', async (t) => {
  const { nodes, servers } = await startCluster(t)
  const [clerk, admin] = [new EraftClerk(servers, '4611686018427387904'), new EraftClerk(servers, '7')]
  t.after(() => {
    clerk.close()
    admin.close()
  })
  const before = await clerk.query()
  assert.deepEqual(new Set(before.shards), new Set([1]))
  assert.equal(before.groups['1']?.servers.length, 3)
  assert.equal(await clerk.get('nobody'), '')
  for (const key of KEYS) await clerk.put(key, 'begin ')

  const appending = (async () => {
    for (let round = 0; round < ROUNDS; round++) for (const key of KEYS) await clerk.append(key, `${round} `)
  })()
  appending.catch(() => {})
  assert.equal((await admin.configure({ servers: { 2: { servers } }, op: 'JOIN' })).err, 'OK')
  nodes[2]?.process.kill('SIGKILL')
  await appending
  const expected = `begin ${Array.from({ length: ROUNDS }, (_, round) => `${round} `).join('')}`
  for (const key of KEYS) assert.equal(await clerk.get(key), expected, key)

  while (new Set((await admin.query()).shards).size < 2);
  const joined = await admin.query()
  const counts = [1, 2].map((group) => joined.shards.filter((owner) => owner === group).length)
  assert.deepEqual(counts, [5, 5])
  const redis = await connectResp((await readEndpointsJson((nodes[0] as Running).data)).redis)
  assert.equal(await redis.call('GET', '{eraft:7}a'), expected)
  redis.close()
})

test('the controller moves shards, removes groups, and rejects invalid requests', async (t) => {
  const { servers } = await startCluster(t)
  const admin = new EraftClerk(servers, '8')
  t.after(() => admin.close())
  const ask = async (request: object): Promise<string> => (await admin.configure(request)).err
  await admin.put('a', 'x')
  assert.equal(await ask({ servers: { 2: { servers } }, op: 'JOIN' }), 'OK')
  const { shards } = await admin.query()
  const to = shards[7] === 1 ? 2 : 1
  assert.equal(await ask({ shard: 7, gid: to, op: 'MOVE' }), 'OK')
  assert.equal((await admin.query()).shards[7], to)
  assert.deepEqual((await admin.query(0)).groups, {})
  assert.deepEqual(new Set((await admin.query(1)).shards), new Set([1]))
  assert.equal(await admin.get('a'), 'x')

  for (const [request, expected] of [
    [{ servers: { 0: { servers } }, op: 'JOIN' }, /^ErrNotReady: .*lowest free one is 3/],
    [{ shard: 10, gid: 1, op: 'MOVE' }, /no shard 10/],
    [{ shard: 1, gid: 12, op: 'MOVE' }, /no data group 12/],
  ] as const)
    assert.match(await ask(request), expected)

  const [server = ''] = servers
  const keys = 'shardkvpb.ShardKVService'
  const data = await admin.call(keys, server, 'GetShardsData', { config_num: 1, shard_ids: [7, 8] })
  assert.deepEqual(data, {
    err: 'OK',
    config_num: 1,
    shards: { 7: { kv: { a: 'x' } }, 8: { kv: {} } },
    last_operations: {},
  })
  for (const odd of [
    { op: 7, command_id: 1 },
    { op: 'PUT', command_id: '1760000000000000000' },
    { op: 'PUT', command_id: -1 },
  ]) {
    const refused = await admin.call(keys, server, 'Command', {
      key: 'a',
      value: 'y',
      client_id: '5',
      ...odd,
    })
    assert.match(refused?.err ?? '', /^ErrNotReady: /, JSON.stringify(odd))
  }
  assert.equal(await admin.get('a'), 'x')
  const status = JSON.stringify(await admin.call(keys, server, 'GetStatus', {}))
  assert.match(status, /"state":"(Leader|Follower)"/)
  assert.match(status, /"shard_id":\d,"status":"Serving"/)
  const control = await admin.call('shardctrlerpb.ShardCtrlerService', server, 'GetStatus', {})
  assert.match(JSON.stringify(control), /"commit_index":"[1-9]/)

  assert.equal(await ask({ gids: [to], op: 'LEAVE' }), 'OK')
  while ((await admin.query()).shards.includes(to));
  assert.equal(await admin.get('a'), 'x')
  assert.match(await ask({ gids: [3 - to], op: 'LEAVE' }), /no other group can take its keys/)
})

test("a join creates the requested group ID, status shows each group's keys, and the unsharded service works", async (t) => {
  const { data } = await startOne(t, 'n1', null, 1, PORT)
  const { eraft } = await readEndpointsJson(data)
  const server = `${eraft?.host}:${eraft?.port}`
  const admin = new EraftClerk([server], '9')
  t.after(() => admin.close())
  for (const key of KEYS) await admin.put(key, 'x')
  assert.equal((await admin.configure({ servers: { 100: { servers: ['any'] } }, op: 'JOIN' })).err, 'OK')
  while ((await admin.query()).shards.filter((gid) => gid === 100).length < 5);
  assert.deepEqual(Object.keys((await admin.query()).groups), ['1', '100'])

  type Status = {
    readonly gid: number
    readonly shards: readonly { readonly status: string; readonly keys: string }[]
  }
  const row = async (): Promise<string> => {
    const status = (await admin.call(
      'shardkvpb.ShardKVService',
      server,
      'GetStatus',
      {},
    )) as unknown as Status | null
    const serving = status?.shards.filter((shard) => shard.status === 'Serving') ?? []
    return `${status?.gid}: ${serving.map(({ keys }) => keys).join()}`
  }
  // Poll, because the result of a slow key count appears only in a later status reply.
  let rows: readonly string[] = []
  const expected = ['100: 1,1,1,1,1', '1: 1,1,1,1,1']
  for (let attempt = 0; attempt < 20 && rows.join() !== expected.join(); attempt++)
    rows = [await row(), await row()].sort()
  assert.deepEqual(rows, expected)

  const unsharded = async (op: string, command_id: number): Promise<unknown> => {
    for (;;) {
      const request = { key: 'a', value: 'y', op, client_id: '10', command_id }
      const response = await admin.call('kvraftpb.KVService', server, 'Command', request)
      if (response !== null) return response
    }
  }
  for (const repeated of [0, 0])
    assert.deepEqual(await unsharded('APPEND', repeated), { err: 'OK', value: '' })
  assert.deepEqual(await unsharded('GET', 1), { err: 'OK', value: 'xy' })
  assert.deepEqual(await unsharded('PUT', -1), { err: 'ErrTimeout', value: '' })
  assert.match(
    JSON.stringify(await admin.call('kvraftpb.KVService', server, 'GetStatus', {})),
    /"state":"Leader"/,
  )
})
