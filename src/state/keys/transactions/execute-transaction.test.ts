/** A transaction has the effect of its commands in sequence, or no effect. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { createKvClient, type KvClient, TEST_START_MS } from '../../../../test/support/kv-client.ts'
import { checkKeyRecords } from '../../../../test/support/kv-invariants.ts'
import { NIL_ARRAY, OK, type Reply } from '../reply.ts'
import { TOMBSTONE_MS } from '../transaction.ts'

const key = fc.constantFrom('a', 'b', '{b}2', 'h', '')
const field = fc.constantFrom('f', 'g', 'h', 'i')
const value = fc.constantFrom('', '0', '12', 'text')
const command = fc.oneof(
  fc.tuple(fc.constant('set'), key, value),
  fc.tuple(fc.constant('set'), key, value, fc.constant('px'), fc.constantFrom('1', '50')),
  fc.tuple(fc.constant('get'), key),
  fc.tuple(fc.constant('append'), key, value),
  fc.tuple(fc.constant('incr'), key),
  fc.tuple(fc.constantFrom('mget', 'del', 'exists'), key, key),
  fc.tuple(fc.constant('pexpire'), key, fc.constantFrom('0', '50')),
  fc.tuple(fc.constant('keys'), fc.constant('*')),
  fc.tuple(fc.constant('dbsize')),
  fc.tuple(fc.constant('scan'), fc.constant('0'), fc.constant('count'), fc.constantFrom('1', '3')),
  fc.tuple(fc.constant('hset'), key, field, value, field, value),
  fc.tuple(fc.constant('hget'), key, field),
  fc.tuple(fc.constant('hdel'), key, field, field),
  fc.tuple(fc.constant('hgetall'), key),
  fc.tuple(fc.constantFrom('rename', 'renamenx'), key, key),
  fc.tuple(fc.constant('copy'), key, key, fc.constantFrom('replace', 'replace')),
  fc.tuple(fc.constant('get')),
  { weight: 1, arbitrary: fc.tuple(fc.constant('flushall')) },
) as fc.Arbitrary<string[]>
const commands = fc.array(command, { minLength: 1, maxLength: 30 })

function isNotAnArray(reply: Reply): boolean {
  return !Array.isArray(reply)
}

test('a transaction has the same replies and writes as its commands run one by one, and needs few fetch rounds', () => {
  const property = fc.property(commands, commands, (before, together) => {
    const [apart, warm, cold] = [createKvClient(), createKvClient(), createKvClient({ isCold: true })]
    for (const client of [apart, warm, cold]) for (const args of before) client.log(args)
    for (const client of [apart, warm, cold]) client.timeMs += 10
    const expected = together.map((args) => apart.log(args))
    assert.deepEqual(warm.transact(together), expected)
    assert.deepEqual(cold.transact(together), expected)
    assert(cold.host.rounds <= 8, `${cold.host.rounds} rounds`)
    assert.deepEqual(warm.host.records(), apart.host.records())
    assert.deepEqual(cold.host.records(), apart.host.records())
    checkKeyRecords(warm.host.records())
  })
  fc.assert(property, { seed: 11, numRuns: 400 })
})

test('a chain of hash copies does not cost one fetch round per copy', () => {
  const client = createKvClient({ isCold: true })
  client.log(['hset', 'h0', 'f', 'v'])
  const steps = Array.from({ length: 200 }, (_, at) => ['copy', `h${at}`, `h${at + 1}`, 'replace'])
  assert.deepEqual(
    client.transact(steps),
    steps.map(() => 1),
  )
  assert(client.host.rounds <= 8, `${client.host.rounds} rounds`)
  assert.equal(client.call('hget', 'h200', 'f'), 'v')
})

function watch(client: KvClient, name: string): { readonly key: string; readonly revision: number } {
  const asked = client.call('holdfast.revisions', name) as readonly (number | null)[]
  const revision = asked[0] ?? (client.log(['holdfast.watch', name]) as readonly number[])[0]
  assert(typeof revision === 'number')
  return { key: name, revision }
}

/** Whether EXEC succeeds if `between` runs after WATCH of `k`. */
function succeeds(before: readonly string[][], between: (client: KvClient) => void): boolean {
  const client = createKvClient()
  for (const args of before) client.log(args)
  const watched = watch(client, 'k')
  between(client)
  const reply = client.transact([['set', 'done', '1']], [watched])
  checkKeyRecords(client.host.records())
  const isDone = client.call('get', 'done') === '1'
  assert.deepEqual(reply, isDone ? [OK] : NIL_ARRAY)
  return isDone
}

const log =
  (...steps: readonly (readonly string[])[]) =>
  (client: KvClient): void => {
    for (const args of steps) client.log(args)
  }
const wait =
  (ms: number, isExpiring = false) =>
  (client: KvClient): void => {
    client.timeMs += ms
    if (isExpiring) client.maintain({ kind: 'expireDue', limit: 10 })
  }

test('any change of a watched key aborts the transaction', () => {
  const string = [['set', 'k', 'v']]
  const hash = [['hset', 'k', 'f', 'v']]
  const short = [['set', 'k', 'v', 'px', '10']]
  assert.equal(succeeds(string, log()), true)
  assert.equal(succeeds(string, log(['get', 'k'], ['set', 'other', 'v'], ['hget', 'k', 'f'])), true)
  assert.equal(succeeds(string, log(['set', 'k', 'v'])), false)
  assert.equal(succeeds(string, log(['del', 'k'])), false)
  assert.equal(succeeds(string, log(['del', 'k'], ['set', 'k', 'v'])), false)
  assert.equal(succeeds(string, log(['pexpire', 'k', '1000'])), false)
  assert.equal(succeeds(string, log(['flushall'])), false)
  assert.equal(succeeds(string, log(['set', 'k', 'v', 'nx'], ['msetnx', 'k', 'v'])), true)
  assert.equal(succeeds(string, log(['persist', 'k'], ['getex', 'k', 'persist'])), true)
  assert.equal(succeeds(short, log(['getex', 'k', 'persist'])), false)
  assert.equal(succeeds(hash, log(['hset', 'k', 'f', 'v'])), false)
  assert.equal(succeeds(hash, log(['hdel', 'k', 'nosuch'])), true)
  assert.equal(succeeds(hash, log(['hdel', 'k', 'f'])), false)
  assert.equal(succeeds(short, wait(9)), true)
  assert.equal(succeeds(short, wait(10)), false)
  assert.equal(succeeds(short, wait(10, true)), false)
})

test('creating a watched absent key aborts EXEC, even if it is then deleted or expires', () => {
  const made = ['set', 'k', 'v']
  assert.equal(succeeds([], log()), true)
  assert.equal(succeeds([], log(['del', 'k'], ['get', 'k'])), true)
  assert.equal(succeeds([], log(made)), false)
  assert.equal(succeeds([], log(made, ['del', 'k'])), false)
  assert.equal(succeeds([], log(['hset', 'k', 'f', 'v'], ['hdel', 'k', 'f'])), false)
  const expired = (client: KvClient): void => {
    client.log(['set', 'k', 'v', 'px', '1'])
    wait(5, true)(client)
  }
  assert.equal(succeeds([], expired), false)
  // A key that had expired before WATCH counts as absent, so its deletion is not a change.
  const client = createKvClient()
  client.log(['set', 'k', 'v', 'px', '1'])
  client.timeMs += 1
  const watched = watch(client, 'k')
  client.maintain({ kind: 'expireDue', limit: 10 })
  assert.deepEqual(client.transact([['dbsize']], [watched]), [0])
})

test('two clients watch one absent key: the first to write wins', () => {
  const client = createKvClient()
  const [one, other] = [watch(client, 'k'), watch(client, 'k')]
  assert.equal(one.revision, other.revision)
  assert.deepEqual(client.transact([['set', 'k', '1']], [one]), [OK])
  assert.deepEqual(client.transact([['set', 'k', '2']], [other]), NIL_ARRAY)
  assert.equal(client.call('get', 'k'), '1')
})

test('a tombstone is not counted as a key, and expires', () => {
  const client = createKvClient()
  const watched = watch(client, 'k')
  assert.equal(client.call('dbsize'), 0)
  assert.deepEqual(client.call('keys', '*'), [])
  assert.equal(client.call('exists', 'k'), 0)
  assert.equal(client.call('randomkey'), null)
  client.timeMs = TEST_START_MS + TOMBSTONE_MS
  assert.equal(client.maintain({ kind: 'expireDue', limit: 10 }), 1)
  assert(!client.host.records().some((record) => record.key.startsWith('d')))
  // Once the tombstone has expired, changes can no longer be detected, so EXEC aborts.
  assert.deepEqual(client.transact([['ping']], [watched]), NIL_ARRAY)
})

test('watching again extends a tombstone and keeps its revision', () => {
  const client = createKvClient()
  const first = watch(client, 'k')
  client.timeMs += (TOMBSTONE_MS / 4) * 3
  assert.equal(watch(client, 'k').revision, first.revision)
  client.timeMs += TOMBSTONE_MS / 2
  client.maintain({ kind: 'expireDue', limit: 10 })
  assert.deepEqual(client.transact([['exists', 'k']], [first]), [0])
})

test('a transaction whose replies exceed the size limit is refused and has no effect', () => {
  const client = createKvClient()
  client.log(['set', 'large', 'x'.repeat(40 * 1024 * 1024)])
  const reply = client.transact([['set', 'done', '1'], ...Array.from({ length: 4 }, () => ['get', 'large'])])
  assert(isNotAnArray(reply))
  assert.match(JSON.stringify(reply), /nothing was executed/)
  assert.equal(client.call('exists', 'done'), 0)
})

test('a duplicate of a tagged transaction gets the original reply', () => {
  const client = createKvClient()
  const session = {
    id: 'i'.repeat(16),
    startedMs: TEST_START_MS,
    sequence: 1,
    lowestUnacknowledged: 1,
  }
  const watched = watch(client, 'n')
  const run = (): Reply =>
    client.host.execute(
      {
        kind: 'transaction',
        watches: [watched],
        commands: [['incr', 'n'], ['get', 'n'], ['nosuch']],
        session,
      },
      { timeMs: client.timeMs, seed: 1, machineVersion: 1, scope: '' },
    ).reply
  const first = run()
  assert.deepEqual((first as readonly Reply[]).slice(0, 2), [1, '1'])
  assert.deepEqual(run(), first)
  assert.equal(client.call('get', 'n'), '1')
})

test('a transaction completes even if each cache miss hides the next one', () => {
  const chain = 80
  const results = [false, true].map((isCold) => {
    const client = createKvClient({ isCold })
    for (let at = 0; at <= chain; at++) client.call('hset', `{t}h${at}`, 'f', String(at).repeat(5_000))
    // Until a hash's members are fetched, its copy appears absent, so RENAMENX moves the next hash to that name.
    const commands = Array.from({ length: chain }, (_, at) => [
      ['copy', `{t}h${at}`, `{t}x${at}`],
      ['renamenx', `{t}h${at + 1}`, `{t}x${at}`],
    ]).flat()
    const replies = client.transact(commands)
    if (isCold) assert.ok(client.host.rounds > 64, `${client.host.rounds} rounds`)
    return [replies, client.host.records()]
  })
  assert.deepEqual(results[1], results[0])
})
