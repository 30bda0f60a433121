import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { type ConnectionOptions, connect as connectTls } from 'node:tls'
import { CA, pairOf, WRONG_CA } from '../../../test/support/certificates/client-tls.ts'
import { type GateOptions, TlsGate } from './tls-gate.ts'

const host = '127.0.0.1'
const SERVER = { ...pairOf('server'), ca: CA }

/** Starts a server that sends each admitted client the result of `findRefusal`, or `served` if there is none. */
async function listen(
  t: TestContext,
  options: Partial<GateOptions> = {},
): Promise<{ gate: TlsGate; port: number; reasons: string[] }> {
  const reasons: string[] = []
  const onRejected = (reason: string): void => void reasons.push(reason)
  const gate = new TlsGate(SERVER, { plaintextReply: 'use TLS', onRejected, ...options })
  const server = createServer((socket) =>
    gate.accept(socket, (admitted) => admitted.end(gate.findRefusal(admitted) ?? 'served').resume()),
  )
  await once(server.listen(0, host), 'listening')
  t.after(() => once(server.close(), 'close'))
  return { gate, port: (server.address() as AddressInfo).port, reasons }
}

async function exchange(
  options: ConnectionOptions,
): Promise<{ reply: string; session: Buffer | undefined; isResumed: boolean }> {
  let session: Buffer | undefined
  let isResumed = false
  const socket = connectTls({ host, ca: CA, ...options }, () => (isResumed = socket.isSessionReused()))
  socket.on('session', (ticket) => (session = ticket))
  const reply = await text(socket).catch(() => '')
  return { reply, session, isResumed }
}

function closing(socket: Socket): Promise<unknown> {
  return new Promise((resolve) => socket.on('error', resolve).on('close', resolve).resume())
}

test('only clients with a valid certificate are served, and a removed CA ends session resumption', async (t) => {
  const { gate, port, reasons } = await listen(t)
  assert.equal(await text(connect(port, host).end('PING\r\n')), 'use TLS')
  for (const pair of [{}, pairOf('expired'), pairOf('../stranger/tls')])
    assert.equal((await exchange({ port, ...pair })).reply, '')
  for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const)
    assert.equal((await exchange({ port, maxVersion, ...pairOf('client') })).reply, 'served')
  for (const reason of [
    /not use TLS/,
    /did not return a certificate/,
    /CERT_HAS_EXPIRED/,
    /UNABLE_TO_VERIFY/,
  ])
    assert.match(reasons.join('\n'), reason)

  const { session } = await exchange({ port, ...pairOf('client') })
  const resumed = await exchange({ port, session })
  assert.deepEqual([resumed.reply, resumed.isResumed], ['served', true])
  gate.update({ ...SERVER, ca: WRONG_CA })
  assert.equal((await exchange({ port, session, ...pairOf('client') })).reply, '')
  assert.equal((await exchange({ port, ...pairOf('../stranger/tls') })).reply, 'served')
})

test('a gate that admits all clients reports missing TLS or certificates, also in a resumed session', async (t) => {
  const { port } = await listen(t, { plaintextReply: null })
  assert.equal(await text(connect(port, host).end('GET')), 'this port requires TLS')
  assert.equal((await exchange({ port, ...pairOf('client') })).reply, 'served')
  for (const [pair, refusal] of [
    [{}, 'this port requires a client certificate'],
    [pairOf('expired'), 'invalid client certificate (CERT_HAS_EXPIRED)'],
  ] as const) {
    const { reply, session } = await exchange({ port, ...pair })
    const resumed = await exchange({ port, session })
    assert.deepEqual([reply, resumed.reply, resumed.isResumed], [refusal, refusal, true])
  }
})

test('silent and slow handshakes time out', async (t) => {
  const { port, reasons } = await listen(t, { handshakeTimeoutMs: 100 })
  const [silent, slow] = [connect(port, host), connect(port, host)]
  // The header of a 4 KiB handshake record.
  slow.write(Buffer.from([0x16, 3, 1, 0x10, 0]))
  const trickle = setInterval(() => slow.write('x'), 20)
  t.after(() => clearInterval(trickle))
  await Promise.all([closing(silent), closing(slow)])
  assert.equal(reasons.filter((reason) => reason === 'no handshake within 100 ms').length, 2)
})

test('closing the gate ends pending handshakes', { timeout: 60_000 }, async (t) => {
  const { gate, port } = await listen(t, { handshakeTimeoutMs: 600_000 })
  const [silent, partial] = [connect(port, host), connect(port, host)]
  partial.write(Buffer.from([0x16, 3, 1]))
  const closed = Promise.all([closing(silent), closing(partial)])
  // Connections are accepted in order, so once this one is served, the gate has accepted the two pending ones.
  assert.equal((await exchange({ port, ...pairOf('client') })).reply, 'served')
  gate.close()
  await closed
  assert(silent.readableEnded || silent.destroyed)
})
