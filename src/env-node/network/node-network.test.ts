/** Runs the network contract suite on real TCP, plus cases that only a real network has. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { connect as openSocket } from 'node:net'
import { describe, test } from 'node:test'
import { connect as openTlsSocket } from 'node:tls'
import { fileURLToPath } from 'node:url'
import { describeNetwork } from '../../../test/support/conformance/network-suite.ts'
import { sleep } from '../../env/clock.ts'
import type { Connection, NetworkFault } from '../../env/network.ts'
import { collectGarbage } from '../collect-garbage.ts'
import { ClientLimits } from '../limits/client-limits.ts'
import { createNodeClock } from '../node-clock.ts'
import { createNodeNetwork } from './node-network.ts'
import { PeerCertificates } from './peer-certificates.ts'

const clock = createNodeClock()

describeNetwork('node network', () => {
  const network = createNodeNetwork()
  return { server: network, client: network, host: '127.0.0.1', clock, run: (body) => body() }
})

const certificatesOf = (folder: string): PeerCertificates =>
  new PeerCertificates(
    fileURLToPath(new URL(`../../../test/support/certificates/${folder}`, import.meta.url)),
    assert.ifError,
  )

describeNetwork('node network with certificates', () => {
  const network = createNodeNetwork({ certificates: certificatesOf('node') })
  return { server: network, client: network, host: '127.0.0.1', clock, run: (body) => body() }
})

test('writes that wait for a stalled peer retain neither the buffers nor the strings that they were slices of', async () => {
  const accepted = Promise.withResolvers<Connection>()
  const listener = await createNodeNetwork().listen({ host: '127.0.0.1', port: 0 }, (connection) => {
    connection.handle({ onData: () => {}, onClose: () => {} })
    accepted.resolve(connection)
  })
  const stalled = openSocket(listener.address).pause()
  const connection = await accepted.promise
  const usedBytes = (): number => {
    for (let count = 0; count < 2; count++) collectGarbage(Number.POSITIVE_INFINITY)
    const { heapUsed, external } = process.memoryUsage()
    return heapUsed + external
  }
  try {
    // More than the kernel's buffers take.
    connection.write(Buffer.alloc(64 * 2 ** 20))
    await sleep(clock, 1)
    const before = usedBytes()
    for (let count = 0; count < 40; count++) {
      const large = Buffer.alloc(2 ** 20, count)
      connection.write(count % 2 === 0 ? large.subarray(0, 40) : large.latin1Slice().slice(0, 40))
      await sleep(clock, 1)
    }
    const retainedBytes = usedBytes() - before
    assert(retainedBytes < 8 * 2 ** 20, `${retainedBytes} bytes`)
  } finally {
    connection.destroy()
    stalled.destroy()
    await listener.close()
  }
})

test('a peer without a certificate from the same CA is rejected', async () => {
  const faults: NetworkFault[] = []
  const network = createNodeNetwork({
    certificates: certificatesOf('node'),
    onAcceptFault: (fault) => faults.push(fault),
  })
  const listener = await network.listen({ host: '127.0.0.1', port: 0 }, () =>
    assert.fail('the peer was accepted'),
  )
  const { port } = listener.address
  const insecureOptions = { port, host: '127.0.0.1', rejectUnauthorized: false }
  const unknownPeers = [
    () => openSocket({ port, host: '127.0.0.1' }),
    () => openTlsSocket(insecureOptions),
    () => openTlsSocket({ ...insecureOptions, ...certificatesOf('stranger').read() }),
  ]
  for (const open of unknownPeers) {
    const unknownPeer = open()
    unknownPeer.on('error', () => {})
    unknownPeer.write('hello')
    await new Promise((resolve) => unknownPeer.resume().once('close', resolve))
  }
  await listener.close()
  assert.equal(faults.length, 3)

  // The node also rejects such a peer as a server.
  const other = createNodeNetwork({ certificates: certificatesOf('stranger') })
  const trap = await other.listen({ host: '127.0.0.1', port: 0 }, () => assert.fail('the peer was trusted'))
  const fault = await new Promise((resolve) => {
    const connection = network.connect(trap.address, { timeoutMs: 5_000 })
    connection.handle({ onOpen: () => assert.fail(), onData: () => assert.fail(), onClose: resolve })
  })
  assert.match(String(fault), /SELF_SIGNED_CERT_IN_CHAIN|UNABLE_TO_VERIFY/)
  await trap.close()
})

describe('external peers', () => {
  test('a client that half-closes gets the immediate reply, then both sides close', async () => {
    const faults: unknown[] = []
    const listener = await createNodeNetwork().listen({ host: '127.0.0.1', port: 0 }, (connection) => {
      connection.handle({
        onData: () => connection.write('reply'),
        onClose: (fault) => faults.push(fault),
      })
    })
    const socket = openSocket({ port: listener.address.port, host: '127.0.0.1', allowHalfOpen: true })
    let text = ''
    socket.on('data', (chunk) => {
      text += chunk.toString()
    })
    socket.end('request')
    await once(socket, 'end')
    assert.equal(text, 'reply')
    while (faults.length === 0) await sleep(clock, 1)
    assert.deepEqual(faults, [undefined])
    await listener.close()
  })

  test('a client that half-closes gets a later reply if the handler defers closing', async () => {
    const faults: unknown[] = []
    const listener = await createNodeNetwork().listen({ host: '127.0.0.1', port: 0 }, (connection) => {
      const answer = async (): Promise<void> => {
        await sleep(clock, 30)
        connection.write('reply')
        connection.end()
      }
      connection.handle({
        onData: () => undefined,
        onEnd: () => void answer(),
        onClose: (fault) => faults.push(fault),
      })
    })
    const socket = openSocket({ port: listener.address.port, host: '127.0.0.1', allowHalfOpen: true })
    let text = ''
    socket.on('data', (chunk) => {
      text += chunk.toString()
    })
    socket.end('request')
    await once(socket, 'close')
    assert.equal(text, 'reply')
    while (faults.length === 0) await sleep(clock, 1)
    assert.deepEqual(faults, [undefined])
    await listener.close()
  })

  test('connecting to a frozen server with a full backlog times out exactly once', {
    timeout: 60_000,
  }, async (t) => {
    const program = `require('node:net').createServer().listen({ port: 0, host: '127.0.0.1', backlog: 1 },
      function () {
        require('node:fs').writeSync(1, String(this.address().port))
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 120_000)
      })`
    const child = spawn(process.execPath, ['-e', program], { stdio: ['ignore', 'pipe', 'inherit'] })
    try {
      const [line] = (await once(child.stdout, 'data')) as [Buffer]
      const closes: string[] = []
      const connections = Array.from({ length: 8 }, () => {
        const address = { host: '127.0.0.1', port: Number(line.toString()) }
        const connection = createNodeNetwork().connect(address, { timeoutMs: 300 })
        connection.handle({
          onData: () => undefined,
          onClose: (fault) => closes.push(fault?.errno ?? 'orderly'),
        })
        return connection
      })
      while (closes.length === 0 && !t.signal.aborted) await sleep(clock, 10)
      assert.deepEqual([...new Set(closes)], ['ETIMEDOUT'])
      for (const connection of connections) connection.destroy()
      while (closes.length < 8 && !t.signal.aborted) await sleep(clock, 1)
      // A duplicate close would follow within the connect timeout.
      await sleep(clock, 300)
      assert.equal(closes.length, 8)
    } finally {
      child.kill('SIGKILL')
    }
  })
})

describe('system calls', () => {
  test('the writes of one event loop turn are sent together', async () => {
    const network = createNodeNetwork()
    const listener = await network.listen({ host: '127.0.0.1', port: 0 }, (connection) => {
      connection.handle({
        onData: () => {
          for (let index = 0; index < 100; index++) connection.write('+OK\r\n')
        },
        onClose: () => undefined,
      })
    })
    const socket = openSocket(listener.address.port, '127.0.0.1')
    const chunks: number[] = []
    socket.on('data', (chunk) => chunks.push(chunk.length))
    for (let round = 1; round <= 20; round++) {
      socket.write('?')
      while (chunks.length < round) await sleep(clock, 1)
    }
    assert.deepEqual(chunks, Array(20).fill(500))
    socket.destroy()
    await listener.close()
  })

  test('authenticated connections beyond the limit are closed, and the others continue', async () => {
    const network = createNodeNetwork({ limiter: new ClientLimits().port('peer', 2) })
    let closes = 0
    const listener = await network.listen({ host: '127.0.0.1', port: 0 }, (connection) => {
      connection.handle({ onData: (chunk) => connection.write(chunk), onClose: () => undefined })
      connection.limits?.attach({ isAuthenticated: () => true })
    })
    const sockets = [0, 1, 2].map(() => openSocket(listener.address.port, '127.0.0.1'))
    let echoed = 0
    for (const socket of sockets) {
      socket.on('error', () => undefined)
      socket.on('close', () => closes++)
      socket.on('data', () => echoed++)
      socket.write('x')
    }
    while (closes < 1 || echoed < 2) await sleep(clock, 1)
    assert.deepEqual([closes, echoed], [1, 2])
    for (const socket of sockets) socket.destroy()
    await listener.close()
  })

  test('an unknown host name is a connection fault', async () => {
    const connection = createNodeNetwork().connect(
      { host: 'no-such-host.invalid', port: 1 },
      { timeoutMs: 3_000 },
    )
    const errno = await new Promise((resolve) => {
      connection.handle({ onData: () => undefined, onClose: (fault) => resolve(fault?.errno) })
    })
    assert(['ENOTFOUND', 'EAI_AGAIN', 'ETIMEDOUT'].includes(String(errno)), String(errno))
  })
})
