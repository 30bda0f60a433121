/** Blocking commands, and publish and subscribe. */
import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import type { Message, Subscription } from 'holdfast'
import type { Cases } from './suite.ts'

async function take(subscription: Subscription, count: number): Promise<Message[]> {
  const messages: Message[] = []
  for await (const message of subscription) if (messages.push(message) === count) break
  return messages
}

export const BLOCKING_CASES: Cases = {
  async 'blocking commands wait for data, while the handle serves other calls'({ keys }) {
    await keys.command('XGROUP', 'CREATE', 'b:group', 'g', '$', 'MKSTREAM')
    await keys.command('XADD', 'b:stream', '1-1', 'f', 'old')
    const waiting = Promise.all([
      keys.command('BLPOP', '{b}none', '{b}list', 0),
      keys.command('BLMOVE', '{b}from', '{b}to', 'LEFT', 'RIGHT', 0),
      keys.command('BZMPOP', 0, 1, 'b:set', 'MIN'),
      keys.command('XREAD', 'BLOCK', 0, 'STREAMS', 'b:stream', '$'),
      keys.command('XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', 0, 'STREAMS', 'b:group', '>'),
    ])
    assert.equal(await Promise.race([waiting, delay(100, 'waiting')]), 'waiting')
    await keys.command('RPUSH', '{b}list', 'a')
    await keys.command('RPUSH', '{b}from', 'b')
    await keys.command('ZADD', 'b:set', 1, 'c')
    await keys.command('XADD', 'b:stream', '2-1', 'f', 'd')
    await keys.command('XADD', 'b:group', '3-1', 'f', 'e')
    assert.deepEqual(await waiting, [
      ['{b}list', 'a'],
      'b',
      ['b:set', [['c', '1']]],
      [['b:stream', [['2-1', ['f', 'd']]]]],
      [['b:group', [['3-1', ['f', 'e']]]]],
    ])
  },

  async 'XREAD from $ sees an entry that the next call adds'({ keys }) {
    const [entries] = await Promise.all([
      keys.command('XREAD', 'BLOCK', 0, 'STREAMS', 'b:next', '$'),
      keys.command('XADD', 'b:next', '1-1', 'f', 'v'),
    ])
    assert.deepEqual(entries, [['b:next', [['1-1', ['f', 'v']]]]])
  },

  async 'a blocking command ends by its timeout, its signal, an error or close()'({ keys }, reopen) {
    const startedMs = performance.now()
    assert.equal(await keys.command('BRPOP', 'b:empty', 0.2), null)
    assert(performance.now() - startedMs >= 190)
    await assert.rejects(keys.command('BLPOP', 'b:empty', 0, { signal: AbortSignal.timeout(50) }), {
      name: 'TimeoutError',
    })
    await assert.rejects(keys.command('BLPOP', 'b:empty', 0, { signal: AbortSignal.abort() }), {
      name: 'AbortError',
    })
    await assert.rejects(keys.command('BLPOP', 'b:empty', -1), { message: /negative/ })
    const other = await reopen()
    const waiting = assert.rejects(other.keys.command('BLPOP', 'b:empty', 0), { code: 'closed' })
    await delay(50)
    await Promise.all([other.close(), waiting])
    await keys.command('RPUSH', 'b:empty', 'kept')
    assert.equal(await keys.command('LLEN', 'b:empty'), 1)
  },

  async 'aborts that race with pushes neither lose nor duplicate elements'({ keys }) {
    const count = 150
    const taken: number[] = []
    const work = async (worker: number): Promise<void> => {
      for (let round = worker; taken.length < count; round++) {
        const signal = AbortSignal.timeout(round % 7)
        const reply = await keys.command('BLPOP', 'b:race', 0, { signal }).catch((error: unknown) => {
          assert.equal(error, signal.reason)
          return null
        })
        if (Array.isArray(reply)) taken.push(Number(reply[1]))
      }
    }
    const push = async (): Promise<void> => {
      for (let job = 0; job < count; job++) await keys.command('RPUSH', 'b:race', job)
    }
    await Promise.all([work(0), work(1), work(2), push()])
    assert.deepEqual(
      taken.sort((left, right) => left - right),
      Array.from({ length: count }, (_, job) => job),
    )
  },

  async 'one push serves as many waiting calls as it has elements'({ keys }) {
    const jobs = Array.from({ length: 20 }, (_, job) => `job ${job}`)
    const waiting = Promise.all(
      jobs.map(() => keys.command('BLMOVE', '{b}many', '{b}done', 'LEFT', 'LEFT', 0)),
    )
    await delay(50)
    await keys.command('RPUSH', '{b}many', ...jobs)
    assert.deepEqual(new Set(await waiting), new Set(jobs))
  },

  async 'subscribers receive the messages of their channels and patterns in order'(db, reopen) {
    const other = await reopen()
    const direct = await other.subscribe(['p:a', 'p:b'])
    const matching = await db.subscribe('p:*', { pattern: true })
    assert.equal(await db.publish('p:a', 'é'), 2)
    await Promise.all([db.publish('p:c', 1), db.publish('p:b', Uint8Array.of(0xff, 0))])
    const [first, second] = await take(direct, 2)
    assert.deepEqual(
      [first?.channel, first?.text, second?.channel, [...(second?.bytes ?? [])]],
      ['p:a', 'é', 'p:b', [0xff, 0]],
    )
    assert.deepEqual(
      (await take(matching, 3)).map(({ channel }) => channel),
      ['p:a', 'p:c', 'p:b'],
    )
    await other.close()
  },

  async 'a subscription ends by close(), its signal, leaving the loop or closing its database'(db, reopen) {
    const [other, controller] = [await reopen(), new AbortController()]
    const [closed, left] = [await db.subscribe('p:end'), await db.subscribe('p:end')]
    const rest = [
      closed,
      await db.subscribe('p:end', { signal: controller.signal }),
      await other.subscribe('p:end'),
    ]
    const ended = Promise.all(rest.map((subscription) => take(subscription, 1)))
    controller.abort()
    await Promise.all([closed.close(), other.close()])
    assert.deepEqual(await ended, [[], [], []])
    await db.publish('p:end', 'last')
    assert.equal((await take(left, 1))[0]?.text, 'last')
    while ((await db.publish('p:end', '')) > 0) await delay(10)
    await assert.rejects(db.subscribe([]), { code: 'parameterInvalid' })
  },
}
