/** `holdfast/client` and HOLDFAST.ONCE on one real node: results match the plain clients, and misuse is reported. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { DataType, MilvusClient } from '@zilliz/milvus2-sdk-node'
import { Redis } from 'ioredis'
import {
  connectMilvus,
  connectRedis,
  type FailoverMilvus,
  type FailoverRedis,
} from '../../../src/client/index.ts'
import { MilvusHost } from '../../../src/client/milvus-host.ts'
import { RedisHost } from '../../../src/client/redis-host.ts'
import { takeFreePorts } from '../../../src/drills/demo/free-ports.ts'
import { TcpRelay } from '../../../src/drills/tcp-relay.ts'
import { PROJECT_ROOT } from '../../../tools/source-files.ts'
import { readEndpointsJson, temporaryDirectory } from '../../integration/holdfast-process.ts'
import { startMilvusNode, succeeded } from '../../integration/milvus-client.ts'
import { createNumbers } from './counting-load.ts'

const password = 'secret'

test('the failover client behaves like the clients that it wraps', async (t) => {
  const node = await startMilvusNode(t, ['--password', password, '--groups', '2'])
  const { port } = (await readEndpointsJson(node.directory)).redis
  const dead = `127.0.0.1:${(await takeFreePorts(1))[0]}`
  const hosts = [dead, `127.0.0.1:${port}`]
  const plain = new Redis({ port, password, retryStrategy: null })
  const redis = await connectRedis({ hosts, password, redis: { keyPrefix: 'app:' } })
  t.after(() => [plain, redis].map((client) => client.disconnect()))

  await t.test('replies, pipelines and transactions have the format of ioredis', () =>
    checkFormats(redis, plain),
  )

  await t.test('commands on one key, and commands without keys, execute in call order', () =>
    checkOrder(redis),
  )
  await t.test('scripts, transactions and lists use the selected database', (inner) =>
    checkDatabase(inner, hosts, plain),
  )

  await t.test('commands that need their own connection are refused', async () => {
    for (const call of [redis.watch('a'), redis.blpop('a', 0), redis.subscribe('a'), redis.select(1)])
      await assert.rejects(call, /needs a connection of its own/)
  })

  await t.test('HOLDFAST.ONCE executes a write once and validates its arguments', () => checkOnce(plain))

  await t.test('a wrong password and unreachable hosts are reported', async () => {
    await assert.rejects(connectRedis({ hosts, password: 'wrong' }), /WRONGPASS/)
    await assert.rejects(connectRedis({ hosts }), /NOAUTH/)
    await assert.rejects(connectMilvus({ hosts: [node.address], password: 'wrong' }), /auth/i)
    const refused = { code: 'deadlineExceeded', message: /ECONNREFUSED/ }
    await assert.rejects(connectRedis({ hosts: [dead], deadlineMs: 1_000 }), refused)
    await assert.rejects(connectMilvus({ hosts: [dead], deadlineMs: 1_000 }), refused)
  })

  await t.test('Milvus methods, iterators and error replies pass through', async () => {
    const milvus = await connectMilvus({ hosts: [dead, node.address], password })
    t.after(() => milvus.closeConnection())
    await succeeded(milvus.createDatabase({ db_name: 'other' }))
    await milvus.use({ db_name: 'other' })
    const collection_name = 'numbers'
    await createNumbers(milvus, collection_name)
    const data = [1, 2, 3].map((number) => ({ vector: [number, 1], number }))
    const insert = { collection_name, data, client_request_id: 'once:own' }
    assert.deepEqual((await milvus.insert(insert)).IDs, (await milvus.insert(insert)).IDs)
    await succeeded(milvus.delete({ collection_name, filter: 'number == 2' }))
    const numbers: number[] = []
    const query = { collection_name, filter: 'number > 0', batchSize: 1, output_fields: ['id', 'number'] }
    for await (const page of await milvus.queryIterator(query))
      numbers.push(...(page as { number: string }[]).map(({ number }) => Number(number)))
    assert.deepEqual(numbers, [1, 3])
    const missing = await milvus.describeCollection({ collection_name, db_name: 'default' })
    assert.equal(missing.status.code, 100)
    await milvus.closeConnection()
    await assert.rejects(milvus.listCollections(), { code: 'closed' })
  })

  await t.test('Milvus methods that take an array or no argument answer as the SDK does', async (inner) => {
    const milvus = await connectMilvus({ hosts: [dead, node.address], password })
    const sdk = new MilvusClient({ address: node.address, username: 'root', password })
    inner.after(() => Promise.all([milvus.closeConnection(), sdk.closeConnection()]))
    await checkArgumentShapes(milvus, sdk)
  })

  await t.test('it loads no native module, and a closed client lets the process exit', () => {
    checkOwnProcess(hosts, [dead, node.address])
  })
})

test('without its peer dependencies, the client loads, and its error says which package to install', async (t) => {
  const directory = await temporaryDirectory(t)
  for (const path of ['package.json', 'src/client', 'src/base', 'src/env'])
    cpSync(join(PROJECT_ROOT, path), join(directory, path), { recursive: true })
  const program = `
    const { connectRedis, connectMilvus } = await import('holdfast/client')
    for (const connect of [connectRedis, connectMilvus])
      await connect({ hosts: ['127.0.0.1:1'] }).catch(({ message }) => console.log(message.split('; ')[1]))`
  assert.equal(
    runProgram(program, directory),
    'run: npm install ioredis\nrun: npm install @zilliz/milvus2-sdk-node\n',
  )
})

async function checkOrder(redis: FailoverRedis): Promise<void> {
  const appends = 'abcdefgh'.split('').flatMap((c) => [redis.append('log', c), redis.get('log')])
  const rest = [redis.dbsize(), redis.flushdb(), redis.call('SET', 'later', 1), redis.keys('*')]
  assert.deepEqual((await Promise.all(appends)).slice(-4), [7, 'abcdefg', 8, 'abcdefgh'])
  assert.deepEqual(await Promise.all(rest), [1, 'OK', 'OK', ['app:later']])
}

async function checkDatabase(t: TestContext, hosts: readonly string[], plain: Redis): Promise<void> {
  await assert.rejects(connectRedis({ hosts, password, redis: { db: 100_000 } }), /out of range/)
  const redis = await connectRedis({ hosts, password, redis: { db: 3 } })
  t.after(() => redis.disconnect())
  const lua = "return redis.call('incr', KEYS[1])"
  redis.defineCommand('bump', { numberOfKeys: 1, lua })
  const extended = redis as unknown as { bump(key: string): Promise<number> }
  const sha = (await redis.script('LOAD', lua)) as string
  assert.deepEqual([await extended.bump('c'), await redis.evalsha(sha, 1, 'c')], [1, 2])
  assert.deepEqual(await redis.multi().eval(lua, 1, 'c').exec(), [[null, 3]])
  const refusing = "redis.call('incr', KEYS[1]) return redis.error_reply('TRYAGAIN later')"
  await assert.rejects(redis.eval(refusing, 1, 'c'), /^ReplyError: TRYAGAIN later/)
  await assert.rejects(redis.evalsha('0'.repeat(40), 1, 'c'), /NOSCRIPT/)
  assert.deepEqual([await redis.get('c'), await redis.eval('return 1', 0)], ['4', 1])
  assert.deepEqual(
    [await redis.rpush('list', 'a', 'b'), await redis.lmpop(1, 'list', 'LEFT')],
    [2, ['list', ['a']]],
  )
  assert.deepEqual([await plain.exists('c'), await plain.exists('list')], [0, 0])
  redis.disconnect()
  await assert.rejects(redis.connect(), /not supported/)
}

async function checkFormats(redis: FailoverRedis, plain: Redis): Promise<void> {
  assert.equal(await redis.hset('hash', { a: '1', b: 'é' }), 2)
  assert.deepEqual(await redis.hgetall('hash'), { a: '1', b: 'é' })
  const bytes = Buffer.from([0, 255, 13, 10])
  await redis.set('bytes', bytes, 'EX', 100)
  assert.deepEqual([await redis.getBuffer('bytes'), await plain.getBuffer('app:bytes')], [bytes, bytes])
  await assert.rejects(redis.incr('hash'), /^ReplyError: WRONGTYPE/)
  assert.deepEqual((await redis.pipeline().set('p', 1).incr('p').get('p').exec())?.flat(), [
    null,
    'OK',
    null,
    2,
    null,
    '2',
  ])
  const replies = await redis.multi().hincrby('hash', 'a', 1).incr('hash').hgetall('hash').exec()
  assert.deepEqual(
    [replies?.[0], replies?.[2]],
    [
      [null, 2],
      [null, { a: '2', b: 'é' }],
    ],
  )
  assert.match(String(replies?.[1]?.[0]), /WRONGTYPE/)
  await assert.rejects(redis.multi().incr('p').call('nonsense').exec(), /EXECABORT/)
  assert.deepEqual((await redis.scanStream().toArray()).flat().map(String).toSorted(), [
    'app:bytes',
    'app:hash',
    'app:p',
  ])
  assert.deepEqual([await redis.get('p'), await redis.flushall(), await redis.dbsize()], ['2', 'OK', 0])
}

async function checkOnce(plain: Redis): Promise<void> {
  const session = ['0123456789abcdef'.repeat(2), Date.now()] as const
  const once = (sequence: number | string, lowest: number, ...words: string[]): Promise<unknown> =>
    plain.call('holdfast.once', ...session, sequence, lowest, ...words)
  assert.deepEqual(
    [await once(1, 1, 'incr', 'n'), await once(1, 1, 'incr', 'n'), await once(2, 2, 'incr', 'n')],
    [1, 1, 2],
  )
  await assert.rejects(once(1, 1, 'incr', 'n'), /SESSIONFORGOTTEN/)
  const script = ['eval', "return redis.call('incr', KEYS[1])", '1', 'scripted']
  await plain.select(2)
  assert.deepEqual(
    [await once(9, 2, ...script), await once(9, 2, ...script), await plain.get('scripted')],
    [1, 1, '1'],
  )
  await plain.select(0)
  for (let repeat = 0; repeat < 2; repeat++) {
    await Promise.all([plain.call('multi'), plain.incr('n')])
    await assert.rejects(plain.call('multi'), /nested/)
    assert.deepEqual(await once(3, 3, 'exec'), [3])
  }
  await Promise.all([plain.call('multi'), plain.incr('n')])
  await assert.rejects(once(4, 4, 'incr', 'n'), /can only wrap EXEC/)
  await assert.rejects(once(4, 4, 'exec'), /EXECABORT/)
  for (const sequence of [0, -1, '1.5', '9'.repeat(16), 3])
    await assert.rejects(once(sequence, 4, 'incr', 'n'), /positive integers/)
  for (const words of [['get', 'n'], ['flushall'], ['ping']])
    await assert.rejects(once(4, 4, ...words), /cannot wrap/)
  await assert.rejects(once(4, 4, 'incr'), /wrong number of arguments for 'incr'/)
  await assert.rejects(plain.call('holdfast.once', 'short', 1, 1, 1, 'incr', 'n'), /32 hexadecimal digits/)
  await assert.rejects(plain.call('holdfast.once', 'f'.repeat(32), 1, 1, 1, 'incr', 'n'), /SESSIONEXPIRED/)
  assert.equal(await plain.get('n'), '3')
}

function checkOwnProcess(hosts: readonly string[], milvusHosts: readonly string[]): void {
  const program = `
      process.dlopen = (_module, file) => { throw new Error('native module ' + file) }
      const { connectRedis, connectMilvus } = await import('holdfast/client')
      const redis = await connectRedis(${JSON.stringify({ hosts, password })})
      const milvus = await connectMilvus(${JSON.stringify({ hosts: milvusHosts, password })})
      const pending = redis.incr('last')
      await Promise.all([redis.quit(), milvus.closeConnection()])
      const native = process.report.getReport().sharedObjects.filter((file) => file.endsWith('.node'))
      console.log(await pending, native.length)`
  assert.equal(runProgram(program, PROJECT_ROOT), '1 0\n')
}

function runProgram(program: string, cwd: string): string {
  const words = ['--conditions=holdfast-source', '--input-type=module', '--eval', program]
  return execFileSync(process.execPath, words, { cwd, encoding: 'utf8', timeout: 60_000 })
}

async function checkArgumentShapes(milvus: FailoverMilvus, sdk: MilvusClient): Promise<void> {
  const collection_name = 'indexed'
  const vectors = ['first', 'second']
  const fields = [
    { name: 'id', data_type: DataType.Int64, is_primary_key: true },
    ...vectors.map((name) => ({ name, data_type: DataType.FloatVector, dim: 2 })),
  ]
  await succeeded(milvus.createCollection({ collection_name, fields }))
  const indexOf = (field_name: string) => ({
    collection_name,
    field_name,
    index_type: 'HNSW',
    metric_type: 'L2',
  })
  await succeeded(milvus.createIndex(vectors.map(indexOf)))
  assert.deepEqual((await sdk.listIndexes({ collection_name })).indexes.toSorted(), vectors)
  for (const requests of [[], [indexOf('first'), { ...indexOf('missing'), timeout: 60_000 }]])
    assert.deepEqual(await milvus.createIndex(requests), await sdk.createIndex(requests))
  await assert.rejects(milvus.createIndex([{ ...indexOf('first'), timeout: -1 }]), RangeError)
  const withoutArguments = [
    'backupRBAC',
    'checkCompatibility',
    'checkHealth',
    'getVersion',
    'listCollections',
    'listDatabases',
    'listPrivilegeGroups',
    'listRestoreSnapshotJobs',
    'listRoles',
    'listUsers',
    'use',
  ] as const
  for (const name of withoutArguments) assert.deepEqual(await milvus[name](), await sdk[name](), name)
  assert.equal(await milvus.getPkFieldName({ collection_name }), 'id')
}

test('the failover client replaces a silent connection, keeps a busy one, and reads health reports', async (t) => {
  const node = await startMilvusNode(t, [])
  const relay = await TcpRelay.start({ target: (await readEndpointsJson(node.directory)).redis })
  t.after(() => relay.close())
  const address = `${relay.address.host}:${relay.address.port}`
  const sends = t.mock.method(RedisHost.prototype, 'send').mock
  const redis = await connectRedis({ hosts: [address], redis: { socketTimeout: 60_000 } })
  t.after(() => redis.disconnect())
  const plain = new Redis(address)
  await plain.call('CLIENT', 'PAUSE', 2_000, 'WRITE').finally(() => plain.disconnect())
  assert.equal(await redis.flushall(), 'OK')
  relay.silenceReplies()
  assert.equal(await redis.incr('n'), 1)

  const pings = t.mock.method(MilvusHost.prototype, 'ping').mock
  const milvus = await connectMilvus({ hosts: [node.address] })
  t.after(() => milvus.closeConnection())
  for (const host of [sends.calls[0]?.this as RedisHost, pings.calls[0]?.this as MilvusHost])
    assert.deepEqual((await host.probe(30_000))?.unserved, [])
})
