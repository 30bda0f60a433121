import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { gunzipSync } from 'node:zlib'
import { createSimRandom, type SimRandom } from '../../../../../sim/world/random.ts'
import { createKvClient, type KvClient, TEST_START_MS } from '../../../../../test/support/kv-client.ts'
import { checkKeyRecords } from '../../../../../test/support/kv-invariants.ts'
import type { KvCommand } from '../../command.ts'
import { RecordReplay } from '../../replay/replay-records.ts'
import { isError, type MapReply, NIL_ARRAY, OK } from '../../reply.ts'
import { splitCommand } from '../../transactions/split-command.ts'

const FIXTURE = new URL('../../../../../test/compatibility/fixtures/field-expiry-1.json.gz', import.meta.url)

/** By field: the value, and the expiry or -1. */
type Model = Map<string, readonly [string, number]>

const clause = (fields: readonly string[]): string[] => ['FIELDS', String(fields.length), ...fields]
const namesOf = (count: number): string[] => Array.from({ length: count }, (_, at) => `f${at}`)

function fill(client: KvClient, fields: readonly string[], ...options: readonly string[]): void {
  const pairs = fields.flatMap((field) => [field, '1'])
  assert.equal(client.call('hsetex', 'h', ...options, 'FIELDS', String(fields.length), ...pairs), 1)
}

function reclaimAll(client: KvClient): void {
  while (client.maintain({ kind: 'expireDue', limit: 200 }) !== 0);
  while (client.maintain({ kind: 'collectGarbage', limit: 200 }) !== 0);
}

function change(client: KvClient, random: SimRandom, model: Model, names: readonly string[]): void {
  const fields = [
    ...new Set(Array.from({ length: random.pick([1, 3, names.length >> 1]) }, () => random.pick(names))),
  ]
  const present = fields.filter((field) => model.has(field))
  const [first] = fields as [string]
  const expireMs = client.timeMs + random.between(1, 300)
  const setExpiry = (timeMs: number): void => {
    for (const field of present) model.set(field, [model.get(field)?.[0] as string, timeMs])
  }
  const kind = random.below(9)
  if (kind === 0) {
    assert.equal(
      client.call('hset', 'h', ...fields.flatMap((field) => [field, '1'])),
      fields.length - present.length,
    )
    for (const field of fields) model.set(field, ['1', -1])
  } else if (kind <= 2) {
    fill(client, fields, 'PXAT', String(expireMs))
    for (const field of fields) model.set(field, ['1', expireMs])
  } else if (kind === 3) {
    client.call('hpexpireat', 'h', String(expireMs), ...clause(fields))
    setExpiry(expireMs)
  } else if (kind === 4) {
    client.call('hpersist', 'h', ...clause(fields))
    setExpiry(-1)
  } else if (kind === 5) {
    assert.equal(client.call('hdel', 'h', ...fields), present.length)
    for (const field of fields) model.delete(field)
  } else if (kind === 6) {
    const [value, timeMs] = model.get(first) ?? ['0', -1]
    assert.equal(client.call('hincrby', 'h', first, '1'), Number(value) + 1)
    model.set(first, [String(Number(value) + 1), timeMs])
  } else if (kind === 7) client.maintain({ kind: random.pick(['expireDue', 'collectGarbage']), limit: 40 })
  else if (model.size > 0) move(client, random)
}

function move(client: KvClient, random: SimRandom): void {
  const other = random.pick(['{h}same', 'other'])
  const there = random.pick([
    ['rename', 'h', other],
    ['copy', 'h', other],
    ['restore', other, '0', client.call('dump', 'h') as string],
  ])
  const replies = client.transact([there, ['pexpire', other, '999999999'], ['rename', other, 'h']])
  assert(Array.isArray(replies) && !replies.some(isError))
}

function checkReads(client: KvClient, model: Model, names: readonly string[]): void {
  const values = new Map([...model].map(([field, [value]]) => [field, value]))
  assert.deepEqual(new Map((client.call('hgetall', 'h') as MapReply).entries), values)
  assert.deepEqual(
    client.call('hmget', 'h', ...names),
    names.map((name) => values.get(name) ?? null),
  )
  assert.deepEqual(
    client.call('hpexpiretime', 'h', ...clause(names)),
    names.map((name) => model.get(name)?.[1] ?? -2),
  )
  assert.deepEqual(
    [client.call('hlen', 'h'), client.call('keys', '*')],
    [model.size, model.size > 0 ? ['h'] : []],
  )
  const [, scanned] = client.call('hscan', 'h', '0', 'COUNT', '9999', 'NOVALUES') as [string, string[]]
  assert.deepEqual(new Set(scanned), new Set(model.keys()))
  const sample = new Set(client.call('hrandfield', 'h', '5') as string[])
  assert(sample.size === Math.min(5, model.size) && [...sample].every((field) => model.has(field)))
}

function fromBackup(client: KvClient): KvClient {
  const [replay, restored] = [new RecordReplay('', null), createKvClient()]
  restored.timeMs = client.timeMs
  for (const record of client.host.records())
    for (const [name = '', ...args] of replay.commandsFor(record)) restored.call(name.toLowerCase(), ...args)
  return restored
}

for (const [size, steps, isCold] of [
  [6, 250, true],
  [400, 70, true],
  [2_500, 12, false],
] as const) {
  test(`a hash of up to ${size} expiring fields matches a model, whether or not they were reclaimed`, () => {
    const [client, random, names] = [createKvClient({ isCold }), createSimRandom(size), namesOf(size)]
    const model: Model = new Map()
    for (let step = 0; step < steps; step++) {
      change(client, random, model, names)
      client.timeMs += random.pick([0, 1, 30, 150])
      for (const [field, [, timeMs]] of model)
        if (timeMs !== -1 && timeMs <= client.timeMs) model.delete(field)
      checkReads(client, model, names)
      if (step % 4 === 0) checkKeyRecords(client.host.records())
    }
    checkReads(fromBackup(client), model, names)
  })
}

test('maintenance deletes expired fields, and then the hash with all its records', () => {
  for (const size of [3, 900]) {
    const client = createKvClient({ isCold: true, readBytesMax: 50_000 })
    const dataRecords = (): number => client.host.records().filter(({ key }) => !key.startsWith('\0')).length
    fill(client, namesOf(size), 'PX', '10')
    fill(client, ['last'], 'PX', '20')
    client.timeMs += 10
    reclaimAll(client)
    checkKeyRecords(client.host.records())
    assert.equal(dataRecords(), size === 3 ? 2 : 3)
    client.timeMs += 10
    reclaimAll(client)
    assert.deepEqual([dataRecords(), client.call('dbsize')], [0, 0])
  }
})

test('field expiry sends the keyspace notifications of Redis', () => {
  const { host } = createKvClient()
  const eventsOf = (command: KvCommand, timeMs: number): string => {
    const { events = [] } = host.execute(command, {
      timeMs,
      seed: 1,
      machineVersion: 4,
      scope: '',
      wantsEvents: true,
    })
    return events
      .flatMap((event) => (event.kind === 'key' && event.name !== 'new' ? [event.name] : []))
      .join(' ')
  }
  for (const [line, expected] of [
    ['hsetex h PX 900 FIELDS 4 a 1 b 1 c 1 d 1', 'hset hexpire'],
    ['hpersist h FIELDS 1 a', 'hpersist'],
    ['hgetex h PERSIST FIELDS 1 a', ''],
    ['hgetex h PX 600 FIELDS 1 a', 'hexpire'],
    ['hexpire h 0 FIELDS 1 c', 'hdel'],
    ['hgetdel h FIELDS 1 d', 'hdel'],
  ] as const)
    assert.equal(eventsOf({ kind: 'client', args: line.split(' '), session: null }, 1), expected, line)
  const reclaimed = [700, 1_000].map((timeMs) => eventsOf({ kind: 'expireDue', limit: 10 }, timeMs))
  assert.deepEqual(reclaimed, ['hexpired', 'hexpired del'])
})

test('a hash whose field expiries were removed is stored like one that never had any', () => {
  const [plain, persisted] = [createKvClient(), createKvClient()]
  const names = namesOf(300)
  fill(plain, names)
  fill(plain, ['f0'])
  fill(persisted, names, 'EX', '9')
  persisted.call('hpersist', 'h', ...clause(names))
  assert.deepEqual(persisted.host.records(), plain.host.records())
})

test('a field that expires after WATCH aborts the transaction, and one that expired before does not', () => {
  const client = createKvClient()
  fill(client, ['kept'])
  fill(client, ['brief'], 'PX', '10')
  const watch = (name: string) => [{ key: 'h', revision: (client.call(name, 'h') as number[])[0] as number }]
  const early = watch('holdfast.revisions')
  client.timeMs += 10
  assert.deepEqual(client.transact([['hlen', 'h']], early), NIL_ARRAY)
  assert.deepEqual(client.call('holdfast.revisions', 'h'), [null])
  assert.deepEqual(client.transact([['hlen', 'h']], watch('holdfast.watch')), [1])
})

test("a read waits for logical time if a field has expired only by the reader's clock", () => {
  for (const size of [2, 300]) {
    const client = createKvClient()
    fill(client, namesOf(size))
    fill(client, ['brief'], 'PX', '10')
    const context = {
      timeMs: TEST_START_MS,
      clockMs: TEST_START_MS + 50,
      seed: 1,
      machineVersion: 4,
      scope: '',
    }
    const kindOf = (...args: string[]): string =>
      client.host.query({ kind: 'client', args, session: null }, context).kind
    const reads = [
      kindOf('hget', 'h', 'brief'),
      kindOf('hlen', 'h'),
      kindOf('hkeys', 'h'),
      kindOf('hget', 'h', 'f0'),
    ]
    assert.deepEqual(reads, ['needTime', 'needTime', 'needTime', 'done'])
  }
})

test('RESTORE accepts field expiries from cluster version 4 on, and skips fields that have expired', () => {
  const client = createKvClient()
  fill(client, ['brief'], 'PX', '10')
  const payload = client.call('dump', 'h') as string
  client.machineVersion = 3
  assert(isError(client.call('restore', 'copy', '0', payload)))
  client.machineVersion = 4
  client.timeMs += 10
  assert.deepEqual([client.call('restore', 'copy', '0', payload), client.call('dbsize')], [OK, 1])
})

test('inline and paged hashes with field expiries produce the same records as the fixture', () => {
  const client = createKvClient()
  for (const size of [3, 140]) {
    fill(client, namesOf(size), 'EX', '60')
    client.call('hpersist', 'h', ...clause(size === 3 ? ['f1'] : ['absent']))
    client.call('rename', 'h', `{h}${size}`)
  }
  assert.deepEqual(client.host.records(), JSON.parse(gunzipSync(readFileSync(FIXTURE)).toString()))
})

test('a command with many fields runs in parts, and returns the same reply as the unsplit command', () => {
  const client = createKvClient()
  const fields = namesOf(2_001)
  const each = (reply: number | string | null) => fields.map(() => reply)
  const pairs = (names: readonly string[], value: string) => [
    ...clause(names).slice(0, 2),
    ...names.flatMap((name) => [name, value]),
  ]
  const call = (...args: string[]) => {
    assert.notEqual(splitCommand(args, client.machineVersion), null)
    return client.call(...args)
  }
  // The repeated field is in the last part, where it must not fail FNX.
  assert.equal(call('hsetex', 'fnx', 'FNX', 'EX', '9', ...pairs([...fields, 'f0'], 'a')), 1)
  assert.equal(call('hsetex', 'fnx', ...pairs([...fields, 'absent'], 'b'), 'FXX'), 0)
  assert(isError(call('hsetex', 'fnx', 'FNX', 'EX', '-1', ...pairs(fields, 'b'))))
  assert.deepEqual(client.call('httl', 'fnx', ...clause(fields)), each(9))
  assert.deepEqual(call('hexpire', 'fnx', '5', ...clause(fields), 'GT'), each(0))
  assert.deepEqual(call('hexpire', 'fnx', '5', 'LT', ...clause([...fields, 'f0'])), [...each(1), 0])
  assert.deepEqual(call('hpersist', 'fnx', ...clause(fields)), each(1))
  assert.deepEqual(call('hgetex', 'fnx', 'EX', '7', ...clause(fields)), each('a'))
  assert.deepEqual(client.call('httl', 'fnx', ...clause(fields)), each(7))
  assert(isError(call('hgetdel', 'fnx', ...clause(fields), 'extra')))
  assert.deepEqual(call('hgetdel', 'fnx', ...clause([...fields, 'f0'])), [...each('a'), null])
  assert.equal(client.call('exists', 'fnx'), 0)
})
