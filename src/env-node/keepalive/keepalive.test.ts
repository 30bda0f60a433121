import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { startWatchdog } from '../watchdog.ts'
import { createNodeKeepalive } from './node-keepalive.ts'

/** The data that a peer receives until `work` has ended. */
async function receivedDuring(
  t: TestContext,
  electionTimeoutMs: number,
  work: () => unknown,
): Promise<string> {
  const server = createServer().listen(0, '127.0.0.1')
  t.after(() => server.close())
  const watchdog = await startWatchdog({ listen: null, mainLimitMs: 60_000, onDeath: assert.ifError })
  t.after(() => watchdog.stop())
  const keepalive = createNodeKeepalive(electionTimeoutMs, null, (update) =>
    watchdog.updateKeepalives(update),
  )
  const turns = setInterval(() => keepalive.recordTurn(), 10)
  t.after(() => clearInterval(turns))
  const address = { host: '127.0.0.1', port: (server.address() as AddressInfo).port }
  const remove = keepalive.add({ address, hello: Buffer.from('H'), message: Buffer.from('k') })
  const [socket] = (await once(server, 'connection')) as [Socket]
  await once(socket, 'readable')
  await work()
  remove()
  return (await socket.toArray()).join('')
}

test('a responsive event loop causes no keepalives', async (t) => {
  assert.equal(await receivedDuring(t, 30_000, () => sleep(100)), 'H')
})

test('keepalives are sent while the event loop is busy', async (t) => {
  const spin = (): void => {
    for (const endMs = performance.now() + 1_000; performance.now() < endMs;);
  }
  assert.match(await receivedDuring(t, 150, spin), /^Hk{3,}$/)
})

test('keepalives stop when the main thread is blocked', { skip: process.platform !== 'linux' }, async (t) => {
  const block = (): unknown => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2_500)
  // Keepalives are sent every 100 ms, so 23 would arrive if they never stopped.
  assert.match(await receivedDuring(t, 600, block), /^Hk{0,17}$/)
})
