/**
 * Sends malformed input to every port of a real process. The node must reply with Redis' error where Redis has one,
 * close the connection otherwise, and keep serving in either case.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { readFile } from 'node:fs/promises'
import { createConnection, type Socket } from 'node:net'
import { type TestContext, test } from 'node:test'
import { crc32 } from 'node:zlib'
import { redisServerMissing, startRedisServer } from '../../compatibility/differential/redis-server.ts'
import {
  type HoldfastProcess,
  readEndpointsJson,
  startNodeProcess,
  temporaryDirectory,
} from '../holdfast-process.ts'

const MIB = 1024 * 1024
const HANG_TIMEOUT_MS = 60_000
const SEED = 20_261_121

type Place = { readonly host: string; readonly port: number }

/** The bytes to send, and the output expected before a following PING is answered or the connection closes. */
const CASES: readonly (readonly [what: string, bytes: string, reply: string | RegExp])[] = [
  ['a length bomb', '*1\r\n$1073741824\r\n', '-ERR Protocol error: invalid bulk length\r\n'],
  ['a negative bulk', '*1\r\n$-5\r\n', '-ERR Protocol error: invalid bulk length\r\n'],
  ['a count of 2^63', '*9223372036854775808\r\n', '-ERR Protocol error: invalid multibulk length\r\n'],
  ['no number', '*abc\r\n', '-ERR Protocol error: invalid multibulk length\r\n'],
  ['an array in an array', '*1\r\n*1\r\n', "-ERR Protocol error: expected '$', got '*'\r\n"],
  ['arrays a thousand deep', '*1\r\n'.repeat(1_000), "-ERR Protocol error: expected '$', got '*'\r\n"],
  ['unbalanced quotes', 'GET "a\r\n', '-ERR Protocol error: unbalanced quotes in request\r\n'],
  ['an empty array', '*0\r\n', ''],
  ['a nil array', '*-1\r\n', ''],
  ['empty lines', '\r\n\r\n\n', ''],
  [
    'an unknown command',
    command('nosuch', 'a', 'b'),
    /^-ERR unknown command 'nosuch', with args beginning with: 'a' 'b' \r\n$/,
  ],
  ['a command with an empty name', command(''), /^-ERR unknown command '', with args beginning with: \r\n$/],
  ['too few arguments', command('GET'), "-ERR wrong number of arguments for 'get' command\r\n"],
  ['too many arguments', command('GET', 'a', 'b'), "-ERR wrong number of arguments for 'get' command\r\n"],
  [
    'a wrong type',
    command('HSET', 'bad:h', 'f', 'v') + command('INCR', 'bad:h'),
    ':1\r\n-WRONGTYPE Operation against a key holding the wrong kind of value\r\n',
  ],
  [
    'no integer',
    command('SET', 'bad:s', 'x') + command('INCR', 'bad:s'),
    '+OK\r\n-ERR value is not an integer or out of range\r\n',
  ],
  [
    'a key of every byte',
    command('SET', everyByte(), everyByte()) + command('GET', everyByte()),
    `+OK\r\n$256\r\n${everyByte()}\r\n`,
  ],
  ['an empty key', command('SET', '', '') + command('GET', ''), '+OK\r\n$0\r\n\r\n'],
]

/** Cases in which our limits differ from those of Redis, or that Redis does not have. */
const OWN_CASES: typeof CASES = [
  ['an array bomb', '*1048577\r\n', '-ERR Protocol error: invalid multibulk length\r\n'],
  ['a database index out of range', command('SELECT', '16'), '-ERR DB index is out of range\r\n'],
  [
    'a value above the limit',
    `*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$${64 * MIB + 1}\r\n`,
    '-ERR Protocol error: invalid bulk length\r\n',
  ],
  [
    'a command between gateways',
    command('HOLDFAST.SCAN', '0', '16384'),
    /^-ERR unknown command 'HOLDFAST.SCAN'/,
  ],
  ['a web page', 'POST / HTTP/1.1\r\nHost: a\r\n\r\n', ''],
]

/** Unterminated lines, which no PING can follow. */
const ENDLESS: typeof CASES = [
  ['an endless line', 'a'.repeat(100_000), '-ERR Protocol error: too big inline request\r\n'],
  ['an endless header', `*${'1'.repeat(100_000)}`, '-ERR Protocol error: too big mbulk count string\r\n'],
]

test('malformed and invalid requests get the same errors as in Redis', async (t) => {
  const { redis, assertAlive } = await startTarget(t)
  for (const [what, bytes, reply] of [...CASES, ...OWN_CASES]) {
    matches(await answerTo(redis, bytes), reply, what)
    await assertAlive(what)
  }
  for (const [what, bytes, reply] of ENDLESS) {
    matches(await everythingAfter(redis, bytes), reply, what)
    await assertAlive(what)
  }
})

test('the expected errors match those of redis-server', { skip: redisServerMissing() ?? false }, async () => {
  const server = await startRedisServer()
  try {
    for (const [what, bytes, reply] of CASES) matches(await answerTo(server.endpoint, bytes), reply, what)
    for (const [what, bytes, reply] of ENDLESS)
      matches(await everythingAfter(server.endpoint, bytes), reply, what)
  } finally {
    await server.stop()
  }
})

test('a request truncated at any byte is neither answered nor executed', async (t) => {
  const { redis, assertAlive } = await startTarget(t)
  const whole = command('SET', 'cut', 'value')
  for (let length = 1; length < whole.length; length++) {
    const socket = await open(redis)
    socket.end(whole.slice(0, length), 'latin1')
    assert.equal(await readToEnd(socket), '')
  }
  assert.equal(await answerTo(redis, command('EXISTS', 'cut')), ':0\r\n')
  await assertAlive('cut requests')
})

test('the process survives random bytes on every port with bounded memory', async (t) => {
  const target = await startTarget(t)
  const random = makeRandom(SEED)
  const before = await target.residentBytes()
  for (let round = 0; round < 60; round++) {
    for (const place of [target.redis, target.peer, target.http]) {
      const socket = await open(place)
      socket.write(garbage(random, round))
      socket.end()
      await readToEnd(socket)
    }
  }
  await target.assertAlive(`seed ${SEED}`)
  const grownBytes = (await target.residentBytes()) - before
  assert.ok(grownBytes < 128 * MIB, `the process grew by ${grownBytes} bytes`)
})

test('the peer port closes a connection after an oversized frame, a wrong checksum or a silent client', async (t) => {
  const { peer, http, assertAlive } = await startTarget(t)
  const helloTimeouts = async (): Promise<string | undefined> => {
    const metrics = await (await fetch(`http://${http.host}:${http.port}/metrics`)).text()
    return /^holdfast_listener_refusals_total\{port="peer",limit="handshake-timeout"\} (\d+)$/m.exec(
      metrics,
    )?.[1]
  }
  const unauthenticatedInputs = [
    ['a frame of 300 MB', frameHeader(300 * MIB)],
    ['a wrong checksum', Buffer.concat([frameHeader(20), Buffer.alloc(16, 1)])],
    ['a length that does not match its checksum', Buffer.alloc(12, 1)],
  ] as const
  for (const [what, bytes] of unauthenticatedInputs) {
    const socket = await open(peer)
    socket.write(bytes)
    // The node sends its own hello before it closes the connection.
    await readToEnd(socket)
    assert.equal(
      await helloTimeouts(),
      '0',
      `${what}: the node closed the connection only at the hello timeout`,
    )
    await assertAlive(what)
  }
  await readToEnd(await open(peer))
  assert.equal(await helloTimeouts(), '1', 'the hello timeout closes a silent connection')
})

test('slow senders are served once their request is complete, and block no other client', async (t) => {
  const { redis, assertAlive } = await startTarget(t)
  const sockets = await Promise.all(Array.from({ length: 50 }, () => open(redis)))
  const request = command('SET', 'slow', 'value')
  for (const byte of request) {
    await assertAlive('during slow requests')
    for (const socket of sockets) socket.write(byte, 'latin1')
  }
  for (const socket of sockets) {
    assert.equal(await readToEnd(socket, '+OK\r\n'), '')
    socket.destroy()
  }
})

test('200 unauthenticated clients that send at full speed use bounded memory', async (t) => {
  const target = await startTarget(t, { HOLDFAST_PASSWORD: 'secret' })
  const unauthenticated = await open(target.redis)
  unauthenticated.write(command('GET', 'k'))
  assert.equal(await readToEnd(unauthenticated, '-NOAUTH Authentication required.\r\n'), '')
  unauthenticated.destroy()
  const before = await target.residentBytes()
  const shapes = [
    `*10\r\n${`$16384\r\n${'x'.repeat(16_384)}\r\n`.repeat(9)}`,
    `*2\r\n$16384\r\n${'x'.repeat(16_383)}`,
    'x'.repeat(65_000),
    command('GET', 'k').repeat(50_000),
  ]
  const sockets = await Promise.all(Array.from({ length: 200 }, () => open(target.redis)))
  for (const [at, socket] of sockets.entries()) {
    const bytes = Buffer.from(shapes[at % shapes.length] as string, 'latin1')
    // The client never reads, and its replies must not accumulate either.
    socket.pause()
    socket.write(bytes)
  }
  await target.assertAlive('with unauthenticated clients', 'secret')
  await new Promise((resolve) => setTimeout(resolve, 1_000))
  const grownBytes = (await target.residentBytes()) - before
  for (const socket of sockets) socket.destroy()
  // 64 KiB per connection, plus an allowance for the sockets and for uncollected garbage.
  assert.ok(grownBytes < 200 * 64 * 1024 + 64 * MIB, `200 unauthenticated clients used ${grownBytes} bytes`)
  await target.assertAlive('after the unauthenticated clients left', 'secret')
})

type Target = {
  readonly redis: Place
  readonly http: Place
  readonly peer: Place
  /** Asserts that the process is still running and serves a new client on both client ports. */
  readonly assertAlive: (what: string, password?: string) => Promise<void>
  readonly residentBytes: () => Promise<number>
}

async function startTarget(t: TestContext, environment: Record<string, string> = {}): Promise<Target> {
  const directory = await temporaryDirectory(t)
  const node: HoldfastProcess = await startNodeProcess(t, directory, ['--log-level', 'error'], {
    environment,
  })
  let ended: unknown = null
  void node.exited.then((exit) => {
    ended = exit
  })
  const { redis, http, peer } = await readEndpointsJson(directory)
  return {
    redis,
    http,
    peer,
    assertAlive: async (what, password) => {
      assert.equal(ended, null, `${what}: the process exited: ${node.err()}`)
      const login = password === undefined ? '' : command('AUTH', password)
      const expected = password === undefined ? '' : '+OK\r\n'
      assert.equal(await answerTo(redis, login), expected, what)
      const response = await fetch(`http://${http.host}:${http.port}/livez`)
      assert.equal(response.status, 200, what)
      await response.body?.cancel()
    },
    residentBytes: async () => {
      const status = await readFile(`/proc/${node.pid}/status`, 'utf8')
      return Number(/VmRSS:\s+(\d+) kB/.exec(status)?.[1] ?? assert.fail(status)) * 1024
    },
  }
}

function command(...words: readonly string[]): string {
  return `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`
}

function everyByte(): string {
  return String.fromCharCode(...Array.from({ length: 256 }, (_, byte) => byte))
}

/** Returns the bytes received before the reply to PING, or before the connection closes. */
async function answerTo(place: Place, bytes: string): Promise<string> {
  const socket = await open(place)
  socket.write(Buffer.from(bytes + command('PING'), 'latin1'))
  const received = await readToEnd(socket, '+PONG\r\n')
  socket.destroy()
  return received
}

/** A frame header up to the body's checksum (docs/internals/formats/peer-frames.md). */
function frameHeader(length: number): Buffer {
  const header = Buffer.alloc(12)
  header.writeUInt32LE(length, 0)
  header.writeUInt32LE(crc32(header.subarray(0, 4)), 4)
  return header
}

async function everythingAfter(place: Place, bytes: string): Promise<string> {
  const socket = await open(place)
  socket.write(bytes)
  return readToEnd(socket)
}

function open({ host, port }: Place): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = createConnection({ host, port, noDelay: true })
    socket.once('error', reject)
    socket.once('connect', () => {
      socket.off('error', reject)
      // A server that closes with bytes unread resets the connection.
      socket.on('error', () => {})
      resolve(socket)
    })
  })
}

function readToEnd(socket: Socket, end: string | null = null): Promise<string> {
  return new Promise((resolve, reject) => {
    let received = ''
    const timer = setTimeout(() => {
      socket.destroy()
      reject(new Error(`no reply and no close; received so far: ${JSON.stringify(received.slice(0, 200))}`))
    }, HANG_TIMEOUT_MS)
    const finish = (): void => {
      clearTimeout(timer)
      resolve(end !== null && received.endsWith(end) ? received.slice(0, -end.length) : received)
    }
    if (socket.destroyed) finish()
    socket.on('data', (chunk: Buffer) => {
      received += chunk.toString('latin1')
      if (end !== null && received.endsWith(end)) finish()
    })
    socket.once('close', finish)
  })
}

function matches(actual: string, expected: string | RegExp, what: string): void {
  if (typeof expected === 'string') assert.equal(actual, expected, what)
  else assert.match(actual, expected, what)
}

function makeRandom(seed: number): () => number {
  let state = seed
  return () => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0
    return state / 2 ** 32
  }
}

/** Random bytes, sometimes after a valid protocol prefix so that they get past the first check. */
function garbage(random: () => number, round: number): Buffer {
  const fronts = [
    '',
    '*3\r\n$3\r\nSET\r\n',
    'GET / HTTP/1.1\r\n',
    '\x10\x00\x00\x00',
    'PING\r\n',
    '*2\r\n$4\r\n',
  ]
  const noise = Buffer.from(
    Array.from({ length: Math.floor(random() * 20_000) }, () => Math.floor(random() * 256)),
  )
  return Buffer.concat([Buffer.from(fronts[round % fronts.length] as string, 'latin1'), noise])
}
