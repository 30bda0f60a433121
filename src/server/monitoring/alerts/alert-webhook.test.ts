/** The receiver may hang, refuse or be down. It gets the notifications when it recovers, and the node never waits for it. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimClock } from '../../../../sim/world/clock.ts'
import { createSimLog } from '../../../../sim/world/logger.ts'
import { createSimRandom } from '../../../../sim/world/random.ts'
import { createScheduler } from '../../../../sim/world/scheduler.ts'
import { toMetrics } from '../../../../test/support/alert-scenarios.ts'
import { NetworkFault } from '../../../env/network.ts'
import { AlertMonitor } from './alert-monitor.ts'
import { AlertWebhook, WAITING_MAX } from './alert-webhook.ts'

const URL_WITH_KEY = 'https://receiver.example/key-12345'

type Post = { readonly atMs: number; readonly body: string }
type Notified = { readonly status: string; readonly labels: Record<string, string>; readonly endsAt: string }

/** `answer`: what the receiver does with the n-th request, counted from 1. */
function setUp(answer: (count: number) => Promise<number>) {
  const scheduler = createScheduler()
  const clock = createSimClock(scheduler)
  const log = createSimLog(scheduler)
  const posts: Post[] = []
  const http = {
    post: (url: string, body: string) => {
      assert.equal(url, URL_WITH_KEY)
      posts.push({ atMs: scheduler.nowMs, body })
      return answer(posts.length)
    },
  }
  const world = { clock, random: createSimRandom(1), logger: log.logger('n1'), http }
  const webhook = new AlertWebhook(world, URL_WITH_KEY, 'n1')
  const monitor = new AlertMonitor(clock, world.logger, webhook)
  const poll = (leaders: readonly number[]): void => {
    const samples = leaders.map((value, at) => ({
      metric: 'holdfast_storage_state',
      labels: { state: 'needs-operator', at: String(at) },
      value,
    }))
    monitor.poll(toMetrics(samples))
  }
  const wait = (ms: number) => scheduler.run({ untilMs: scheduler.nowMs + ms })
  const reported = (post: Post | undefined): readonly Notified[] =>
    JSON.parse(post?.body ?? assert.fail('no post')).alerts
  return { posts, poll, wait, reported, monitor, lines: () => log.lines }
}

test('an alert is sent once when it fires and once when it clears, in the Alertmanager format', async () => {
  const { posts, poll, wait, reported, monitor } = setUp(async () => 200)
  poll([1])
  await wait(5_000)
  poll([1])
  assert.deepEqual(
    monitor.firing().map(({ name, since }) => [name, since]),
    [['HoldfastStorageNeedsOperator', '2026-01-01T00:00:00.000Z']],
  )
  await wait(5_000)
  poll([0])
  await wait(60_000)
  assert.deepEqual(monitor.firing(), [])
  assert.deepEqual(
    posts.flatMap((post) => reported(post).map(({ status, endsAt }) => [post.atMs, status, endsAt])),
    [
      [0, 'firing', '0001-01-01T00:00:00Z'],
      [10_000, 'resolved', '2026-01-01T00:00:10.000Z'],
    ],
  )
  assert.deepEqual(reported(posts[0])[0]?.labels, {
    alertname: 'HoldfastStorageNeedsOperator',
    severity: 'critical',
    reporter: 'n1',
    state: 'needs-operator',
    at: '0',
  })
  assert.equal(JSON.parse(posts[0]?.body ?? '').version, '4')
})

test('delivery backs off while the receiver is down, then sends the latest state', async () => {
  const refuse = (): Promise<number> => Promise.reject(new NetworkFault('POST', 'ECONNREFUSED'))
  const { posts, poll, wait, reported, lines } = setUp((count) =>
    count < 8 ? refuse() : Promise.resolve(count === 8 ? 503 : 204),
  )
  poll([1, 0])
  await wait(30_000)
  poll([0, 1])
  await wait(600_000)
  const pauses = posts.slice(1).map(({ atMs }, index) => atMs - (posts[index]?.atMs ?? 0))
  assert.equal(posts.length, 9)
  for (const [index, pause] of pauses.entries()) {
    const longest = Math.min(60_000, 1_000 * 2 ** index)
    assert.ok(pause >= longest / 2 && pause <= longest, `${pause} ms after attempt ${index + 1}`)
  }
  assert.deepEqual(
    reported(posts.at(-1)).map(({ status, labels }) => [labels['at'], status]),
    [
      ['1', 'firing'],
      ['0', 'resolved'],
    ],
  )
  const warnings = lines().filter(({ message }) => /webhook/.test(message))
  assert.equal(warnings.length, 1)
  assert.doesNotMatch(JSON.stringify(warnings), /key-12345/)
})

test('a hanging receiver blocks nothing, and undelivered notifications are bounded', async () => {
  const { posts, poll, wait, lines, monitor } = setUp(() => new Promise(() => undefined))
  poll(Array.from({ length: WAITING_MAX + 10 }, () => 1))
  assert.equal(monitor.firing().length, WAITING_MAX + 10)
  await wait(1_000)
  poll([])
  assert.equal(monitor.firing().length, 0)
  assert.equal(posts.length, 1)
  assert.ok(
    lines().some(({ message, fields }) => /dropped undelivered/.test(message) && fields['alerts'] === 10),
  )
  monitor.stop()
})

test('a notification is dropped after a day, and nothing is sent after shutdown', async () => {
  const { posts, poll, wait, monitor } = setUp(async () => 500)
  poll([1])
  await wait(25 * 3_600_000)
  const count = posts.length
  assert.ok(count > 1_000)
  await wait(3_600_000)
  assert.equal(posts.length, count)
  poll([0])
  monitor.stop()
  await wait(3_600_000)
  assert.equal(posts.length, count + 1)
})

test('the notification group has the status resolved only when its last alert has cleared', async () => {
  const { posts, poll, wait } = setUp(async () => 200)
  for (const values of [
    [1, 1],
    [0, 1],
    [0, 0],
  ]) {
    poll(values)
    await wait(5_000)
  }
  assert.deepEqual(
    posts.map(({ body }) => JSON.parse(body).status),
    ['firing', 'firing', 'resolved'],
  )
})
