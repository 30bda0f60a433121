/**
 * Tests every limit in docs/reference/limits.md against real nodes: the client's error, the metrics, and that all resources
 * are released.
 */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type ClientHttp2Session, type ClientHttp2Stream } from 'node:http2'
import { connect, type Socket } from 'node:net'
import { describe, test } from 'node:test'
import { gzipSync } from 'node:zlib'
import { Client, credentials, Metadata, status } from '@grpc/grpc-js'
import {
  GRPC_LOGIN,
  HTTP_LOGIN,
  httpHead,
  type LimitedNode,
  messagePrefix,
  openCall,
  PASSWORD,
  REST_LOGIN,
  REST_PATH,
  startLimitedNode,
} from '../limited-node.ts'
import { succeeded } from '../milvus-client.ts'

const MIB = 1024 * 1024
const AUTH = `AUTH ${PASSWORD}\r\n`
const PREFACE = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'
const LONG_TIMEOUT = '--authentication-timeout=1h'
const MEMORY = 'holdfast_client_memory_bytes'

const named = (limit: string): RegExp => new RegExp(`limit ${limit} reached: `)

/** Sends the bytes, and resolves to everything that arrives until the node closes the connection. */
function readUntilClosed(socket: Socket, sent: string | Buffer = ''): Promise<string> {
  let received = ''
  socket.on('data', (chunk: Buffer) => (received += chunk.toString('latin1'))).write(sent)
  return new Promise((resolve) => socket.once('close', () => resolve(received)))
}

async function ask(socket: Socket, sent: string): Promise<string> {
  socket.write(sent)
  return String((await once(socket, 'data'))[0])
}

async function openSession(node: LimitedNode, port?: 'eraft'): Promise<ClientHttp2Session> {
  const session = node.session(port)
  await once(session, 'remoteSettings')
  return session
}

function goawayOf(session: ClientHttp2Session): Promise<string> {
  return new Promise((resolve) => session.once('goaway', (_code, _id, data) => resolve(String(data))))
}

/** The gRPC status as `code message`, or the code of a reset. */
function outcomeOf(call: ClientHttp2Stream): Promise<string> {
  return new Promise((resolve) => {
    const read = ({ 'grpc-status': code, 'grpc-message': message }: NodeJS.Dict<unknown>): void => {
      if (code !== undefined) resolve(`${Number(code)} ${decodeURI(String(message))}`)
    }
    call.on('response', read).on('trailers', read).resume()
    call.on('close', () => resolve(`reset ${call.rstCode}`))
  })
}

function getVersion(session: ClientHttp2Session, headers: object = {}): Promise<string> {
  return outcomeOf(openCall(session, { ...GRPC_LOGIN, ...headers }).end(messagePrefix(0)))
}

function declare(session: ClientHttp2Session, bytes: number): Promise<string> {
  const call = openCall(session, GRPC_LOGIN)
  call.write(messagePrefix(bytes))
  return outcomeOf(call)
}

/** Resolves to the error of the call, if any. */
function callVersion(channel: Client): Promise<Error | null> {
  const metadata = new Metadata()
  metadata.set('authorization', GRPC_LOGIN.authorization)
  const [path, same] = ['/milvus.proto.milvus.MilvusService/GetVersion', (bytes: Buffer): Buffer => bytes]
  return new Promise((resolve) => channel.makeUnaryRequest(path, same, same, Buffer.of(), metadata, resolve))
}

function restHead(bytes: number): string {
  return httpHead('POST', REST_PATH, { ...REST_LOGIN, 'content-length': String(bytes), connection: 'close' })
}

/**
 * Opens one connection per port in advance. A node loads each server on its first connection, which on a busy host can
 * outlast a short authentication timeout.
 */
async function loadServers(node: LimitedNode): Promise<void> {
  for (const [port, sent] of [
    ['milvus', httpHead('GET', '/')],
    ['milvus', PREFACE],
    ['eraft', PREFACE],
  ] as const) {
    for (let received = ''; received === '';) {
      const socket = node.socket(port)
      received = await readUntilClosed(
        socket.once('data', () => socket.destroy()),
        sent,
      )
    }
  }
}

async function checkRequestSize(node: LimitedNode): Promise<void> {
  for (const request of ['*1\r\n$65537\r\n', '*11\r\n', `${AUTH}*1\r\n$${256 * MIB + 1}\r\n`])
    assert.match(await readUntilClosed(node.socket('redis'), request), /-ERR Protocol error: .*length/)
  const session = await openSession(node)
  assert.match(await declare(session, 64 * MIB + 1), /^8 limit request-size reached: .*larger than max/)
  assert.equal(await getVersion(session), '0 OK')
  session.destroy()
  const tooLarge = /^HTTP\/1.1 413 .*limit request-size reached/s
  assert.match(await readUntilClosed(node.socket('milvus'), restHead(64 * MIB + 1)), tooLarge)
  const head = httpHead('POST', '/status', { 'content-length': String(MIB + 1) })
  assert.match(await readUntilClosed(node.socket('http'), head), tooLarge)
  for (const [port, count] of [
    ['redis', 3],
    ['milvus', 2],
    ['http', 1],
  ] as const)
    assert.equal(await node.refusals(port, 'request-size'), count, port)
}

async function checkDecompressedSize(node: LimitedNode): Promise<void> {
  const session = await openSession(node)
  const send = (compressed: Buffer): Promise<string> => {
    const call = openCall(session, { ...GRPC_LOGIN, 'grpc-encoding': 'gzip' })
    return outcomeOf(call.end(Buffer.concat([messagePrefix(compressed.length, true), compressed])))
  }
  const members = Array<Buffer>(65).fill(gzipSync(Buffer.alloc(MIB)))
  assert.match(await send(Buffer.concat(members)), /^8 limit decompressed-size reached/)
  assert.match(await send(Buffer.from('not gzip')), /^13 decompression failed/)
  assert.equal(await send(gzipSync('')), '0 OK')
  session.destroy()
  const headers = { ...REST_LOGIN, 'content-encoding': 'gzip' }
  assert.equal((await node.fetch('milvus', REST_PATH, headers, '{}')).status, 415)
}

async function checkHeaderSize(node: LimitedNode): Promise<void> {
  const [fitting, excessive] = [{ padding: 'x'.repeat(15_000) }, { padding: 'x'.repeat(17_000) }]
  for (const port of ['milvus', 'http'] as const) {
    assert.equal((await node.fetch(port, '/absent', fitting)).status, 404)
    const response = await readUntilClosed(node.socket(port), httpHead('GET', '/absent', excessive))
    assert.match(response, /^HTTP\/1.1 431 .*limit header-size reached/s)
  }
  const session = await openSession(node)
  assert.equal(await getVersion(session, fitting), '0 OK')
  assert.match(await getVersion(session, excessive), /^reset [1-9]/)
  session.destroy()
}

async function checkStreams(node: LimitedNode): Promise<void> {
  const session = await openSession(node)
  assert.equal(session.remoteSettings.maxConcurrentStreams, 8)
  await Promise.all([getVersion(session), once(session, 'remoteSettings')])
  assert.equal(session.remoteSettings.maxConcurrentStreams, 10)
  const calls = Array.from({ length: 25 }, () => openCall(session, GRPC_LOGIN))
  const key = 'holdfast_listener_refusals_total{port="milvus",limit="max-concurrent-streams"}'
  await node.untilMetric(key, (count) => count > 0)
  const outcomes = await Promise.all(calls.map((call) => outcomeOf(call.end(messagePrefix(0)))))
  assert.deepEqual(new Set(outcomes), new Set(['0 OK']))
  assert.equal(await node.refusals('milvus', 'max-concurrent-streams'), 1)
  session.destroy()
}

async function checkUnauthenticatedBytes(node: LimitedNode): Promise<void> {
  // Each request is answered before the next, so that no unread bytes turn the close into a reset.
  const [redis, request] = [node.socket('redis'), `GET ${'k'.repeat(8 * 1024 - 6)}\r\n`]
  for (let count = 0; count < 256; count++) assert.match(await ask(redis, request), /^-NOAUTH/)
  assert.match(await readUntilClosed(redis, 'G'), named('unauthenticated-bytes'))
  const rest = node.socket('milvus')
  await ask(rest, httpHead('POST', REST_PATH, { 'content-length': '0' }))
  const padded = httpHead('POST', REST_PATH, { 'content-length': '0', padding: 'x'.repeat(15_000) })
  rest.on('data', () => rest.write(padded))
  await readUntilClosed(rest, padded)
  assert.equal(await node.refusals('milvus', 'unauthenticated-bytes'), 1)
  // Requests that are pipelined after AUTH count as authenticated.
  const set = `${AUTH}*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$${4 * MIB}\r\n${'v'.repeat(4 * MIB)}\r\nQUIT\r\n`
  assert.equal(await readUntilClosed(node.socket('redis'), set), '+OK\r\n'.repeat(3))
  assert.equal((await node.fetch('milvus', REST_PATH, REST_LOGIN, '{}'.padEnd(4 * MIB))).status, 200)
}

async function checkPipeline(node: LimitedNode): Promise<void> {
  const requests = (count: number): string =>
    httpHead('GET', '/absent').repeat(count - 1) + httpHead('GET', '/absent', { connection: 'close' })
  for (const port of ['milvus', 'http'] as const) {
    assert.equal((await readUntilClosed(node.socket(port), requests(16))).match(/HTTP\/1.1 404/g)?.length, 16)
    await readUntilClosed(node.socket(port), requests(17))
    assert.equal(await node.refusals(port, 'unauthenticated-pipeline'), 1)
  }
}

/** Sends a call, together with a frame that closes the call or its connection, in the first packet. */
async function checkEarlyClose(node: LimitedNode): Promise<void> {
  const byte = String.fromCharCode
  const frame = (type: number, flags: number, stream: number, body: string): string =>
    byte(0, body.length >> 8, body.length & 0xff, type, flags, 0, 0, 0, stream) + body
  const field = (name: string, value: string): string =>
    byte(0, name.length) + name + byte(value.length) + value
  const path = field(':path', '/milvus.proto.milvus.MilvusService/GetVersion')
  const target = field(':method', 'POST') + field(':scheme', 'http') + field(':authority', 'a') + path
  const [ping, goaway] = [frame(6, 0, 0, 'x'.repeat(8)), frame(7, 0, 0, byte(0, 0, 0, 0, 0, 0, 0, 1))]
  for (const contentType of ['application/grpc', 'text/plain']) {
    for (const closing of [frame(3, 0, 1, byte(0, 0, 0, 8)), frame(3, 0, 1, byte(0, 0, 0, 2)), goaway]) {
      const call = frame(1, 4, 1, target + field('content-type', contentType))
      const packet = `${PREFACE}${frame(4, 0, 0, '')}${call}${closing}${ping}`
      const socket = node.socket('milvus')
      await readUntilClosed(
        socket.once('data', () => socket.destroy()),
        Buffer.from(packet, 'latin1'),
      )
      assert.equal((await node.fetch('http', '/livez')).status, 200)
    }
  }
}

async function checkMaxConnections(node: LimitedNode): Promise<void> {
  const [unauthenticated, first] = [node.socket('redis'), node.socket('redis')]
  await ask(unauthenticated, 'PING\r\n')
  assert.equal(await ask(first, AUTH), '+OK\r\n')
  const [evicted, second] = [readUntilClosed(unauthenticated), node.socket('redis')]
  assert.equal(await ask(second, AUTH), '+OK\r\n')
  assert.match(await evicted, named('max-connections'))
  assert.match(await readUntilClosed(node.socket('redis')), /^-ERR max number of clients reached/)
  assert.equal(await node.refusals('redis', 'max-connections'), 2)

  const sessions = [await openSession(node), await openSession(node), await openSession(node)] as const
  assert.deepEqual([await getVersion(sessions[0]), await getVersion(sessions[1])], ['0 OK', '0 OK'])
  assert.match(await getVersion(sessions[2]), /^14 limit max-connections reached/)
  assert.match(
    await readUntilClosed(node.socket('milvus'), restHead(0)),
    /^HTTP\/1.1 503 .*limit max-connections/s,
  )
  sessions[0].destroy()
  await node.untilConnections('milvus', 'authenticated', 1)
  assert.equal(await getVersion(sessions[2]), '0 OK')
  for (const connection of [first, second, ...sessions]) connection.destroy()
}

/** `count` new connections evict the two oldest unauthenticated ones. */
async function checkEviction(node: LimitedNode, limit: string, count: number): Promise<void> {
  const user = await openSession(node)
  assert.equal(await getVersion(user), '0 OK')
  const [session, rest] = [await openSession(node), node.socket('milvus')]
  assert.match(await ask(rest, httpHead('GET', '/absent')), /^HTTP\/1.1 404/)
  const [goaway, response] = [goawayOf(session), readUntilClosed(rest)]
  const newer: ClientHttp2Session[] = []
  while (newer.length < count) newer.push(await openSession(node))
  assert.match(await goaway, named(limit))
  assert.match(await response, new RegExp(`HTTP/1.1 503 .*limit ${limit} reached`, 's'))
  for (const served of [user, newer.at(-1) ?? assert.fail()]) assert.equal(await getVersion(served), '0 OK')
  for (const connection of [user, ...newer]) connection.destroy()
}

async function checkRequestMemory(node: LimitedNode): Promise<void> {
  const session = await openSession(node)
  assert.match(await declare(session, 9 * MIB), /^14 limit max-client-memory reached/)
  const refused = /^HTTP\/1.1 503 .*limit max-client-memory reached/s
  assert.match(await readUntilClosed(node.socket('milvus'), restHead(9 * MIB)), refused)
  // The connection with the largest buffer is closed to admit a smaller request on another port.
  const queued = `*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$${6 * MIB}\r\n${'v'.repeat(6 * MIB)}\r\n`
  const transaction = readUntilClosed(node.socket('redis'), `${AUTH}MULTI\r\n${queued}`)
  await node.untilMetric(MEMORY, (bytes) => bytes > 6 * MIB)
  assert.equal((await node.fetch('milvus', REST_PATH, REST_LOGIN, '{}'.padEnd(3 * MIB))).status, 200)
  assert.match(await transaction, /^\+OK\r\n\+OK\r\n(\+QUEUED\r\n)?-ERR limit max-client-memory reached/)
  assert.equal(
    await readUntilClosed(node.socket('redis'), `${AUTH}EXISTS k\r\nQUIT\r\n`),
    '+OK\r\n:0\r\n+OK\r\n',
  )
  // The memory of a client that disconnects in the middle of a request is released.
  const rest = node.socket('milvus')
  rest.write(restHead(3 * MIB))
  void declare(session, 3 * MIB)
  await node.untilMetric(MEMORY, (bytes) => bytes > 6 * MIB)
  rest.destroy()
  session.destroy()
}

async function checkReplyMemory(node: LimitedNode): Promise<void> {
  const [redis, blocked, subscriber] = [node.redis(), node.redis(), node.redis()]
  await subscriber.subscribe('news')
  const [popped, message] = [blocked.blpop('list', 0), once(subscriber, 'message')]
  await redis.set('large', 'v'.repeat(MIB))
  const before = await node.refusals('redis', 'max-client-memory')
  const cut = await readUntilClosed(node.socket('redis'), `${AUTH}MGET${' large'.repeat(64)}\r\n`)
  assert.ok(cut.length < 64 * MIB)
  assert.equal(await node.refusals('redis', 'max-client-memory'), before + 1)
  // A pipeline that exceeds the memory budget gets backpressure instead of an error.
  const writes = Array.from({ length: 24 }, () => redis.set('large', 'v'.repeat(MIB)))
  assert.deepEqual(new Set(await Promise.all(writes)), new Set(['OK']))
  await Promise.all([redis.rpush('list', 'item'), redis.publish('news', 'text')])
  assert.deepEqual(
    [await popped, await message],
    [
      ['list', 'item'],
      ['news', 'text'],
    ],
  )
  for (const client of [redis, blocked, subscriber]) client.disconnect()
}

async function checkMilvusReplyMemory(node: LimitedNode): Promise<void> {
  const [milvus, collection_name] = [node.milvus(), 'wide']
  await succeeded(milvus.createCollection({ collection_name, dimension: 2 }))
  for (let id = 0; id < 200; id += 50) {
    const data = Array.from({ length: 50 }, (_, at) => ({
      id: id + at,
      vector: [1, 1],
      text: 'x'.repeat(50_000),
    }))
    await succeeded(milvus.insert({ collection_name, data }))
  }
  const query = { collection_name, filter: 'id >= 0', output_fields: ['text'], consistency_level: 0 }
  await assert.rejects(milvus.query(query), { code: status.RESOURCE_EXHAUSTED })
  assert.equal((await milvus.query({ ...query, limit: 20 })).data.length, 20)
  await milvus.closeConnection()
  const body = JSON.stringify({
    collectionName: 'wide',
    filter: 'id >= 0',
    outputFields: ['text'],
    limit: 200,
  })
  await assert.rejects(node.fetch('milvus', '/v2/vectordb/entities/query', REST_LOGIN, body), {
    code: 'ECONNRESET',
  })
}

describe('limits of the listeners', { concurrency: 2, timeout: 180_000 }, () => {
  test('handshakes time out, and idle clients stay connected if no password is set', async (t) => {
    const flags = ['--authentication-timeout=500ms', '--eraft-port=0']
    const node = await startLimitedNode(t, flags, { hasTls: true, hasPassword: false })
    const [redis, session] = [node.socket('redis'), await openSession(node)]
    const ports = ['redis', 'milvus', 'eraft', 'http', 'peer'] as const
    const withoutTls = ports.map((port) => readUntilClosed(connect(node.port(port), '127.0.0.1')))
    const silent = [readUntilClosed(node.socket('milvus')), readUntilClosed(node.socket('eraft', 'h2'))]
    const partial = (['milvus', 'http'] as const).map((port) =>
      readUntilClosed(node.socket(port), 'GET / HTTP/1.1\r\n'),
    )
    for (const response of await Promise.all(partial))
      assert.match(response, /^HTTP\/1.1 408 .*limit handshake-timeout reached/s)
    await Promise.all([...withoutTls, ...silent])
    const counts = await Promise.all(ports.map((port) => node.refusals(port, 'handshake-timeout')))
    assert.deepEqual(counts, [1, 3, 2, 2, 1])
    assert.equal(await ask(redis, 'PING\r\n'), '+PONG\r\n')
    assert.equal(await getVersion(session), '0 OK')
    redis.destroy()
    session.destroy()
    await node.untilReleased()
  })

  test('limits on one connection', async (t) => {
    const node = await startLimitedNode(t, [LONG_TIMEOUT, '--max-concurrent-streams=10'])
    await t.test('request-size', () => checkRequestSize(node))
    await t.test('decompressed-size', () => checkDecompressedSize(node))
    await t.test('header-size', () => checkHeaderSize(node))
    await t.test('max-concurrent-streams', () => checkStreams(node))
    await t.test('unauthenticated-bytes', () => checkUnauthenticatedBytes(node))
    await t.test('unauthenticated-pipeline', () => checkPipeline(node))
    await t.test('a call that is closed in the first packet', () => checkEarlyClose(node))
    await node.untilReleased()
  })

  test('connection counts, over TLS', async (t) => {
    const flags = [LONG_TIMEOUT, '--max-connections=2', '--max-unauthenticated-connections=6']
    const node = await startLimitedNode(t, flags, { hasTls: true })
    await checkMaxConnections(node)
    await node.untilReleased()
    await checkEviction(node, 'max-unauthenticated-connections', 6)
    await node.untilReleased()
  })

  test('the memory budget', async (t) => {
    const node = await startLimitedNode(t, [LONG_TIMEOUT, '--max-client-memory=8MiB'])
    await t.test('unauthenticated-memory', () => checkEviction(node, 'unauthenticated-memory', 20))
    await node.untilReleased()
    await t.test('requests', () => checkRequestMemory(node))
    await node.untilReleased()
    await t.test('Redis replies', () => checkReplyMemory(node))
    await node.untilReleased()
    // This subtest runs last, because the SDK opens an idle connection when it is closed.
    await t.test('gRPC and REST replies', () => checkMilvusReplyMemory(node))
    await node.untilMetric(MEMORY, (bytes) => bytes < MIB)
  })

  test('authentication-timeout does not affect logged-in clients or probes; an idle gRPC channel reconnects', async (t) => {
    const node = await startLimitedNode(t, [
      '--authentication-timeout=4s',
      '--eraft-port=0',
      '--force-insecure-bind',
    ])
    await loadServers(node)
    const [user, probe, dashboard] = [node.socket('redis'), node.socket('http'), node.socket('http')]
    assert.equal(await ask(user, AUTH), '+OK\r\n')
    assert.match(await ask(probe, httpHead('HEAD', '/livez')), /^HTTP\/1.1 200/)
    assert.match(await ask(dashboard, httpHead('HEAD', '/dashboard/', HTTP_LOGIN)), /^HTTP\/1.1 200/)
    await node.untilConnections('http', 'authenticated', 1)
    const before = await node.refusals('milvus', 'authentication-timeout')
    const channel = new Client(`127.0.0.1:${node.port('milvus')}`, credentials.createInsecure())
    t.after(() => channel.close())
    assert.ifError(await new Promise((resolve) => channel.waitForReady(Number.POSITIVE_INFINITY, resolve)))
    const rest = node.socket('milvus')
    const refusals = await Promise.all([
      readUntilClosed(node.socket('redis')),
      readUntilClosed(node.socket('http')),
      readUntilClosed(rest, httpHead('POST', REST_PATH, { 'content-length': '0' })),
      openSession(node).then(goawayOf),
      openSession(node, 'eraft').then(goawayOf),
    ])
    for (const refusal of refusals) assert.match(refusal, named('authentication-timeout'))
    assert.equal(await node.refusals('milvus', 'authentication-timeout'), before + 3)
    assert.ifError(await callVersion(channel))
    assert.equal(await ask(user, 'PING\r\n'), '+PONG\r\n')
    assert.match(await ask(probe, httpHead('HEAD', '/livez')), /^HTTP\/1.1 200/)
    assert.equal(node.process.err().match(/"port":"milvus".*limit authentication-timeout/g)?.length, 1)
    for (const socket of [user, probe, dashboard]) socket.destroy()
  })
})
