/** The HTTP listener in front of a stub service: authentication, body limit, cancellation and shutdown. */
import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { createMemoryAccess } from '../../../sim/access/memory-access.ts'
import { createSimLog } from '../../../sim/world/logger.ts'
import { createScheduler } from '../../../sim/world/scheduler.ts'
import { listenMilvus } from '../../../src/runtime/listen-milvus.ts'
import { createMilvusService, type MilvusService } from '../../../src/server/gateway/milvus/milvus-service.ts'
import { createCallDispatcher } from '../../../src/server/tables/service/call-dispatcher.ts'

const host = '127.0.0.1'
const logger = createSimLog(createScheduler()).logger('node')
const AUTHORIZED = { authorization: 'Bearer root:secret' }
const WRITE = JSON.stringify({ collectionName: 'c', filter: 'id > 0' })

async function summaryOf(response: Promise<Response>): Promise<string> {
  const { code, message } = (await (await response).json()) as { code: number; message: string }
  return `${(await response).status} ${code} ${message}`
}

async function earlyRefusals(post: (route: string, init?: RequestInit) => Promise<string>): Promise<void> {
  assert.match(await post('collections/list'), /^503 2 .*the node is starting/)
  assert.match(
    await post('collections/list', { headers: { authorization: `Basic ${btoa('root:secret')}` } }),
    /^503 /,
  )
  assert.match(await post('collections/list', { headers: {} }), /^401 1800 /)
  assert.match(
    await post('collections/list', { headers: { ...AUTHORIZED, origin: 'http://page.test' } }),
    /^403 1401 /,
  )
  assert.match(
    await post('collections/list', { headers: { ...AUTHORIZED, 'request-timeout': 'soon' } }),
    /^200 1100 .*Request-Timeout/,
  )
  assert.match(await post('collections/list', { method: 'GET' }), /^405 10 use POST/)
  assert.match(await post('collections/lits'), /^404 10 no route \/v2\/vectordb\/collections\/lits/)
}

test('the HTTP side of the Milvus port', async (t) => {
  const calls = new EventEmitter()
  const starting = startingService()
  let service: MilvusService = starting
  const backend = { service: () => service, isReady: () => true }
  const listener = await listenMilvus({ host, port: 0 }, backend, logger)
  t.after(() => listener.close())
  const post = (route: string, init: RequestInit = {}): Promise<string> =>
    summaryOf(
      fetch(`http://${host}:${listener.address.port}/v2/vectordb/${route}`, {
        method: 'POST',
        headers: AUTHORIZED,
        ...init,
      }),
    )
  const open = (): Socket => connect(listener.address).setNoDelay()
  const nextSignal = async (): Promise<AbortSignal> => (await once(calls, 'call'))[0] as AbortSignal

  await t.test('rejects a request before reading its body', () => earlyRefusals(post))

  await t.test('limits the body, whether or not its length is announced', async () => {
    const head = `POST /v2/vectordb/entities/insert HTTP/1.1\r\nHost: a\r\nAuthorization: ${AUTHORIZED.authorization}\r\nConnection: close\r\n`
    const bytes = 64 * 1024 * 1024 + 1
    const announced = open()
    // The first bytes arrive separately, and do not yet identify the protocol.
    announced.write('P')
    await post('none')
    announced.write(`${head.slice(1)}Content-Length: ${bytes}\r\n\r\n`)
    assert.match(await text(announced), /^HTTP\/1.1 413 .*"code":1102/s)
    const chunked = open()
    chunked.write(`${head}Transfer-Encoding: chunked\r\n\r\n${bytes.toString(16)}\r\n`)
    chunked.write(Buffer.alloc(bytes))
    assert.match(await text(chunked), /^HTTP\/1.1 413 /)
  })

  service = {
    ...starting,
    call: (_method, _request, _metadata, context) => new Promise(() => calls.emit('call', context?.signal)),
  }

  await t.test('a disconnect and a deadline cancel the RPC', async () => {
    const controller = new AbortController()
    const cancelled = assert.rejects(post('collections/list', { signal: controller.signal }))
    const signal = await nextSignal()
    controller.abort()
    await Promise.all([cancelled, once(signal, 'abort')])

    const late = post('entities/delete', { body: WRITE, headers: { ...AUTHORIZED, 'request-timeout': '1' } })
    const expired = await nextSignal()
    assert.equal(await late, '408 10001 request timeout; the write may or may not have been applied')
    assert(expired.aborted)
  })

  await t.test('shutdown answers running requests and closes silent connections', async () => {
    const silent = open().resume()
    const write = post('entities/delete', { body: WRITE })
    await nextSignal()
    const read = post('collections/list')
    await nextSignal()
    await Promise.all([listener.close(), once(silent, 'close')])
    assert.match(await write, /^200 5 8004 .*shutting down/)
    assert.equal(await read, '503 2 the node is shutting down')
  })
})

function startingService(): MilvusService {
  const access = createMemoryAccess({ password: () => 'secret' })
  return createMilvusService(
    createCallDispatcher(() => null, access),
    access,
    console,
  )
}
