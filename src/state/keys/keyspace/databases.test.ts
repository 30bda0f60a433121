import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createKvClient, showReply } from '../../../../test/support/kv-client.ts'
import { checkKeyRecords } from '../../../../test/support/kv-invariants.ts'
import { RecordReplay } from '../replay/replay-records.ts'
import { FLUSH_TOO_LARGE } from './flush.ts'
import { readCounts } from './key-counts.ts'

function begin() {
  const client = createKvClient()
  const call = (database: number, line: string) => {
    client.database = database
    return showReply(client.call(...line.split(' ')))
  }
  const records = () => new Map(client.host.records().map(({ key, value }) => [key, value]))
  const counts = (database: number) => readCounts((key) => records().get(key) ?? null, database)
  return { client, call, counts }
}

test('each database has its own keys, counts and expiries', () => {
  const { client, call, counts } = begin()
  for (let database = 0; database < 16; database++) call(database, `set k v${database} px ${100 + database}`)
  call(15, 'set only 1')
  assert.equal(call(7, 'mget k only'), '["v7", (nil)]')
  assert.equal(call(7, 'keys *'), '["k"]')
  assert.equal(call(7, 'scan 0'), '["0", ["k"]]')
  assert.equal(call(7, 'randomkey'), '"k"')
  assert.deepEqual(counts(15), { keys: 2, expiring: 1, expirySumMs: client.timeMs + 115 })
  client.timeMs += 107
  assert.equal(client.maintain({ kind: 'expireDue', limit: 100 }), 8)
  assert.deepEqual([call(7, 'dbsize'), call(8, 'dbsize')], ['0', '1'])
  checkKeyRecords(client.host.records())
})

test('MOVE and COPY take the value and its expiry to another database', () => {
  const { client, call } = begin()
  call(1, 'hset h a 1')
  call(1, 'pexpire h 5000')
  assert.deepEqual([call(1, 'copy h h db 2'), call(1, 'move h 2'), call(1, 'move h 3')], ['1', '0', '1'])
  call(2, 'hset h a 2')
  assert.deepEqual(
    [1, 2, 3].map((database) => call(database, 'hget h a')),
    ['(nil)', '"2"', '"1"'],
  )
  assert.equal(call(3, 'pttl h'), '5000')
  checkKeyRecords(client.host.records())
})

test('FLUSHDB clears only the selected database, and FLUSHALL clears all of them', () => {
  const { client, call, counts } = begin()
  for (const database of [0, 1, 2]) call(database, 'set k v ex 100')
  assert.equal(call(0, 'flushdb'), 'OK')
  assert.deepEqual(
    [0, 1, 2].map((database) => call(database, 'exists k')),
    ['0', '1', '1'],
  )
  checkKeyRecords(client.host.records())
  assert.equal(call(5, 'flushall'), 'OK')
  assert.deepEqual(counts(1), { keys: 0, expiring: 0, expirySumMs: 0 })
  assert.equal(call(2, 'exists k'), '0')
})

test('a single FLUSHDB command clears a large database only if all other databases are empty', () => {
  const { client, call } = begin()
  call(1, `mset ${Array.from({ length: 10_001 }, (_, at) => `k${at} v`).join(' ')}`)
  call(0, 'set other v')
  client.database = 1
  assert.deepEqual(client.call('flushdb'), FLUSH_TOO_LARGE)
  assert.equal(call(1, 'dbsize'), '10001')
  call(0, 'del other')
  assert.deepEqual([call(1, 'flushdb'), call(1, 'dbsize')], ['OK', '0'])
})

test('a flush aborts the watch of an absent key only if the key was written', () => {
  for (const [between, expected] of [
    [[], '[1]'],
    [['set x 1'], '(nil)'],
    [['set x 1', 'del x'], '(nil)'],
  ] as const) {
    const { client, call } = begin()
    const [revision] = client.call('holdfast.watch', 'x') as [number]
    for (const line of [...between, 'flushall']) call(0, line)
    assert.equal(showReply(client.transact([['incr', 'n']], [{ key: 'x', revision }])), expected)
    checkKeyRecords(client.host.records())
  }
})

test('an expiry time beyond 53 bits is accepted up to the limit of Redis', () => {
  const { call } = begin()
  assert.equal(call(0, 'set k v px 9007199254740991'), 'OK')
  assert.equal(call(0, 'pexpiretime k'), '9007199254740991')
  assert.match(call(0, 'set k v px 9223372036854775807'), /invalid expire time/)
})

test('log entries of cluster version 2 keep their results and stored bytes', () => {
  const { client } = begin()
  const run = (line: string) => {
    const context = { timeMs: client.timeMs, seed: 1, machineVersion: 2, scope: '' }
    return showReply(
      client.host.execute({ kind: 'client', args: line.split(' '), session: null }, context).reply,
    )
  }
  assert.equal(run('set k v ex 9'), 'OK')
  for (const line of ['move k 1', 'copy k j db 1', 'swapdb 0 1'])
    assert.match(run(line), /DB index is out of range/)
  assert.match(run('set k v px 9007199254740991'), /invalid expire time/)
  assert.deepEqual(
    client.host.records().map(({ key }) => key.slice(0, key[0] === '\0' ? 2 : 1)),
    ['\0c', '\0v', 'd', 'x'],
  )
  assert.equal(client.call('persist', 'k'), 1, 'an uncounted expiry is not subtracted')
  checkKeyRecords(client.host.records())
})

test('keys restored from a backup return to their databases', () => {
  const { client, call } = begin()
  call(0, 'set a 0')
  call(4, 'set a 4')
  call(9, `hset h f ${'x'.repeat(100)}`)
  const target = createKvClient()
  const replay = new RecordReplay('', null)
  const records = client.host.records().filter(({ key }) => !key.startsWith('\0'))
  for (const [name = '', ...args] of records.flatMap((record) => replay.commandsFor(record))) {
    if (name === 'SELECT') target.database = Number(args[0])
    else target.call(name.toLowerCase(), ...args)
  }
  const read = (database: number, ...args: string[]) => Object.assign(target, { database }).call(...args)
  assert.deepEqual([read(0, 'get', 'a'), read(4, 'get', 'a'), read(9, 'hstrlen', 'h', 'f')], ['0', '4', 100])
})
