/** The gRPC protocol as the server speaks it, seen from a plain HTTP/2 client. test/integration/limits.test.ts covers the limits. */
import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { type ClientHttp2Stream, connect, constants, type OutgoingHttpHeaders } from 'node:http2'
import { type TestContext, test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { deflateSync, gzipSync } from 'node:zlib'
import { storageError } from '../base/errors/errors.ts'
import type { Logger } from '../env/logger.ts'
import { listenGrpc } from './grpc-server.ts'
import type { GrpcService } from './grpc-service.ts'

const PATH = '/kvraftpb.KVService/Command'

type Outcome = { readonly status: string; readonly message: string; readonly body: Buffer }
type Call = { readonly stream: ClientHttp2Stream; readonly outcome: Promise<Outcome> }

/** A message whose first field is this string: the key of a request, or the error of a reply. */
function textMessage(text: string): Buffer {
  return Buffer.concat([Buffer.of(0x0a, text.length), Buffer.from(text)])
}

function frame(message: Buffer, isCompressed = false): Buffer {
  const prefix = Buffer.of(Number(isCompressed), 0, 0, 0, 0)
  prefix.writeUInt32BE(message.length, 1)
  return Buffer.concat([prefix, message])
}

function success(text: string): Outcome {
  return { status: '0', message: 'OK', body: frame(textMessage(text)) }
}

/** The service echoes the key. For the key `wait` it emits `call`, with its signal and a function that replies. */
async function start(t: TestContext) {
  const calls = new EventEmitter()
  const logged: string[] = []
  const ignore = (): void => {}
  const error = (message: string): void => void logged.push(message)
  const logger: Logger = { debug: ignore, info: ignore, warning: error, error, with: () => logger }
  const service: GrpcService = {
    file: fileURLToPath(new URL('../../protocols/kvraft.proto', import.meta.url)),
    name: 'kvraftpb.KVService',
    refuse: (metadata) => (metadata('authorization') === 'wrong' ? { err: 'refused' } : null),
    isDenial: (thrown) => thrown instanceof RangeError,
    call: async (_method, request, _metadata, { signal }) => {
      const { key } = request as { readonly key: string }
      if (key === 'denied') throw new RangeError('100% denied: é')
      if (key === 'temporary') throw storageError('groupUnavailable')
      if (key === 'bug') throw new Error('secret')
      if (key === 'bad reply') return { err: 5 }
      if (key !== 'wait') return { err: key }
      return new Promise((resolve, reject) => {
        signal.addEventListener('abort', () => reject(signal.reason as Error))
        calls.emit('call', signal, resolve)
      })
    },
  }
  const listener = await listenGrpc({ host: '127.0.0.1', port: 0 }, [service], logger)
  const session = connect(`http://127.0.0.1:${listener.address.port}`)
  t.after(() => {
    session.destroy()
    return listener.close()
  })
  const open = (headers: OutgoingHttpHeaders = {}): Call =>
    observe(
      session.request({ ':method': 'POST', ':path': PATH, 'content-type': 'application/grpc', ...headers }),
    )
  const send = (body: Buffer, headers?: OutgoingHttpHeaders): Promise<Outcome> => {
    const { stream, outcome } = open(headers)
    stream.end(body)
    return outcome
  }
  const ask = (key: string, headers?: OutgoingHttpHeaders) => send(frame(textMessage(key)), headers)
  const nextCall = () => once(calls, 'call') as Promise<[AbortSignal, (reply: object) => void]>
  return { listener, session, logged, open, send, ask, nextCall }
}

function observe(stream: ClientHttp2Stream): Call {
  const fields: NodeJS.Dict<string> = {}
  const chunks: Buffer[] = []
  for (const event of ['response', 'trailers']) stream.on(event, (more) => Object.assign(fields, more))
  stream.on('data', (chunk: Buffer) => chunks.push(chunk))
  const outcome = once(stream, 'close').then(() => ({
    status: fields['grpc-status'] ?? `HTTP ${fields[':status']}`,
    message: decodeURIComponent(fields['grpc-message'] ?? ''),
    body: Buffer.concat(chunks),
  }))
  return { stream, outcome }
}

test('a request may be compressed, split at any byte, or followed by extra messages', async (t) => {
  const { open, send, ask } = await start(t)
  const message = textMessage('key')
  assert.deepEqual(await send(frame(gzipSync(message), true), { 'grpc-encoding': 'gzip' }), success('key'))
  assert.deepEqual(
    await send(frame(deflateSync(message), true), { 'grpc-encoding': 'deflate' }),
    success('key'),
  )
  assert.deepEqual(await ask('plain', { 'grpc-encoding': 'gzip' }), success('plain'))
  assert.deepEqual(await send(frame(Buffer.alloc(0))), success(''))
  assert.deepEqual(await send(Buffer.concat([frame(message), frame(textMessage('next'))])), success('key'))

  // The client never half-closes this stream.
  const { stream, outcome } = open()
  for (const byte of frame(message)) await new Promise((written) => stream.write(Buffer.of(byte), written))
  assert.deepEqual(await outcome, success('key'))
})

test('an invalid call fails with the matching gRPC status, and the connection stays usable', async (t) => {
  const { send, ask, logged } = await start(t)
  const compressed = frame(textMessage('key'), true)
  const cases: readonly (readonly [Promise<Outcome>, string, RegExp])[] = [
    [ask('key', { 'content-type': 'text/plain' }), 'HTTP 415', /^$/],
    [ask('key', { ':path': '/no/method' }), '12', /does not implement the method \/no\/method/],
    [ask('key', { 'grpc-timeout': 'soon' }), '13', /Invalid grpc-timeout/],
    [send(Buffer.alloc(0)), '12', /without a request message/],
    [send(frame(textMessage('key')).subarray(0, 7)), '12', /without a request message/],
    [send(frame(Buffer.of(0x7f))), '13', /Error deserializing request/],
    [send(compressed, { 'grpc-encoding': 'snappy' }), '12', /unsupported message encoding "snappy"/],
    [send(compressed, { 'grpc-encoding': 'gzip' }), '13', /decompression failed/],
  ]
  for (const [outcome, status, message] of cases) {
    assert.equal((await outcome).status, status, String(message))
    assert.match((await outcome).message, message)
  }
  assert.deepEqual(await ask('key'), success('key'))
  assert.deepEqual(logged, [])
})

test('errors of the service become statuses, and only unexpected ones are logged', async (t) => {
  const { open, ask, logged } = await start(t)
  assert.deepEqual(await open({ authorization: 'wrong' }).outcome, success('refused'))
  assert.deepEqual(await ask('denied'), { status: '7', message: '100% denied: é', body: Buffer.alloc(0) })
  assert.equal((await ask('temporary')).status, '14')
  assert.deepEqual(logged, [])
  for (const key of ['bug', 'bad reply']) {
    const { status, message } = await ask(key)
    assert.deepEqual([status, message], ['13', 'internal error; see the node log'])
  }
  assert.equal(logged.length, 2)
})

test('a deadline or a reset cancels the handler', async (t) => {
  const { open, ask, nextCall, logged } = await start(t)
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const late = ask('wait', { 'grpc-timeout': '2S' })
  const [lateSignal] = await nextCall()
  const distant = ask('wait', { 'grpc-timeout': '99999999H' })
  const [, replyToDistant] = await nextCall()
  t.mock.timers.tick(1_999)
  assert.equal(lateSignal.aborted, false)
  t.mock.timers.tick(1)
  assert.deepEqual([lateSignal.aborted, (await late).status], [true, '4'])
  t.mock.timers.reset()
  replyToDistant({ err: 'in time' })
  assert.deepEqual(await distant, success('in time'))

  const { stream } = open()
  stream.end(frame(textMessage('wait')))
  const [signal] = await nextCall()
  stream.close(constants.NGHTTP2_CANCEL)
  await once(signal, 'abort')
  assert.deepEqual(await ask('key'), success('key'))
  assert.deepEqual(logged, [])
})

test('the server answers pings, and on close sends GOAWAY and finishes running calls', async (t) => {
  const { listener, session, ask, nextCall } = await start(t)
  const running = ask('wait')
  const [signal, reply] = await nextCall()
  for (let count = 0; count < 5; count++) await promisify(session.ping.bind(session))()
  const closed = listener.close()
  const [code] = await once(session, 'goaway')
  assert.equal(code, constants.NGHTTP2_NO_ERROR)
  reply({ err: 'finished' })
  assert.deepEqual(await running, success('finished'))
  await closed
  assert.equal(signal.aborted, false)
})
