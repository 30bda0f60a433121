/** Transactions, WATCH, CLIENT REPLY and pauses on one connection: what it forwards, when, and what it replies. */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { encodeRequest } from '../../../test/compatibility/differential/resp-request.ts'
import {
  connectStubbed,
  createStubServer,
  type StubConnection,
} from '../../../test/compatibility/differential/stub-connection.ts'
import type { ByteString } from '../../base/bytes.ts'
import { kvCommands } from '../../state/keys/command-table.ts'
import { error, NIL_ARRAY, OK, type Reply } from '../../state/keys/reply.ts'
import { TRANSACTION_COMMANDS_MAX } from '../../state/keys/transactions/transaction-limits.ts'
import type { CatalogEntry } from '../command-catalog.ts'
import type { DataRequest } from '../data-request.ts'
import { REDIS_COMMANDS } from '../redis-commands.ts'
import { ClientTransaction, TRANSACTION_BYTES_MAX, WATCHED_BYTES_MAX } from './client-transaction.ts'

type Asked = { readonly request: DataRequest; readonly respond: (reply: Reply) => void }

const words = (...lines: string[]): ByteString => lines.map((line) => encodeRequest(line.split(' '))).join('')

function connect(): {
  readonly client: StubConnection
  readonly server: ReturnType<typeof createStubServer>
  readonly asked: Asked[]
  readonly names: () => string[]
  readonly answer: (reply: Reply) => ByteString
} {
  const asked: Asked[] = []
  const server = createStubServer(REDIS_COMMANDS)
  const client = connectStubbed(server, (request, respond) => asked.push({ request, respond }), {
    transact: (request, respond) => asked.push({ request, respond }),
  })
  return {
    client,
    server,
    asked,
    names: () => asked.map(({ request }) => (request.kind === 'command' ? request.info.name : 'transaction')),
    answer: (reply) => {
      const next = asked.shift()
      assert.ok(next !== undefined)
      next.respond(reply)
      client.endTurn()
      return client.take()
    },
  }
}

describe('EXEC', () => {
  test('forwards the queued commands and the watched keys as one request', () => {
    const { client, asked, names, answer } = connect()
    client.receive(words('watch a b', 'multi', 'set a 1', 'get b', 'exec', 'get c'))
    // Commands after WATCH wait until the revisions are known.
    assert.deepEqual(names(), ['holdfast.revisions'])
    answer([7, null])
    assert.deepEqual(asked[0]?.request.kind === 'command' && asked[0].request.args, ['holdfast.watch', 'b'])
    assert.equal(answer([9]), '+OK\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n')
    assert.deepEqual(names(), ['transaction', 'get'])
    const request = asked[0]?.request
    assert.ok(request?.kind === 'transaction')
    assert.deepEqual(request.watches, [
      { key: 'a', revision: 7 },
      { key: 'b', revision: 9 },
    ])
    assert.deepEqual(
      request.commands.map(({ args }) => args),
      [
        ['set', 'a', '1'],
        ['get', 'b'],
      ],
    )
    assert.equal(answer([OK, 'x']), '*2\r\n+OK\r\n$1\r\nx\r\n')
  })

  test('replies with a nil array if a watched key changed, and clears the watches', () => {
    const { client, asked, answer } = connect()
    client.receive(words('watch a', 'multi', 'ping', 'exec', 'multi', 'get a', 'exec'))
    answer([1])
    assert.equal(asked.length, 1)
    assert.equal(answer(NIL_ARRAY), '*-1\r\n+OK\r\n+QUEUED\r\n')
    const request = asked[0]?.request
    assert.ok(request?.kind === 'transaction')
    assert.deepEqual(request.watches, [])
  })

  test('runs connection commands in queue order, before later requests are read', () => {
    const { client, names, answer } = connect()
    client.receive(words('multi', 'set a 1', 'client setname n', 'hello 3', 'get a', 'exec', 'get b'))
    assert.deepEqual(names(), ['transaction'])
    client.take()
    const reply = answer([OK, '1'])
    assert.ok(reply.startsWith('*4\r\n+OK\r\n+OK\r\n*14\r\n'))
    assert.ok(reply.endsWith('$1\r\n1\r\n'))
    assert.deepEqual(names(), ['get'])
    // The connection uses RESP3 after the transaction.
    assert.equal(answer(null), '_\r\n')
  })

  test('replies with the error if the state machine refuses the whole transaction', () => {
    const { client, answer } = connect()
    client.receive(words('multi', 'set a 1', 'ping', 'exec'))
    client.take()
    assert.equal(answer(error('CLUSTERDOWN no leader')), '-CLUSTERDOWN no leader\r\n')
  })

  test('a transaction holds a million commands, and one more aborts it', () => {
    const transaction = new ClientTransaction<CatalogEntry>()
    const entry = { info: kvCommands.get('incr')?.info } as CatalogEntry
    const args = ['incr', 'a']
    transaction.begin()
    for (let count = 0; count < TRANSACTION_COMMANDS_MAX; count++) transaction.add(entry, args)
    assert.equal(transaction.queuedCommands, 1_048_576)
    assert.ok(transaction.heldBytes > 64 * 1_048_576, 'tiny commands count against the memory budget')
    assert.match(JSON.stringify(transaction.add(entry, args)), /at most 1048576 commands/)
    assert.deepEqual(transaction.take(), { queue: [], watches: [], isAborted: true })
  })

  test('a transaction over the byte limit is refused and nothing is executed', () => {
    const { client, asked } = connect()
    const request = encodeRequest(['set', 'a', 'v'.repeat(TRANSACTION_BYTES_MAX / 4)])
    client.receive(words('multi'))
    for (let count = 0; count < 4; count++) client.receive(request)
    client.receive(words('exec', 'exec'))
    assert.match(
      client.take(),
      /QUEUED\r\n-ERR a transaction has at most 134217728 bytes[^]*\r\n-EXECABORT[^]*\r\n-ERR EXEC without MULTI/,
    )
    assert.equal(asked.length, 0)
  })

  test('a WATCH over the key limit is refused, and earlier watches remain', () => {
    const { client, answer } = connect()
    client.receive(words('watch a'))
    assert.equal(answer([1]), '+OK\r\n')
    client.receive(encodeRequest(['watch', 'k'.repeat(WATCHED_BYTES_MAX)]))
    assert.match(client.take(), /^-ERR a connection watches at most 1048576 keys of 16777216 bytes/)
    client.receive(words('watch a'))
    assert.equal(client.take(), '+OK\r\n')
  })

  test('a failed WATCH adds no watched keys', () => {
    const { client, asked, answer } = connect()
    client.receive(words('watch a', 'multi', 'get a', 'exec'))
    assert.match(answer(error('CLUSTERDOWN no leader')), /^-CLUSTERDOWN/)
    assert.ok(asked[0]?.request.kind === 'transaction')
    assert.deepEqual(asked[0].request.watches, [])
  })

  test('CLIENT LIST shows how many commands are queued', () => {
    const { client, server } = connect()
    client.receive(words('multi', 'get a', 'get b'))
    client.take()
    const other = connectStubbed(server, () => undefined)
    other.receive(words('client list'))
    assert.match(other.take(), / flags=x [^\n]* multi=2 /)
  })
})

describe('CLIENT REPLY', () => {
  test('delayed replies are suppressed too', () => {
    const { client, answer } = connect()
    client.receive(words('client reply skip', 'get a', 'get b'))
    assert.equal(answer('first'), '')
    assert.equal(answer('second'), '$6\r\nsecond\r\n')
  })
})

describe('CLIENT PAUSE', () => {
  test('WRITE holds writes, EXEC and the commands after them until the pause ends', () => {
    const { client, server, names } = connect()
    client.receive(words('client pause 1000 write', 'get a', 'set a 1', 'get b'))
    assert.deepEqual(names(), ['get'])
    server.nowMs += 999
    client.receive(words('get c'))
    assert.deepEqual(names(), ['get'])
    server.nowMs += 1
    server.unpauseClients()
    client.endTurn()
    assert.deepEqual(names(), ['get', 'set', 'get', 'get'])
  })

  test('ALL holds every command of other clients, and CLIENT UNPAUSE ends it', () => {
    const { client, server, names } = connect()
    const other = connectStubbed(server, () => undefined)
    other.receive(words('client pause 1000'))
    client.receive(words('ping', 'get a'))
    assert.equal(client.take(), '')
    other.receive(words('client unpause'))
    client.endTurn()
    assert.equal(client.take(), '+PONG\r\n')
    assert.deepEqual(names(), ['get'])
  })

  test('a connection that closes during the pause is not resumed', () => {
    const { client, server, names } = connect()
    client.receive(words('client pause 1000', 'set a 1'))
    client.connection.closed()
    server.unpauseClients()
    client.endTurn()
    assert.deepEqual(names(), [])
  })
})
