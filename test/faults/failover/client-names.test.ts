/** `holdfast/client` follows a host name to a new address. The name is resolved by a mock, to proxies in front of one real node. */
import assert from 'node:assert/strict'
import { promises as dns } from 'node:dns'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { type TestContext, test } from 'node:test'
import { connectMilvus } from '../../../src/client/index.ts'
import { startMilvusNode, succeeded } from '../../integration/milvus-client.ts'

const [OLD_ADDRESS, NEW_ADDRESS] = ['127.0.0.1', '127.0.0.2']
const skip = process.platform === 'linux' ? false : 'needs a second loopback address'

test('the Milvus client re-resolves a host name and connects to its new address', { skip }, async (t) => {
  const node = await startMilvusNode(t)
  const nodePort = Number(node.address.split(':').at(-1))

  for (const behaviour of ['refuses connections', 'never answers'] as const) {
    await t.test(`when the old address ${behaviour}`, async (inner) => {
      let address = OLD_ADDRESS
      inner.mock.method(dns, 'lookup', async () => [{ address, family: 4 }])
      const old = await startProxy(inner, OLD_ADDRESS, 0, nodePort)
      await startProxy(inner, NEW_ADDRESS, old.port, nodePort)
      // The deadline is below the 30 s for which grpc-js would keep the old address.
      const milvus = await connectMilvus({ hosts: [`node.test:${old.port}`], deadlineMs: 20_000 })
      inner.after(() => milvus.closeConnection())
      await succeeded(milvus.listDatabases())

      old.fail(behaviour)
      // The name changes only after the client has tried the old address again.
      await assert.rejects(milvus.listDatabases({ timeout: 1_000 }), { code: 'deadlineExceeded' })
      address = NEW_ADDRESS
      if (behaviour === 'never answers') await Promise.allSettled([milvus.listDatabases({ timeout: 1_000 })])
      await succeeded(milvus.listDatabases())
    })
  }
})

async function startProxy(t: TestContext, host: string, port: number, targetPort: number) {
  const sockets: Socket[] = []
  let isSilent = false
  const track = (socket: Socket): Socket => {
    sockets.push(socket)
    return socket.on('error', () => socket.destroy())
  }
  const server = createServer((client) => {
    track(client)
    if (!isSilent) client.pipe(track(connect(targetPort, '127.0.0.1'))).pipe(client)
  })
  const fail = (behaviour: 'refuses connections' | 'never answers'): void => {
    isSilent = true
    if (behaviour === 'refuses connections') server.close()
    for (const socket of sockets.splice(0)) socket.destroy()
  }
  t.after(() => fail('refuses connections'))
  await once(server.listen(port, host), 'listening')
  return { port: (server.address() as AddressInfo).port, fail }
}
