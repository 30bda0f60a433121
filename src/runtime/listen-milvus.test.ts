import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { type IncomingMessage, request } from 'node:http'
import { json } from 'node:stream/consumers'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { createMemoryAccess } from '../../sim/access/memory-access.ts'
import { createSimLog } from '../../sim/world/logger.ts'
import { createScheduler } from '../../sim/world/scheduler.ts'
import { startTcpBalancer } from '../../test/integration/tcp-balancer.ts'
import { connectGrpc } from '../cli-support/grpc-client.ts'
import { ClientLimits } from '../env-node/limits/client-limits.ts'
import type { Status } from '../milvus/status.ts'
import { createMilvusService, type MilvusService } from '../server/gateway/milvus/milvus-service.ts'
import { createCallDispatcher } from '../server/tables/service/call-dispatcher.ts'
import { listenMilvus } from './listen-milvus.ts'

const host = '127.0.0.1'
const logger = createSimLog(createScheduler()).logger('node')
const PROTOCOL = {
  file: fileURLToPath(new URL('../../protocols/milvus.proto', import.meta.url)),
  name: 'milvus.proto.milvus.MilvusService',
  metadata: {},
}

test('a disconnect cancels a running call, and shutdown reports an unknown outcome for a running write', async (t) => {
  const calls = new EventEmitter()
  const access = createMemoryAccess()
  const service: MilvusService = {
    ...createMilvusService(
      createCallDispatcher(() => null, access),
      access,
      console,
    ),
    call: (_method, _request, _metadata, context) => new Promise(() => calls.emit('call', context?.signal)),
  }
  const listener = await listenMilvus(
    { host, port: 0 },
    { service: () => service, isReady: () => true },
    logger,
  )
  const balancer = await startTcpBalancer(() => `${host}:${listener.address.port}`)
  const reader = connectGrpc({ ...PROTOCOL, address: { host, port: Number(balancer.address.split(':')[1]) } })
  const writer = connectGrpc({ ...PROTOCOL, address: listener.address })
  t.after(() => reader.close())
  t.after(() => writer.close())

  const search = reader.call('Search', {})
  const [signal] = (await once(calls, 'call')) as [AbortSignal]
  balancer.close()
  await Promise.all([once(signal, 'abort'), assert.rejects(search)])

  const insert = writer.call('Insert', {})
  await once(calls, 'call')
  const [reply] = await Promise.all([insert, listener.close()])
  assert.match((reply as { readonly status: Status }).status.reason, /8004 .*shutting down/)
})

test('gRPC and REST calls may use the whole drain period, and their replies arrive complete', async (t) => {
  const calls = new EventEmitter()
  const access = createMemoryAccess()
  const reply = Promise.withResolvers<object>()
  const names = Array.from({ length: 16 }, () => 'c'.repeat(2 ** 20))
  const service: MilvusService = {
    ...createMilvusService(
      createCallDispatcher(() => null, access),
      access,
      console,
    ),
    call: async (method) => {
      calls.emit('call')
      return method === 'ShowCollections' ? { status: { code: 0 }, collection_names: names } : reply.promise
    },
  }
  const listener = await listenMilvus(
    { host, port: 0 },
    { service: () => service, isReady: () => true },
    logger,
  )
  const client = connectGrpc({ ...PROTOCOL, address: listener.address })
  t.after(() => client.close())
  const post = async (route: string, body: string): Promise<IncomingMessage> => {
    const sent = request({ ...listener.address, method: 'POST', path: `/v2/vectordb/collections/${route}` })
    return (await once(sent.end(body), 'response'))[0] as IncomingMessage
  }
  const unread = await post('list', '{}')
  const drop = post('drop', '{"collectionName":"c"}')
  await once(calls, 'call')
  const insert = client.call('Insert', {})
  await once(calls, 'call')

  t.mock.timers.enable({ apis: ['setTimeout'] })
  const closed = listener.close(30_000)
  await new Promise((resolve) => setImmediate(resolve))
  t.mock.timers.tick(29_999)
  t.mock.timers.reset()
  reply.resolve({ code: 0, status: { code: 0 }, insert_cnt: 1 })
  assert.partialDeepStrictEqual(await insert, { insert_cnt: '1' })
  assert.partialDeepStrictEqual(await json(await drop), { code: 0 })
  assert.equal(((await json(unread)) as { data: string[] }).data.length, names.length)
  await closed
})

test('the health service follows readiness and needs no credentials', async (t) => {
  let isReady = false
  const backend = { service: () => null, isReady: () => isReady }
  // The port has no room for an authenticated connection.
  const limiter = new ClientLimits().port('milvus', 0)
  const listener = await listenMilvus({ host, port: 0 }, backend, logger, undefined, limiter)
  const file = fileURLToPath(new URL('../../protocols/health.proto', import.meta.url))
  const client = connectGrpc({ file, name: 'grpc.health.v1.Health', metadata: {}, address: listener.address })
  t.after(() => client.close())
  t.after(() => listener.close())
  assert.deepEqual(await client.call('Check', {}), { status: 2 })
  isReady = true
  for (const service of ['', PROTOCOL.name])
    assert.deepEqual(await client.call('Check', { service }), { status: 1 })
  await assert.rejects(client.call('Check', { service: 'other' }), /NOT_FOUND/)
  await assert.rejects(client.call('Check', { service: 'x'.repeat(2_000) }), /RESOURCE_EXHAUSTED/)
})
