/** The relay between a client and an echo server. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { buffer, text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { TcpRelay } from './tcp-relay.ts'

async function relayToEcho(t: TestContext, delayMs = 0, bytesPerSecond = {}): Promise<TcpRelay> {
  const server = createServer({ allowHalfOpen: true }, (socket) => socket.pipe(socket))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const target = { host: '127.0.0.1', port: (server.address() as AddressInfo).port }
  const relay = await TcpRelay.start({ target, delayMs, bytesPerSecond })
  t.after(() => {
    relay.close()
    server.close()
  })
  return relay
}

async function echo(socket: Socket, message: string): Promise<void> {
  socket.write(message)
  assert.equal(String(await once(socket, 'data')), message)
}

test('a relay delays each direction, and delivers more than its window in order before the close', async (t) => {
  const socket = connect((await relayToEcho(t, 10)).address)
  const startMs = performance.now()
  await echo(socket, 'a')
  assert(performance.now() - startMs >= 20)
  const bytes = randomBytes(12 * 1024 * 1024)
  assert(bytes.equals(await buffer(socket.end(bytes))))
})

test('the connections of a limited link share its bandwidth', async (t) => {
  const relay = await relayToEcho(t, 0, { up: 1_000_000 })
  const bytes = randomBytes(100_000)
  const startMs = performance.now()
  const sockets = [connect(relay.address), connect(relay.address)]
  const long = Promise.all(sockets.map((socket) => buffer(socket.end(bytes))))
  for (const echoed of await long) assert(bytes.equals(echoed))
  assert(performance.now() - startMs >= 180)
})

test('a silenced connection delivers nothing, while a new connection works', async (t) => {
  const relay = await relayToEcho(t)
  const old = connect(relay.address)
  await echo(old, 'a')
  relay.silenceOpenConnections()
  old.end('b')
  assert.equal(await text(connect(relay.address).end('c')), 'c')
  assert.deepEqual([old.bytesRead, old.closed], [1, false])
})

test('a cut link withholds the bytes of a new connection until it is restored', async (t) => {
  const [cut, slow] = [await relayToEcho(t), await relayToEcho(t, 10)]
  cut.cut()
  const socket = connect(cut.address).end('a')
  await text(connect(slow.address).end('b'))
  assert.equal(socket.bytesRead, 0)
  cut.restore()
  assert.equal(await text(socket), 'a')
})
