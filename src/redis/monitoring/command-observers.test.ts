/** Client tracking, MONITOR and the hit counters on one node, without a state machine. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { encodeRequest } from '../../../test/compatibility/differential/resp-request.ts'
import { connectStubbed, createStubServer } from '../../../test/compatibility/differential/stub-connection.ts'
import { OK, type Reply } from '../../state/keys/reply.ts'
import { REDIS_COMMANDS } from '../redis-commands.ts'

const invalidation = (key: string): string => `>2\r\n$10\r\ninvalidate\r\n*1\r\n$${key.length}\r\n${key}\r\n`
const ALL_INVALID = '>2\r\n$10\r\ninvalidate\r\n_\r\n'

function setUp() {
  const server = createStubServer(REDIS_COMMANDS)
  const connect = () => {
    /** Data commands get the next of `replies`, or wait in `held` while `isHeld` is set. */
    const state = { isHeld: false, held: [] as ((reply: Reply) => void)[], replies: [] as Reply[] }
    const client = connectStubbed(
      server,
      (_command, respond) =>
        state.isHeld ? state.held.push(respond) : respond(state.replies.shift() ?? null),
      { transact: ({ commands }, respond) => respond(commands.map(() => null)) },
    )
    const take = async (): Promise<string> => {
      await client.settle()
      return client.take()
    }
    const call = (...lines: readonly string[]): Promise<string> => {
      for (const line of lines) client.receive(encodeRequest(line.split(' ')))
      return take()
    }
    return { client, state, take, call }
  }
  return { server, connect }
}

test("an invalidation that arrives during a read is sent after that read's reply", async () => {
  const { server, connect } = setUp()
  const { client, state, take, call } = connect()
  await call('HELLO 3', 'CLIENT TRACKING ON')
  state.isHeld = true
  client.receive('GET k\r\n')
  server.tracking.invalidate(['k'])
  client.endTurn()
  assert.equal(client.take(), '')
  state.held[0]?.('old')
  assert.equal(await take(), `$3\r\nold\r\n${invalidation('k')}`)
})

test("a connection's own write invalidates its cache with the reply, before the change event arrives", async () => {
  const { state, call } = setUp().connect()
  await call('HELLO 3', 'CLIENT TRACKING ON', 'GET k')
  state.replies.push(OK)
  assert.equal(await call('SET k 1'), `+OK\r\n${invalidation('k')}`)
})

test("a NOLOOP write that changed nothing does not hide another client's change", async () => {
  const { server, connect } = setUp()
  const { client, state, take, call } = connect()
  await call('HELLO 3', 'CLIENT TRACKING ON NOLOOP', 'GET k')
  state.isHeld = true
  client.receive('SETNX k 1\r\n')
  server.tracking.invalidate(['k'])
  state.held[0]?.(0)
  assert.equal(await take(), `:0\r\n${invalidation('k')}`)
})

test("a transaction's keys are tracked at EXEC, even if it queues CLIENT TRACKING or CACHING", async () => {
  const { server, connect } = setUp()
  const { take, call } = connect()
  assert((await call('HELLO 3', 'MULTI', 'CLIENT TRACKING ON OPTIN', 'GET a', 'EXEC')).endsWith(ALL_INVALID))
  await call('CLIENT CACHING YES', 'MULTI', 'GET b')
  server.tracking.invalidate(['b'])
  await call('EXEC', 'GET c', 'MULTI', 'CLIENT CACHING YES', 'GET d', 'EXEC', 'GET e')
  server.tracking.invalidate(['b', 'c', 'd', 'e'])
  assert.equal(await take(), invalidation('b') + invalidation('d'))
})

test('CLIENT CACHING NO is consumed by the next command, even if that command is rejected', async () => {
  const { server, connect } = setUp()
  const { take, call } = connect()
  await call('HELLO 3', 'CLIENT TRACKING ON OPTOUT', 'CLIENT CACHING NO', 'GET', 'GET k')
  server.tracking.invalidate(['k'])
  assert.equal(await take(), invalidation('k'))
})

test('the tracking table evicts its oldest keys at the key or byte limit, and drops a closed client', async () => {
  const { server, connect } = setUp()
  const { client, call } = connect()
  await call('HELLO 3', 'CLIENT TRACKING ON', 'CONFIG SET tracking-table-max-keys 2', 'GET a', 'GET b')
  assert.equal(await call('GET c'), `_\r\n${invalidation('a')}`)
  await call('CONFIG SET tracking-table-max-keys 0')
  const mebibyte = 'x'.repeat(1024 * 1024)
  const { session } = client.connection
  session.push = () => {}
  for (let at = 0; at < 130; at++)
    server.tracking.remember(session.tracker ?? assert.fail(), [mebibyte.slice(at)])
  assert(server.tracking.totals.keys < 128)
  client.connection.closed()
  assert.deepEqual(server.tracking.totals, { clients: 0, keys: 0, items: 0, prefixes: 0 })
})

test("a user gets no invalidations for unreadable keys, and cannot redirect to another user's connection", async () => {
  const { server, connect } = setUp()
  await connect().call('ACL SETUSER tenant on >secret ~mine:* +@all')
  const { take, call } = connect()
  await call('HELLO 3 AUTH tenant secret')
  assert.match(await call('CLIENT TRACKING ON REDIRECT 1'), /^-NOPERM/)
  await call('CLIENT TRACKING ON BCAST')
  server.tracking.invalidate(['theirs:1', 'mine:1'])
  assert.equal(await take(), invalidation('mine:1'))
})

test('MONITOR shows commands when they execute, escaped and without secrets', async () => {
  const { connect } = setUp()
  const [monitor, { call }] = [connect(), connect()]
  assert.equal(await monitor.call('MONITOR'), '+OK\r\n')
  await call(
    'SET k "\r\n\xff',
    'AUTH default hunter2',
    'HELLO 2 AUTH default hunter2',
    'ACL SETUSER u >hunter2',
  )
  await call('HOLDFAST.BACKUP CREATE s3://hunter2', 'HOLDFAST.ONCE x 1 1 1 AUTH hunter2')
  await call('MULTI', 'SELECT 2', `GET ${'k'.repeat(1_030)}`, 'AUTH default hunter2', 'EXEC')
  const lines = (await monitor.take()).split('\r\n').slice(0, -1)
  assert.equal(lines[0], '+1700000000.123000 [0 127.0.0.1:40002] "SET" "k" "\\"\\r\\n\\xff"')
  assert.deepEqual(
    lines.slice(1).map((line) => line.replace(/^\S+ \[(\d) \S+\]/, '$1').replace(/k{1024}/, 'k')),
    [
      '0 "AUTH" "(redacted)"',
      '0 "HELLO" "(redacted)"',
      '0 "MULTI"',
      '0 "SELECT" "2"',
      '2 "GET" "k... (6 more bytes)"',
      '2 "AUTH" "(redacted)"',
      '2 "EXEC"',
    ],
  )
  await monitor.call('RESET')
  await call('PING')
  assert.equal(await monitor.take(), '')
})

test('MONITOR requires its ACL rule and access to all keys and channels, and ends when they are revoked', async () => {
  const { connect } = setUp()
  const [admin, user] = [connect(), connect()]
  await admin.call('ACL SETUSER watcher on >secret')
  await user.call('AUTH watcher secret')
  for (const rules of ['~* &* +@all', '-@all +@admin', 'resetkeys ~a* +monitor', '%R~* resetchannels']) {
    await admin.call(`ACL SETUSER watcher ${rules}`)
    assert.match(await user.call('MONITOR'), /^-NOPERM/, rules)
  }
  await admin.call('ACL SETUSER watcher &*')
  assert.equal(await user.call('MONITOR'), '+OK\r\n')
  await admin.call('ACL SETUSER watcher -monitor')
  user.client.connection.reauthorize()
  await admin.call('SET k secret')
  assert.deepEqual([await user.take(), user.client.events.at(-1)], ['', 'end'])
})

test('INFO counts hits and misses from the replies of reads', async () => {
  const { state, call } = setUp().connect()
  state.replies.push('v', null, ['v', null, null], 2, -2, OK)
  await call('GET a', 'GET b', 'MGET a b c', 'EXISTS a a b', 'TTL b', 'SET a v', 'MULTI', 'GET b', 'EXEC')
  assert.match(await call('INFO stats'), /keyspace_hits:4\r\nkeyspace_misses:6\r/)
  assert.match(await call('CONFIG RESETSTAT', 'INFO stats'), /keyspace_hits:0\r\nkeyspace_misses:0\r/)
})
