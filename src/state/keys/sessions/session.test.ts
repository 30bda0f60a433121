import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { createKvClient, type KvClient, TEST_START_MS } from '../../../../test/support/kv-client.ts'
import type { DedupTag } from '../command.ts'
import { isError, type Reply } from '../reply.ts'
import { ORDERED_SESSION_PREFIX, SESSION_OVERTAKEN } from './ordered-session.ts'
import {
  SESSION_CLOCK_TOLERANCE_MS,
  SESSION_EXPIRED,
  SESSION_FORGOTTEN,
  SESSION_FULL,
  SESSION_IDLE_MAX_MS,
} from './session.ts'
import { SESSION_REPLIES_MAX } from './session-record.ts'

const HOUR_MS = 3_600_000
const ORDERED_ID = Buffer.from(ORDERED_SESSION_PREFIX.padEnd(32, '7'), 'hex').toString('latin1')

function tag(sequence: number, lowestUnacknowledged: number, more: Partial<DedupTag> = {}): DedupTag {
  return { id: 'session-12345678', startedMs: TEST_START_MS, sequence, lowestUnacknowledged, ...more }
}

/** Counts the session, reply and idle index records. */
function sessionRecords(client: KvClient): number {
  return client.host.records().filter(({ key }) => /^\0[srt]/.test(key)).length
}

test('a duplicate gets the stored reply and does not execute', () => {
  const client = createKvClient()
  assert.equal(client.log(['incr', 'n'], tag(1, 1)), 1)
  assert.equal(client.log(['incr', 'n'], tag(1, 1)), 1)
  assert.equal(client.log(['incr', 'n'], tag(2, 1)), 2)
  assert.equal(client.log(['incr', 'n'], tag(1, 1)), 1)
  assert.equal(client.call('get', 'n'), '2')
})

test('an ordered session refuses an overtaken write to any key, and still returns recorded replies', () => {
  const client = createKvClient()
  const id = ORDERED_ID
  assert.equal(client.log(['incr', 'a'], tag(1, 1, { id })), 1)
  assert.equal(client.log(['incr', 'b'], tag(4, 1, { id })), 1)
  assert.deepEqual(client.log(['incr', 'b'], tag(2, 1, { id })), SESSION_OVERTAKEN)
  assert.deepEqual(client.log(['incr', 'c'], tag(3, 1, { id })), SESSION_OVERTAKEN)
  assert.equal(client.log(['incr', 'a'], tag(1, 1, { id })), 1)
  assert.deepEqual(client.call('mget', 'a', 'b', 'c'), ['1', '1', null])
})

test('long replies, errors and nil are stored too', () => {
  const client = createKvClient()
  const long = 'x'.repeat(5_000)
  client.call('set', 'k', long)
  assert.equal(client.log(['getdel', 'k'], tag(1, 1)), long)
  assert.equal(client.log(['getdel', 'k'], tag(2, 1)), null)
  const failed = client.log(['incrby', 'k', 'abc'], tag(3, 1))
  assert(isError(failed))
  client.call('set', 'k', 'new')
  assert.equal(client.log(['getdel', 'k'], tag(1, 1)), long)
  assert.equal(client.log(['getdel', 'k'], tag(2, 1)), null)
  assert.deepEqual(client.log(['incrby', 'k', 'abc'], tag(3, 1)), failed)
  assert.equal(client.call('get', 'k'), 'new')
})

test('storing a reply in its own record needs no read from the engine', () => {
  const client = createKvClient()
  for (let sequence = 1; sequence <= 200; sequence++) {
    assert.equal(client.log(['incr', 'n'], tag(sequence, 1)), sequence)
    assert.deepEqual(client.host.blindWrites, [])
  }
  assert(sessionRecords(client) > 100)
})

test('commands may arrive in any order', () => {
  const client = createKvClient()
  for (const sequence of [3, 1, 5, 4, 2, 3, 1])
    client.log(['append', 'k', String(sequence)], tag(sequence, 1))
  assert.equal(client.call('get', 'k'), '31542')
})

test('a sequence number below the lowest unacknowledged one is refused, also in a new session', () => {
  const client = createKvClient()
  client.log(['incr', 'n'], tag(1, 1))
  client.log(['incr', 'n'], tag(2, 2))
  assert.equal(client.log(['incr', 'n'], tag(1, 1)), SESSION_FORGOTTEN)
  assert.equal(client.log(['incr', 'n'], tag(1, 2, { id: 'another-12345678' })), SESSION_FORGOTTEN)
  assert.equal(client.call('get', 'n'), '2')
})

test('acknowledged replies are dropped', () => {
  const client = createKvClient()
  const value = 'x'.repeat(100)
  for (let sequence = 1; sequence <= 50; sequence++) {
    client.call('set', 'k', value + sequence)
    assert.equal(client.log(['getdel', 'k'], tag(sequence, Math.max(1, sequence - 5))), value + sequence)
    assert(sessionRecords(client) <= 8)
  }
  assert.equal(sessionRecords(client), 8)
})

test('each slot has its own deduplication window, and commands without keys share another', () => {
  const client = createKvClient()
  assert.equal(client.log(['incr', 'a'], tag(1, 1)), 1)
  assert.equal(client.log(['incr', 'b'], tag(2, 2)), 1)
  assert.equal(client.log(['flushall'], tag(3, 3)), client.log(['flushall'], tag(3, 3)))
  client.call('set', 'a', '10')
  client.log(['flushall'], tag(3, 3))
  assert.equal(client.call('get', 'a'), '10')
  // The slot of 'a' has only seen lowest = 1, so the duplicate finds its reply.
  assert.equal(client.log(['incr', 'a'], tag(1, 1)), 1)
})

test('a full deduplication window rejects commands without executing them until replies are acknowledged', () => {
  for (const makesLongReplies of [false, true]) {
    const client = createKvClient()
    const set = ['set', 'k', 'x'.repeat(makesLongReplies ? 40 : 1), 'get'] as const
    for (let sequence = 1; sequence <= SESSION_REPLIES_MAX; sequence++) client.log(set, tag(sequence, 1))
    client.call('set', 'k', 'last')
    assert.equal(client.log(set, tag(SESSION_REPLIES_MAX + 1, 1)), SESSION_FULL)
    assert.equal(client.call('get', 'k'), 'last')
    assert.equal(client.log(set, tag(SESSION_REPLIES_MAX + 1, 2)), 'last')
  }
})

test('an idle session expires, and its commands never execute again', () => {
  const client = createKvClient()
  client.log(['incr', 'n'], tag(1, 1))
  client.timeMs += SESSION_IDLE_MAX_MS
  assert.equal(client.maintain({ kind: 'expireSessions', limit: 10 }), 0)
  client.timeMs += 2 * 60_000
  assert.equal(client.maintain({ kind: 'expireSessions', limit: 10 }), 1)
  assert.equal(sessionRecords(client), 0)
  assert.equal(client.log(['incr', 'n'], tag(1, 1)), SESSION_EXPIRED)
  assert.equal(client.log(['incr', 'n'], tag(2, 2)), SESSION_EXPIRED)
  assert.equal(client.call('get', 'n'), '1')
})

for (const isCold of [false, true]) {
  test(`an old ordered session enters a slot only with a new command (${isCold ? 'cold' : 'warm'} cache)`, () => {
    const client = createKvClient({ isCold })
    const increment = (key: string, sequence: number) =>
      client.log(['incr', key], tag(sequence, 1, { id: ORDERED_ID }))
    assert.equal(increment('a', 1), 1)
    client.timeMs += 2 * SESSION_IDLE_MAX_MS
    assert.deepEqual([increment('b', 2), increment('b', 2)], [1, 1])
    assert.equal(client.maintain({ kind: 'expireSessions', limit: 10 }), 1)
    assert.equal(increment('a', 1), SESSION_EXPIRED)
    assert.equal(increment('a', 3), 2)
    assert.equal(increment('a', 1), SESSION_OVERTAKEN)
    client.timeMs += 2 * SESSION_IDLE_MAX_MS
    assert.equal(client.maintain({ kind: 'expireSessions', limit: 10 }), 3)
    assert.equal(increment('a', 3), SESSION_EXPIRED)
  })
}

test('sessions work when logical time starts at 0', () => {
  const client = createKvClient()
  client.timeMs = 0
  assert.equal(client.log(['incr', 'n'], tag(1, 1, { startedMs: 0 })), 1)
  assert.equal(client.maintain({ kind: 'expireSessions', limit: 10 }), 0)
  client.timeMs += 2 * 60_000
  assert.equal(client.log(['incr', 'n'], tag(2, 1, { startedMs: 0 })), 2)
  assert.equal(sessionRecords(client), 2)
  client.timeMs += SESSION_IDLE_MAX_MS
  assert.equal(client.maintain({ kind: 'expireSessions', limit: 10 }), 0)
  client.timeMs += 2 * 60_000
  assert.equal(client.maintain({ kind: 'expireSessions', limit: 10 }), 1)
})

test('a session in use does not expire', () => {
  const client = createKvClient()
  for (let hour = 0; hour < 100; hour++) {
    assert.equal(client.log(['incr', 'n'], tag(hour + 1, hour + 1)), hour + 1)
    client.timeMs += HOUR_MS
    client.maintain({ kind: 'expireSessions', limit: 10 })
  }
})

test('a session whose start time is too far in the past or the future is refused', () => {
  const client = createKvClient()
  const opens = (startedMs: number, id: string) =>
    !isError(client.log(['incr', 'n'], tag(1, 1, { startedMs, id: id.padEnd(16) })))
  assert(opens(client.timeMs + SESSION_CLOCK_TOLERANCE_MS, 'ahead'))
  assert(!opens(client.timeMs + SESSION_CLOCK_TOLERANCE_MS + 1, 'too far ahead'))
  const earliest = client.timeMs - SESSION_IDLE_MAX_MS + SESSION_CLOCK_TOLERANCE_MS
  assert(opens(earliest + 1, 'old'))
  assert(!opens(earliest, 'too old'))
})

test('session expiry respects its limit, which counts stored replies', () => {
  const client = createKvClient()
  const value = 'x'.repeat(100)
  client.call('set', 'k', value)
  for (const id of ['a', 'b', 'c']) {
    for (let sequence = 1; sequence <= 8; sequence++) {
      client.log(['set', 'k', value, 'get'], tag(sequence, 1, { id: id.repeat(16) }))
    }
  }
  client.timeMs += 2 * SESSION_IDLE_MAX_MS
  assert.equal(client.maintain({ kind: 'expireSessions', limit: 20 }), 2)
  assert.equal(client.maintain({ kind: 'expireSessions', limit: 1 }), 1)
  assert.equal(client.maintain({ kind: 'expireSessions', limit: 20 }), 0)
  assert.equal(sessionRecords(client), 0)
})

/** The effects that the network and a failover can have on the commands of one session. */
type Delivery =
  | { readonly kind: 'deliver'; readonly pick: number }
  | { readonly kind: 'send' }
  | { readonly kind: 'acknowledge'; readonly pick: number }
  | { readonly kind: 'wait'; readonly hours: number }

const delivery: fc.Arbitrary<Delivery> = fc.oneof(
  { weight: 6, arbitrary: fc.record({ kind: fc.constant('deliver' as const), pick: fc.nat(1000) }) },
  { weight: 4, arbitrary: fc.constant({ kind: 'send' as const }) },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant('acknowledge' as const), pick: fc.nat(1000) }) },
  {
    weight: 1,
    arbitrary: fc.record({ kind: fc.constant('wait' as const), hours: fc.integer({ min: 1, max: 30 }) }),
  },
)

test('however commands are repeated, delayed and reordered, each takes effect at most once', () => {
  const property = fc.property(
    fc.array(delivery, { minLength: 40, maxLength: 120 }),
    fc.boolean(),
    (deliveries, isCold) => {
      const client = createKvClient({ isCold })
      const sent: { tag: DedupTag; args: readonly string[]; answers: Reply[] }[] = []
      const answered = new Set<number>()
      const acknowledged = new Set<number>()
      for (const step of deliveries) {
        if (step.kind === 'send') {
          let lowest = 1
          while (acknowledged.has(lowest)) lowest++
          const sequence = sent.length + 1
          // Each execution leaves a distinct value, and the reply counts the executions.
          sent.push({
            tag: tag(sequence, lowest),
            args: ['append', `{s}${sequence % 3}`, mark(sequence)],
            answers: [],
          })
        } else if (step.kind === 'deliver' && sent.length > 0) {
          const command = sent[step.pick % sent.length]
          assert(command !== undefined)
          const reply = client.log(command.args, command.tag)
          if (!isError(reply)) {
            command.answers.push(reply)
            answered.add(command.tag.sequence)
          }
        } else if (step.kind === 'acknowledge' && answered.size > 0) {
          acknowledged.add([...answered][step.pick % answered.size] as number)
        } else if (step.kind === 'wait') {
          client.timeMs += step.hours * HOUR_MS
          client.maintain({ kind: 'expireSessions', limit: 1 })
        }
      }
      checkOnce(client, sent)
    },
  )
  fc.assert(property, { seed: 1, numRuns: 300 })
})

function mark(sequence: number): string {
  return `<${sequence}>`
}

function checkOnce(
  client: KvClient,
  sent: readonly { readonly tag: DedupTag; readonly answers: readonly Reply[] }[],
): void {
  let values = ''
  for (const index of [0, 1, 2]) {
    const value = client.call('get', `{s}${index}`) ?? ''
    assert(typeof value === 'string')
    values += value
  }
  for (const {
    tag: { sequence },
    answers,
  } of sent) {
    const effects = values.split(mark(sequence)).length - 1
    assert(effects <= 1, `command ${sequence} took effect ${effects} times`)
    assert.equal(
      effects === 1,
      answers.length > 0,
      `command ${sequence} was answered without an effect, or the reverse`,
    )
    assert(
      answers.every((answer) => answer === answers[0]),
      'a repeat was answered differently',
    )
  }
}
