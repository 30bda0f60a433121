import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { createMemoryAccess } from '../../sim/access/memory-access.ts'
import { createSimLog } from '../../sim/world/logger.ts'
import { createScheduler } from '../../sim/world/scheduler.ts'
import { startTcpBalancer } from '../../test/integration/tcp-balancer.ts'
import { connectGrpc } from '../cli/grpc-client.ts'
import type { Status } from '../milvus/status.ts'
import { createMilvusService, type MilvusService } from '../server/vector/milvus/milvus-service.ts'
import { createCollectionCalls } from '../server/vector/service/collection-calls.ts'
import { listenMilvus } from './listen-milvus.ts'

const host = '127.0.0.1'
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
      createCollectionCalls(() => null, access),
      access,
      console,
    ),
    call: (_method, _request, _metadata, context) => new Promise(() => calls.emit('call', context?.signal)),
  }
  const listener = await listenMilvus(
    { host, port: 0 },
    () => service,
    createSimLog(createScheduler()).logger('node'),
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
