/** Client libraries against nodes with client TLS: docs/operations/security.md. */
import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { connect } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { type ConnectionOptions, connect as connectTls, createSecureContext } from 'node:tls'
import { fileURLToPath } from 'node:url'
import { type ClientConfig, MilvusClient } from '@zilliz/milvus2-sdk-node'
import { Redis } from 'ioredis'
import { connectGrpc } from '../../../src/cli-support/grpc-client.ts'
import { connectMilvus, connectRedis, type TlsOptions } from '../../../src/client/index.ts'
import { open } from '../../../src/index.ts'
import {
  CA,
  CA_FILE,
  certificatePath,
  createSecret,
  pairOf,
  updateSecret,
  WRONG_CA,
  WRONG_CA_FILE,
} from '../../support/certificates/client-tls.ts'
import { temporaryDirectory } from '../holdfast-process.ts'
import { succeeded } from '../milvus-client.ts'
import { https, PASSWORD as password, startExpiredNode, startTlsNode, type TlsNode } from '../tls-node.ts'

const host = '127.0.0.1'
const LIST = '/v2/vectordb/collections/list'
const collection_name = 'docs'

/** Never reconnects, so a dropped connection fails the test. */
async function openRedis(t: TestContext, port: number, tls: ConnectionOptions): Promise<Redis> {
  const redis = new Redis({ host, port, password, tls, retryStrategy: null, connectTimeout: 60_000 })
  t.after(() => redis.disconnect())
  await once(redis, 'ready')
  return redis
}

async function openMilvus(t: TestContext, port: number, tls: ClientConfig['tls']): Promise<MilvusClient> {
  const milvus = new MilvusClient({
    address: `${host}:${port}`,
    token: `root:${password}`,
    tls: { serverName: 'localhost', ...tls },
    maxRetries: 0,
    timeout: 60_000,
    logLevel: 'error',
  })
  t.after(() => milvus.closeConnection())
  await milvus.connectPromise
  return milvus
}

/**
 * Returns the connection error. The failover client retries until its deadline, so this doubles the deadline until a
 * handshake has failed within it.
 */
async function failureOf(connecting: (deadlineMs: number) => Promise<unknown>): Promise<string> {
  for (let deadlineMs = 250; ; deadlineMs *= 2) {
    const message = await connecting(deadlineMs).then(
      () => 'connected',
      (error: Error) => error.message,
    )
    if (/^connected$|certificate/.test(message) || deadlineMs > 30_000) return message
  }
}

async function serialAt(port: number): Promise<string | undefined> {
  const socket = connectTls({ host, port, ca: CA })
  await once(socket, 'secureConnect')
  const serial = socket.getPeerX509Certificate()?.serialNumber
  socket.end().resume()
  return serial
}

async function rotateUnderLoad(
  t: TestContext,
  node: TlsNode,
  redis: Redis,
  milvus: MilvusClient,
): Promise<void> {
  let isRunning = true
  const repeat = async (step: (count: number) => Promise<unknown>): Promise<number> => {
    let count = 0
    for (; isRunning; await sleep(2)) await step(++count)
    return count
  }
  const load = Promise.all([
    repeat(async (count) => assert.equal(await redis.incr('kept'), count)),
    repeat(async (count) => {
      const fresh = await openRedis(t, node.redis, { ca: CA })
      assert.equal(await fresh.incr('fresh'), count)
      fresh.disconnect()
    }),
    repeat((id) => succeeded(milvus.upsert({ collection_name, data: [{ id, vector: [id, 1] }] }))),
    repeat(async () => assert.match((await https(node.milvus, LIST, {}, {})).body, /"docs"/)),
    repeat(async () => assert.equal((await https(node.http, '/status')).status, 200)),
  ])
  const assertServes = async (name: 'server' | 'renewed'): Promise<void> => {
    for (const port of [node.redis, node.milvus, node.http, node.eraft])
      assert.equal(await serialAt(port), new X509Certificate(pairOf(name).cert).serialNumber)
  }
  const rotate = async (): Promise<void> => {
    const secret = join(node.directory, 'tls')
    await updateSecret(secret, { ...pairOf('renewed'), key: pairOf('server').key })
    await node.process.waitForOutput(/does not match.*keeping the previous ones/, 'err')
    await assertServes('server')
    await updateSecret(secret, pairOf('renewed'))
    await node.process.waitForOutput(/reloaded the client TLS files/, 'err')
    await assertServes('renewed')
  }
  const [counts] = await Promise.all([load, rotate().finally(() => (isRunning = false))])
  assert.equal(await redis.incr('kept'), counts[0] + 1)
  await succeeded(milvus.listCollections())
  t.diagnostic(`requests during rotation: ${counts.join(', ')}`)
}

test('every client port speaks TLS', async (t) => {
  const node = await startTlsNode(t, ['--eraft-port', '0', '--force-insecure-bind'])
  assert.match(node.process.out(), /rediss:\/\/.*milvus https:\/\/.*, https:\/\//)

  await t.test('plaintext clients get an error, except for health probes', async () => {
    assert.equal(await text(connect(node.redis, host).end('PING\r\n')), '-ERR this port requires TLS\r\n')
    for (const [port, path, status] of [
      [node.milvus, LIST, 400],
      [node.http, '/metrics', 403],
      [node.http, '/dashboard/', 403],
    ] as const) {
      const response = await fetch(`http://${host}:${port}${path}`)
      assert.equal(response.status, status)
      assert.match(await response.text(), /this port requires TLS/)
    }
    for (const path of ['/livez', '/healthz'])
      assert.equal(await (await fetch(`http://${host}:${node.http}${path}`)).text(), 'ok\n')
  })

  const redis = await openRedis(t, node.redis, { ca: CA })
  const milvus = await openMilvus(t, node.milvus, { rootCertPath: CA_FILE })
  await t.test('ioredis, the Milvus SDK, REST and eRaft are served', async () => {
    const value = 'v'.repeat(3_000_000)
    await redis.set('large', value)
    assert.equal(await redis.get('large'), value)
    // A client that has finished sending still gets its replies.
    const halfClosed = connectTls({ host, port: node.redis, ca: CA }).end(`AUTH ${password}\r\nINCR half\r\n`)
    assert.equal(await text(halfClosed), '+OK\r\n:1\r\n')
    await succeeded(milvus.createCollection({ collection_name, dimension: 2, consistency_level: 'Strong' }))
    await succeeded(milvus.insert({ collection_name, data: [{ id: 0, vector: [1, 2] }] }))
    assert.equal((await milvus.search({ collection_name, data: [1, 2] })).results[0]?.id, '0')
    // Offer both protocols through ALPN, as curl and browsers do.
    assert.match((await https(node.milvus, LIST, { ALPNProtocols: ['h2', 'http/1.1'] }, {})).body, /"docs"/)
    const eraft = connectGrpc({
      address: { host, port: node.eraft },
      file: fileURLToPath(new URL('../../../protocols/shardctrler.proto', import.meta.url)),
      name: 'shardctrlerpb.ShardCtrlerService',
      metadata: {},
      tls: { secureContext: createSecureContext({ ca: CA }) },
    })
    t.after(() => eraft.close())
    assert.match(JSON.stringify(await eraft.call('Command', { op: 'QUERY', num: -1 })), /"shards":\["?1/)
  })

  await t.test('a wrong CA is reported', async () => {
    const message = /unable to verify the first certificate/
    await assert.rejects(openRedis(t, node.redis, { ca: WRONG_CA }), message)
    await assert.rejects(openMilvus(t, node.milvus, { rootCertPath: WRONG_CA_FILE }), message)
    await assert.rejects(https(node.milvus, LIST, { ca: WRONG_CA }, {}), message)
  })

  await t.test('certificate rotation under load drops no request', () =>
    rotateUnderLoad(t, node, redis, milvus),
  )

  await t.test('the node stops cleanly with open connections and a pending handshake', async () => {
    for (const port of [node.redis, node.milvus, node.http, node.eraft]) {
      const socket = connect(port, host).on('error', () => {})
      await new Promise((resolve) => socket.write(Buffer.from([0x16, 3, 1]), resolve))
      socket.resume()
    }
    node.process.kill('SIGTERM')
    assert.deepEqual(await node.process.exited, { code: 0, signal: null })
  })
})

test('clients report an expired server certificate', async (t) => {
  const node = await startExpiredNode(t)
  const message = /certificate has expired/
  await assert.rejects(openRedis(t, node.redis, { ca: CA }), message)
  await assert.rejects(openMilvus(t, node.milvus, { rootCertPath: CA_FILE }), message)
  await assert.rejects(https(node.milvus, LIST, {}, {}), message)
})

test('with a client CA, only clients with a certificate are served', async (t) => {
  const node = await startTlsNode(t, ['--client-ca-file', CA_FILE])
  const client = pairOf('client')
  await assert.rejects(openRedis(t, node.redis, { ca: CA }), /certificate required/)
  await assert.rejects(https(node.milvus, LIST, {}, {}), /certificate required/)
  await assert.rejects(https(node.milvus, LIST, pairOf('expired'), {}))
  await node.process.waitForOutput(/CERT_HAS_EXPIRED.*failed the TLS handshake/, 'err')
  await assert.rejects(openMilvus(t, node.milvus, { rootCertPath: CA_FILE }), /UNAVAILABLE/)
  assert.equal((await https(node.http, '/metrics')).status, 403)
  assert.equal((await https(node.http, '/metrics', pairOf('../stranger/tls'))).status, 403)
  assert.equal((await https(node.http, '/livez')).status, 200)

  assert.equal((await https(node.http, '/metrics', client)).status, 200)
  assert.equal(await (await openRedis(t, node.redis, { ca: CA, ...client })).ping(), 'PONG')
  const files = {
    certChainPath: certificatePath('client.crt'),
    privateKeyPath: certificatePath('client.key'),
  }
  await succeeded((await openMilvus(t, node.milvus, { rootCertPath: CA_FILE, ...files })).listCollections())

  await t.test('holdfast/client', async () => {
    const redis = (tls: TlsOptions, deadlineMs = 60_000): ReturnType<typeof connectRedis> =>
      connectRedis({ hosts: [`${host}:${node.redis}`], password, tls, deadlineMs })
    const milvus = (tls: TlsOptions, deadlineMs = 60_000): ReturnType<typeof connectMilvus> =>
      connectMilvus({ hosts: [`${host}:${node.milvus}`], password, tls, deadlineMs })
    for (const tls of [
      { ca: CA, ...client },
      { ca: Buffer.from(CA), ...client, serverName: 'localhost' },
    ]) {
      const [keys, vectors] = [await redis(tls), await milvus(tls)]
      assert.equal(await keys.set('k', 'v'), 'OK')
      await succeeded(vectors.listCollections())
      await Promise.all([keys.quit(), vectors.closeConnection()])
    }
    for (const open of [redis, milvus]) {
      const wrongCa = { ca: WRONG_CA, ...client }
      assert.match(await failureOf((deadlineMs) => open(wrongCa, deadlineMs)), /self-signed certificate in/)
      const wrongName = { ca: CA, ...client, serverName: 'other.example' }
      assert.match(await failureOf((deadlineMs) => open(wrongName, deadlineMs)), /altnames/)
      await assert.rejects(open({ ca: CA_FILE }), /tls\.ca must be the contents of a PEM file/)
      await assert.rejects(open({ cert: client.cert }), /must be set together/)
    }
  })
})

test('the listeners of an embedded database speak TLS', async (t) => {
  const directory = await temporaryDirectory(t)
  const settings = { 'client-tls-dir': await createSecret(join(directory, 'tls'), pairOf('server')) }
  const db = await open({
    dataDir: join(directory, 'data'),
    listen: { redis: 0, http: 0 },
    password,
    settings,
  })
  try {
    await db.keys.set('k', 'v')
    assert.equal(await (await openRedis(t, db.endpoints.redis?.port ?? 0, { ca: CA })).get('k'), 'v')
    assert.equal((await https(db.endpoints.http?.port ?? 0, '/status')).status, 200)
  } finally {
    await db.close()
  }
})
