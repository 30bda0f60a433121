import assert from 'node:assert/strict'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { Server, ServerCredentials, type ServiceDefinition, type sendUnaryData } from '@grpc/grpc-js'
import { loadSync } from '@grpc/proto-loader'
import { connectMilvus, MilvusConnection } from './milvus-connection.ts'

const PROTO = fileURLToPath(new URL('../../../protocols/milvus.proto', import.meta.url))

test('an error of the target node says "table", and that of a source server is unchanged', async (t) => {
  const reason = 'loaded collections need 200 MiB. Delete rows, or release a collection.'
  const server = new Server()
  const service = loadSync(PROTO, { keepCase: true })['milvus.proto.milvus.MilvusService']
  server.addService(service as ServiceDefinition, {
    Insert: (_call: unknown, reply: sendUnaryData<object>) => reply(null, { status: { code: 5, reason } }),
  })
  const port = await promisify(server.bindAsync.bind(server))(
    '127.0.0.1:0',
    ServerCredentials.createInsecure(),
  )
  const address = { host: '127.0.0.1', port }
  const target = connectMilvus({ address, password: null }, 'default')
  const source = new MilvusConnection({ address, token: null, database: 'default' })
  t.after(() => {
    for (const connection of [target, source]) connection.close()
    server.forceShutdown()
  })

  await assert.rejects(target.call('Insert', {}), {
    message: 'loaded tables need 200 MiB. Delete rows, or release a table.',
  })
  await assert.rejects(source.call('Insert', {}), { message: reason })
})
