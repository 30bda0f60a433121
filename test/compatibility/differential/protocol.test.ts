/**
 * Sends the same bytes to a real redis-server and to our connection class. Malformed input, limits and connection
 * commands must produce the same output, and close the connection in the same cases.
 */
import assert from 'node:assert/strict'
import { after, before, describe, test } from 'node:test'
import { createSimRandom } from '../../../sim/world/random.ts'
import type { ByteString } from '../../../src/base/bytes.ts'
import { REDIS_COMMANDS } from '../../../src/redis/redis-commands.ts'
import { OK, type Reply } from '../../../src/state/keys/reply.ts'
import {
  ARRAYS,
  BEFORE_AUTH,
  CALLS,
  CONVERSATIONS,
  CROSS_PROTOCOL,
  ENDLESS,
  FRAGMENTS,
  LINES,
  PASSWORD,
} from './protocol-cases.ts'
import { type Exchange, exchange, exchangeAndClose, PROBE } from './raw-exchange.ts'
import { type RunningServer, redisServerMissing, startRedisServer } from './redis-server.ts'
import { encodeRequest } from './resp-request.ts'
import {
  connectStubbed,
  createStubServer,
  type Executor,
  type TransactionExecutor,
} from './stub-connection.ts'

const RANDOM_STREAMS = 1000

const request = (...args: string[]): ByteString => encodeRequest(args)

/** SET and GET on a map, which is enough of a state machine for protocol tests. */
function makeExecutor(): Executor {
  const values = new Map<ByteString, ByteString>()
  return ({ info, args }, respond) => {
    if (info.name.startsWith('holdfast.')) {
      respond(args.slice(1).map(() => 1))
      return
    }
    if (info.name === 'flushall') values.clear()
    if (info.name === 'set') values.set(args[1] as string, args[2] as string)
    respond(info.name === 'set' || info.name === 'flushall' ? OK : (values.get(args[1] as string) ?? null))
  }
}

async function ours(bytes: ByteString, chunkBytes: number, password: ByteString): Promise<Exchange> {
  const executor = makeExecutor()
  const transact: TransactionExecutor = ({ commands }, respond) => {
    const replies: Reply[] = []
    for (const command of commands) executor(command, (reply) => replies.push(reply))
    respond(replies)
  }
  const client = connectStubbed(createStubServer(REDIS_COMMANDS, password), executor, { transact })
  const stream = ENDLESS.includes(bytes) ? bytes : bytes + PROBE.request
  for (let at = 0; at < stream.length; at += chunkBytes) client.receive(stream.slice(at, at + chunkBytes))
  if (!client.events.includes('destroy')) await client.settle()
  const received = client.take()
  const isClosed = client.events.includes('end') || client.events.includes('destroy')
  return isClosed || !received.endsWith(PROBE.reply)
    ? { received, isClosed }
    : { received: received.slice(0, -PROBE.reply.length), isClosed }
}

/** Masks connection IDs, which differ between servers. */
function normalise({ received, isClosed }: Exchange): Exchange {
  return { received: received.replace(/(\$2\r\nid\r\n):\d+/g, '$1:N'), isClosed }
}

const missing = redisServerMissing()

describe('the same bytes as redis-server', { skip: missing ?? false }, () => {
  let open: RunningServer
  let guarded: RunningServer

  before(async () => {
    // Disable the slow log: on a busy host any command may be slow, and SLOWLOG LEN would count it.
    open = await startRedisServer(['--slowlog-log-slower-than', '-1'])
    guarded = await startRedisServer(['--requirepass', PASSWORD])
  })
  after(async () => {
    await open?.stop()
    await guarded?.stop()
  })

  /**
   * Compares the output of both servers for `bytes`. The request `first` is sent and answered beforehand, because Redis 7.2
   * omits the error of a failed AUTH while an earlier reply is unsent.
   */
  async function compare(
    reference: RunningServer,
    bytes: ByteString,
    password: ByteString = '',
    first: ByteString = '',
  ): Promise<void> {
    const theirs = normalise(
      await exchange(reference.endpoint, bytes, ENDLESS.includes(bytes) ? null : PROBE, first),
    )
    for (const chunkBytes of bytes.length < 2000
      ? [1, 7, Number.MAX_SAFE_INTEGER]
      : [Number.MAX_SAFE_INTEGER]) {
      assert.deepEqual(
        normalise(await ours(first + bytes, chunkBytes, password)),
        theirs,
        JSON.stringify(bytes.slice(0, 200)),
      )
    }
  }

  test('inline requests', async () => {
    for (const line of LINES) await compare(open, line)
  })

  test('valid and malformed arrays', async () => {
    for (const bytes of ARRAYS) await compare(open, bytes)
  })

  test('unterminated lines', async () => {
    for (const bytes of ENDLESS) await compare(open, bytes)
  })

  for (const protocol of ['2', '3']) {
    test(`single commands, RESP${protocol}`, async () => {
      for (const call of CALLS) {
        await compare(open, request(...call) + request('client', 'getname'), '', request('hello', protocol))
      }
    })
  }

  for (const protocol of ['2', '3']) {
    test(`transactions and suppressed replies, RESP${protocol}`, async () => {
      for (const bytes of CONVERSATIONS)
        await compare(open, request('flushall') + request('hello', protocol) + bytes)
    })
  }

  test('requests before authentication', async () => {
    for (const bytes of BEFORE_AUTH) await compare(guarded, bytes, PASSWORD)
    await compare(guarded, request('auth', 'bad') + request('get', 'a'), PASSWORD, request('auth', PASSWORD))
  })

  test('random sequences of protocol fragments', async () => {
    const random = createSimRandom(20_260_704)
    for (let round = 0; round < RANDOM_STREAMS; round++) {
      const stream = Array.from({ length: random.between(1, 12) }, () => random.pick(FRAGMENTS)).join('')
      const client = connectStubbed(createStubServer(REDIS_COMMANDS), makeExecutor())
      client.receive(stream)
      assert.equal(client.take(), await exchangeAndClose(open.endpoint, stream), JSON.stringify(stream))
    }
  })

  test('an HTTP request from a web page', async () => {
    for (const bytes of CROSS_PROTOCOL) await compare(open, bytes)
  })
})
