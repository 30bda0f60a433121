import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import fc from 'fast-check'
import { encodeRequest } from '../../test/compatibility/differential/resp-request.ts'
import {
  connectStubbed,
  createStubServer,
  type Executor,
  type StubConnection,
} from '../../test/compatibility/differential/stub-connection.ts'
import type { ByteString } from '../base/bytes.ts'
import { OK, type Reply } from '../state/keys/reply.ts'
import { REDIS_COMMANDS } from './redis-commands.ts'
import { REQUESTS_PER_TURN } from './redis-connection.ts'
import { encodeReply } from './resp/resp-encoder.ts'

type Call = { readonly args: readonly ByteString[]; readonly respond: (reply: Reply) => void }

const request = (...args: string[]): ByteString => encodeRequest(args)
const echoKey: Executor = ({ args }, respond) => respond(args[1] ?? null)

function connectDeferred(limits: Parameters<typeof connectStubbed>[2] = {}): {
  client: StubConnection
  calls: Call[]
} {
  const calls: Call[] = []
  const server = createStubServer(REDIS_COMMANDS)
  const client = connectStubbed(server, ({ args }, respond) => calls.push({ args, respond }), limits)
  return { client, calls }
}

describe('Redis connection: order of replies', () => {
  test('synchronous replies to a pipeline are sent in one write', () => {
    const client = connectStubbed(createStubServer(REDIS_COMMANDS), echoKey)
    client.receive(request('GET', 'a') + request('PING') + request('nosuch') + request('get', 'b'))
    assert.deepEqual(client.writes, [
      "$1\r\na\r\n+PONG\r\n-ERR unknown command 'nosuch', with args beginning with: \r\n$1\r\nb\r\n",
    ])
  })

  test('the state machine gets the name in lower case and the arguments as sent', () => {
    const { client, calls } = connectDeferred()
    client.receive(request('GeT', 'KEY'))
    assert.deepEqual(calls[0]?.args, ['get', 'KEY'])
  })

  test('asynchronous replies are sent in request order, in one write per event loop turn', () => {
    const { client, calls } = connectDeferred()
    client.receive(request('GET', 'a') + request('GET', 'b') + request('PING') + request('GET', 'c'))
    assert.equal(client.connection.pendingReplies, 4)
    calls[2]?.respond('C')
    calls[1]?.respond('B')
    client.endTurn()
    assert.deepEqual(client.writes, [])
    calls[0]?.respond('A')
    assert.deepEqual(client.writes, [])
    client.endTurn()
    assert.deepEqual(client.writes, ['$1\r\nA\r\n$1\r\nB\r\n+PONG\r\n$1\r\nC\r\n'])
    assert.equal(client.connection.pendingReplies, 0)
  })

  test('a reply uses the RESP version that was active at its request', () => {
    const { client, calls } = connectDeferred()
    client.receive(request('GET', 'a') + request('HELLO', '3') + request('GET', 'b'))
    calls[0]?.respond(null)
    calls[1]?.respond(null)
    client.endTurn()
    assert.match(client.take(), /^\$-1\r\n%7\r\n[^_]*_\r\n$/)
  })

  test('a second reply to one request fails an assertion', () => {
    const { client, calls } = connectDeferred()
    client.receive(request('GET', 'a') + request('GET', 'b'))
    calls[1]?.respond('B')
    assert.throws(() => calls[1]?.respond('B'), /answered twice/)
    calls[0]?.respond('A')
    assert.throws(() => calls[0]?.respond('A'), /answered twice/)
  })

  test('the order and timing of completions never change the order of replies', () => {
    const scenario = fc.array(fc.record({ delay: fc.nat(5), cut: fc.nat(50) }), {
      minLength: 1,
      maxLength: 40,
    })
    fc.assert(
      fc.property(scenario, (steps) => {
        const waiting: { dueAt: number; key: string; respond: (reply: Reply) => void }[] = []
        let turn = 0
        const execute: Executor = ({ args }, respond) => {
          const key = args[1] as string
          const delay = steps[Number(key)]?.delay ?? 0
          if (delay === 0) respond(key)
          else waiting.push({ dueAt: turn + delay, key, respond })
        }
        const client = connectStubbed(createStubServer(REDIS_COMMANDS), execute, { maxPipelined: 4 })
        const stream = steps.map((_step, index) => request('GET', String(index))).join('')
        let at = 0
        while (at < stream.length || waiting.length > 0 || client.connection.pendingReplies > 0) {
          const size = 1 + (steps[turn % steps.length]?.cut ?? 0)
          if (at < stream.length) client.receive(stream.slice(at, at + size))
          at += size
          turn++
          for (const late of waiting.filter(({ dueAt }) => dueAt <= turn)) {
            waiting.splice(waiting.indexOf(late), 1)
            late.respond(late.key)
          }
          client.endTurn()
          assert.ok(client.connection.pendingReplies <= 4)
          assert.ok(turn < 10_000)
        }
        for (let rest = 0; rest < 100; rest++) client.endTurn()
        assert.equal(waiting.length, 0)
        assert.equal(client.take(), steps.map((_step, index) => encodeReply(String(index), 2)).join(''))
      }),
      { seed: 20_260_703, numRuns: 300 },
    )
  })
})

describe('Redis connection: fast-path reads', () => {
  function connectKnowing(known: Record<string, Reply>) {
    const calls: Call[] = []
    const server = createStubServer(REDIS_COMMANDS)
    const world = { server, calls, permissions: 0 }
    const client = connectStubbed(server, ({ args }, respond) => calls.push({ args, respond }), {
      immediateReads: () => {
        world.permissions += 1
        return {
          read: (command) => (command.kind === 'client' ? known[command.args[1] as string] : undefined),
        }
      },
    })
    return Object.assign(world, { client })
  }

  test('the reads of a chunk share one fast-path check and one socket write, and each is counted', () => {
    const world = connectKnowing({ a: 'A', b: null })
    world.client.receive(request('get', 'a') + request('PING') + request('GET', 'b'))
    assert.deepEqual(world.client.writes, ['$1\r\nA\r\n+PONG\r\n$-1\r\n'])
    assert.equal(world.permissions, 1)
    assert.equal(world.server.statistics.commands.find(([name]) => name === 'get')?.[1].calls, 2)
    world.client.receive(request('get', 'a'))
    assert.equal(world.permissions, 2)
    assert.deepEqual(world.calls, [])
  })

  test('requests after a slow-path request take the slow path too', () => {
    for (const first of [request('SET', 'b', '1'), request('GET', 'unknown')]) {
      const world = connectKnowing({ a: 'A' })
      world.client.receive(request('GET', 'a') + first + request('GET', 'a'))
      assert.deepEqual(world.client.writes, ['$1\r\nA\r\n'])
      assert.equal(world.calls.length, 2)
      world.calls[1]?.respond('newer')
      world.calls[0]?.respond(null)
      world.client.endTurn()
      assert.deepEqual(world.client.writes.at(-1), '$-1\r\n$5\r\nnewer\r\n')
    }
  })

  test('the fast path is not used inside a transaction', () => {
    const world = connectKnowing({ a: 'A' })
    world.client.receive(request('MULTI') + request('GET', 'a'))
    assert.deepEqual(world.client.writes, ['+OK\r\n+QUEUED\r\n'])
  })
})

describe('Redis connection: back-pressure', () => {
  test('stops reading at the limit of pending replies, and resumes at half of it', () => {
    const { client, calls } = connectDeferred({ maxPipelined: 4 })
    client.receive(request('GET', 'k').repeat(10))
    assert.equal(calls.length, 4)
    assert.equal(client.connection.wantsPause, true)
    client.receive(request('GET', 'k'))
    assert.equal(calls.length, 4)
    calls[0]?.respond(1)
    client.endTurn()
    assert.equal(calls.length, 4)
    calls[1]?.respond(1)
    client.endTurn()
    assert.equal(calls.length, 6)
    for (let index = 2; index < 11; index++) {
      calls[index]?.respond(1)
      client.endTurn()
    }
    assert.equal(client.take(), ':1\r\n'.repeat(11))
    assert.equal(client.connection.wantsPause, false)
    assert.equal(client.events.filter((event) => event === 'pause').length, client.events.length / 2)
  })

  test('holds replies back while the client does not read', () => {
    const { client, calls } = connectDeferred({ maxOutputBytes: 1000 })
    const value = 'v'.repeat(600)
    client.receive(request('GET', 'k').repeat(6))
    for (const call of calls) call.respond(value)
    client.bufferedBytes = 1212
    client.endTurn()
    assert.equal(client.take(), encodeReply(value, 2).repeat(2))
    assert.equal(client.connection.pendingReplies, 4)
    client.endTurn()
    assert.equal(client.take(), '')
    client.bufferedBytes = 0
    client.connection.drained()
    client.endTurn()
    client.endTurn()
    assert.equal(client.take(), encodeReply(value, 2).repeat(4))
  })

  test('stops reading while the client does not read', () => {
    let executed = 0
    const execute: Executor = (_command, respond) => {
      executed++
      respond('v'.repeat(600))
    }
    const client = connectStubbed(createStubServer(REDIS_COMMANDS), execute, { maxOutputBytes: 1000 })
    client.bufferedBytes = 900
    client.receive(request('GET', 'k').repeat(10))
    assert.equal(executed, 1)
    assert.deepEqual(client.events, ['pause'])
    client.bufferedBytes = 0
    client.connection.drained()
    assert.equal(executed, 3)
    for (let turn = 0; turn < 10; turn++) client.endTurn()
    assert.equal(executed, 10)
    assert.equal(client.events.at(-1), 'resume')
  })

  test('yields to other connections after many consecutive requests', () => {
    const client = connectStubbed(createStubServer(REDIS_COMMANDS), echoKey)
    client.receive(request('PING').repeat(2 * REQUESTS_PER_TURN + 1))
    for (const answers of [REQUESTS_PER_TURN, REQUESTS_PER_TURN, 1]) {
      assert.equal(client.take(), '+PONG\r\n'.repeat(answers))
      assert.equal(client.connection.pendingReplies, 0)
      assert.equal(
        client.connection.isQuiescent,
        answers === 1,
        'the connection must stay open while buffered requests remain',
      )
      client.endTurn()
    }
    assert.deepEqual(client.events, ['pause', 'resume', 'pause', 'resume'])
    assert.equal(client.isWaiting, false)
  })

  test('is not quiescent while a reply awaits its flush', () => {
    const responders: Parameters<Executor>[1][] = []
    const client = connectStubbed(createStubServer(REDIS_COMMANDS), (_command, respond) => {
      responders.push(respond)
    })
    client.receive(request('RPOP', 'q'))
    responders[0]?.('job')
    assert.deepEqual([client.connection.isQuiescent, client.take()], [false, ''])
    client.endTurn()
    assert.deepEqual([client.connection.isQuiescent, client.take()], [true, encodeReply('job', 2)])
  })

  test('very large replies are written in parts', () => {
    const value = 'v'.repeat(200_000)
    const client = connectStubbed(createStubServer(REDIS_COMMANDS), (_command, respond) => {
      respond(new Array(10).fill(value))
    })
    client.receive(request('MGET', 'k') + request('PING'))
    for (let turn = 0; turn < 20; turn++) client.endTurn()
    assert.ok(client.writes.length >= 4)
    assert.equal(client.take(), `${encodeReply(new Array(10).fill(value), 2)}+PONG\r\n`)
  })

  test('an unauthenticated client that sends without reading is disconnected', () => {
    const client = connectStubbed(createStubServer(REDIS_COMMANDS, 'secret'), echoKey)
    client.receive(request('GET', 'k'))
    client.bufferedBytes = 1025
    client.receive(request('GET', 'k'))
    assert.deepEqual(client.events, ['destroy'])
  })
})

describe('Redis connection: closing', () => {
  test('QUIT replies after earlier replies, ignores later requests, then closes', () => {
    const { client, calls } = connectDeferred()
    client.receive(request('GET', 'a') + request('QUIT') + request('GET', 'b'))
    client.endTurn()
    assert.deepEqual(client.events, [])
    calls[0]?.respond(1)
    client.endTurn()
    assert.equal(client.take(), ':1\r\n+OK\r\n')
    assert.deepEqual(client.events, ['end'])
    assert.equal(calls.length, 1)
    client.receive(request('GET', 'c'))
    assert.equal(calls.length, 1)
  })

  test('a protocol error is reported after earlier replies, then the connection closes', () => {
    const { client, calls } = connectDeferred()
    client.receive(`${request('GET', 'a')}*x\r\n${request('GET', 'b')}`)
    calls[0]?.respond(1)
    client.endTurn()
    assert.equal(client.take(), ':1\r\n-ERR Protocol error: invalid multibulk length\r\n')
    assert.deepEqual(client.events, ['end'])
  })

  test('an HTTP request from a web page is disconnected without a reply', () => {
    for (const line of ['POST / HTTP/1.1\r\n', 'Host: example\r\n']) {
      const client = connectStubbed(createStubServer(REDIS_COMMANDS), echoKey)
      client.receive(`${request('GET', 'a')}${line}${request('GET', 'b')}`)
      assert.deepEqual(client.events, ['destroy'])
      assert.equal(client.take(), '')
    }
  })

  test('a half-closed client gets every reply before the connection closes', () => {
    const { client, calls } = connectDeferred()
    client.receive(`${request('GET', 'a')}${request('GET', 'b')}*2\r\n$3\r\nGE`)
    client.connection.inputEnded()
    calls[1]?.respond(2)
    client.endTurn()
    assert.deepEqual([client.take(), client.events], ['', []])
    calls[0]?.respond(1)
    client.endTurn()
    assert.equal(client.take(), ':1\r\n:2\r\n')
    assert.deepEqual(client.events, ['end'])
    assert.equal(calls.length, 2)
  })

  test('a half-closed client without pending replies is closed at once', () => {
    const { client } = connectDeferred()
    client.connection.inputEnded()
    assert.deepEqual(client.events, ['end'])
  })

  test('requests held at the limit of pending replies run without further input', () => {
    const { client, calls } = connectDeferred({ maxPipelined: 2 })
    client.receive(request('GET', 'a').repeat(5))
    client.connection.inputEnded()
    for (let at = 0; at < 5; at++) {
      assert.ok(!client.events.includes('end'), `closed after ${at} of 5`)
      calls[at]?.respond(at)
      client.endTurn()
    }
    assert.equal(client.take(), ':0\r\n:1\r\n:2\r\n:3\r\n:4\r\n')
    assert.equal(client.events.at(-1), 'end')
  })

  test('replies that arrive after the socket has closed are dropped', () => {
    const { client, calls } = connectDeferred()
    client.receive(request('GET', 'a') + request('GET', 'b'))
    client.connection.closed()
    calls[1]?.respond(OK)
    calls[0]?.respond(OK)
    client.endTurn()
    assert.equal(client.take(), '')
    assert.deepEqual(client.events, [])
  })
})

describe('Redis connection: authentication', () => {
  const NOAUTH = '-NOAUTH Authentication required.\r\n'

  test('only AUTH, HELLO, RESET and QUIT are allowed before authentication', async () => {
    const server = createStubServer(REDIS_COMMANDS, 'secret')
    const client = connectStubbed(server, echoKey)
    client.receive(request('GET', 'a') + request('PING') + request('CLIENT', 'ID') + request('INFO'))
    assert.equal(client.take(), NOAUTH.repeat(4))
    client.receive(request('AUTH', 'wrong') + request('AUTH', 'someone', 'secret'))
    await client.settle()
    assert.equal(
      client.take(),
      '-WRONGPASS invalid username-password pair or user is disabled.\r\n'.repeat(2),
    )
    client.receive(request('AUTH', 'secret') + request('GET', 'a') + request('RESET') + request('GET', 'a'))
    assert.equal(client.take(), `+OK\r\n$1\r\na\r\n+RESET\r\n${NOAUTH}`)
    client.receive(request('HELLO', '2', 'AUTH', 'default', 'secret') + request('PING'))
    assert.match(client.take(), /standalone[^]*\+PONG\r\n$/)
    client.receive(request('QUIT'))
    // The socket was paused while the unknown user was looked up.
    assert.deepEqual(client.events, ['pause', 'resume', 'end'])
  })

  test('AUTH lifts the parser limits for later requests in the same chunk', () => {
    const client = connectStubbed(createStubServer(REDIS_COMMANDS, 'secret'), echoKey)
    client.receive(request('AUTH', 'secret') + request('MGET', ...new Array(20).fill('k')))
    assert.equal(client.take(), '+OK\r\n$1\r\nk\r\n')
  })

  test('setting a password does not lock out existing connections', () => {
    const server = createStubServer(REDIS_COMMANDS)
    const early = connectStubbed(server, echoKey)
    early.receive(request('CONFIG', 'SET', 'requirepass', 'x') + request('PING'))
    assert.equal(early.take(), '+OK\r\n+PONG\r\n')
    const late = connectStubbed(server, echoKey)
    late.receive(request('PING'))
    assert.equal(late.take(), NOAUTH)
  })
})
