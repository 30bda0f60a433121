/** Healthy jobs survive the crashes of other jobs, outages and shortages, and workers follow limits and upgrades. */
import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { HoldfastError } from '../../../src/api/holdfast-error.ts'
import { loadCron } from '../../../src/library/queues/cron.ts'
import { Application } from '../../library/application.ts'
import { runConnected } from './connect-scenario.ts'

await loadCron()

const ONE_NODE = { seed: 1, nodes: 1 }
const QUIET = { onError: () => {} }
const range = (length: number): number[] => [...Array(length).keys()]

for (const { concurrency, maxAttempts, isImmediate = false, failures = ['q4'] } of [
  { concurrency: 10, maxAttempts: 1, isImmediate: true },
  { concurrency: 10, maxAttempts: 1, failures: range(10).map((at) => `q${at}`) },
  { concurrency: 10, maxAttempts: 2 },
  { concurrency: 10, maxAttempts: 3 },
  { concurrency: 1, maxAttempts: 1 },
])
  test(`a job that kills its process fails ${failures.length} of ten, and each starts 1 to ${maxAttempts} times (concurrency ${concurrency})`, () =>
    runConnected(ONE_NODE, async ({ cluster, connect, wait }) => {
      const db = await connect()
      const names = maxAttempts === 1 ? ['q'] : ['q', 'beside']
      for (const name of names)
        await Promise.all(range(10).map((at) => db.queues.get(name).add(`${name}${at}`, { maxAttempts })))
      const world = { cluster, stopping: AbortSignal.abort() } as ConstructorParameters<typeof Application>[0]
      let crashes = 0
      const starts = new Map<unknown, number>()
      const start = async (): Promise<void> => {
        const application = new Application(world, `worker-${crashes}`)
        const handler = ({ data }: { data: unknown }) =>
          new Promise<void>((resolve) => {
            const end = data === 'q4' ? crash : resolve
            starts.set(data, (starts.get(data) ?? 0) + 1)
            if (isImmediate) end()
            else application.clock.setTimer(data === 'q4' ? 200 : 400, end)
          })
        const crash = (): void => {
          application.kill()
          crashes += 1
          void start()
        }
        for (const name of names)
          (await application.db).queues.get(name).work(handler, { concurrency, leaseMs: 1_000 })
      }
      await start()
      await wait(25_000)
      const failed = await Promise.all(
        names.map((name) => Readable.from(db.queues.get(name).scan('failed')).toArray()),
      )
      assert.deepEqual([failed.flat().map(({ data }) => data), crashes], [failures, maxAttempts])
      assert.deepEqual([starts.size, Math.max(...starts.values())], [10 * names.length, maxAttempts])
      for (const name of names)
        assert.equal((await db.queues.get(name).stats()).completed, name === 'q' ? 10 - failures.length : 10)
    }))

test('the jobs of a claim whose reply is lost still run', () =>
  runConnected(ONE_NODE, async ({ connect, wait }) => {
    const db = await connect()
    const queue = db.queues.get('q')
    await Promise.all(range(10).map((at) => queue.add(at, { maxAttempts: 1 })))
    await db.keys.command('HOLDFAST.QLEASE', 'q', 10, 1_000)
    const attempts: number[] = []
    queue.work(({ attempt }) => attempts.push(attempt), { concurrency: 10 })
    await wait(5_000)
    assert.deepEqual(attempts, Array(10).fill(1))
  }))

for (const maxAttempts of [1, 20])
  test(`a claim just after a long restart does not take the job of a live worker (maxAttempts ${maxAttempts})`, () =>
    runConnected(ONE_NODE, async ({ cluster, connect, wait }) => {
      const [node = assert.fail()] = cluster.nodes
      const queue = (await connect()).queues.get('q')
      let runs = 0
      await queue.add(0, { maxAttempts })
      queue.work(() => wait(28_000 * ++runs), { leaseMs: 3_000, ...QUIET })
      await wait(500)
      node.crash('reset', true)
      await wait(20_000)
      node.start()
      while (node.running === null) await wait(1)
      const rival = await connect()
      assert((await rival.queues.get('q').stats()).oldestWaitingMs > 0, 'the worker has renewed first')
      rival.queues.get('q').work(() => runs++)
      await wait(9_000)
      assert.partialDeepStrictEqual({ runs, ...(await queue.stats()) }, { runs: 1, completed: 1, failed: 0 })
    }))

test('jobs back off during a memory shortage, and use no attempt', () =>
  runConnected(ONE_NODE, async ({ connect, wait }) => {
    const queue = (await connect()).queues.get('q')
    await Promise.all(range(20).map((at) => queue.add(at, { maxAttempts: 1 })))
    let runs = 0
    queue.work(() => Promise.reject(new HoldfastError({ code: 'memoryExhausted', message: `${runs++}` })), {
      concurrency: 10,
      ...QUIET,
    })
    await wait(30_000)
    assert(runs >= 100 && runs <= 140, `${runs} runs`)
    assert.equal((await queue.stats()).failed, 0)
  }))

test('stop() ends with its grace period while the node is down', () =>
  runConnected(ONE_NODE, async ({ cluster, connect, wait }) => {
    const queue = (await connect()).queues.get('q')
    await Promise.all([200, 60_000].map((ms) => queue.add(ms)))
    const worker = queue.work(({ data }) => wait(data as number), { concurrency: 3, ...QUIET })
    await wait(100)
    cluster.nodes[0]?.crash('reset', true)
    await wait(500)
    const startMs = cluster.scheduler.nowMs
    await worker.stop({ graceMs: 1_000 })
    assert.equal(Math.round(cluster.scheduler.nowMs - startMs), 1_200)
  }))

test('a scan ends although its caller adds jobs, or retries jobs that fail again', () =>
  runConnected(ONE_NODE, async ({ connect, wait }) => {
    const queue = (await connect()).queues.get('q')
    await Promise.all(range(1_100).map((at) => queue.add(at)))
    const visit = async (
      state: 'waiting' | 'failed',
      change: (id: string) => Promise<unknown>,
    ): Promise<void> => {
      const ids: string[] = []
      for await (const { id } of queue.scan(state)) {
        if (ids.push(id) <= 5) await change(id).then(() => wait(50))
      }
      assert.deepEqual([ids.length, new Set(ids).size], [1_100, 1_100])
    }
    await visit('waiting', (id) => queue.remove(id).then(() => queue.add(0)))
    queue.work((job) => job.fail('no'), { concurrency: 200 })
    while ((await queue.stats()).failed < 1_100) await wait(100)
    await visit('failed', (id) => queue.retry(id))
  }))

test('workers use the whole rate, and a paused queue gets no log entries', () =>
  runConnected(ONE_NODE, async ({ cluster, connect, wait }) => {
    const queue = (await connect()).queues.get('q')
    await queue.configure({ rate: { max: 10, perMs: 500 }, paused: true })
    await queue.addBatch(range(200), { final: null })
    await wait(3_000)
    const logEnds = () => cluster.nodes[0]?.replicas.map(({ raft }) => raft.lastIndex)
    const before = logEnds()
    let runs = 0
    for (const _ of range(3)) queue.work(() => wait(100).then(() => runs++), { concurrency: 2 })
    await wait(5_000)
    assert.deepEqual([runs, logEnds()], [0, before])
    await queue.configure({ paused: false })
    await wait(5_000)
    assert.equal(runs, 100)
  }))

test('among many idle workers, a delayed job runs on time after the worker that knew of it stops', () =>
  runConnected(ONE_NODE, async ({ connect, wait }) => {
    const { queues } = await connect()
    for (const at of range(200)) queues.get(`idle${at}`).work(() => {})
    await wait(100)
    const queue = queues.get('q')
    const [first] = range(2).map(() => queue.work(() => {}))
    await wait(100)
    await queue.add(0, { delayMs: 500 })
    await wait(100)
    await first?.stop()
    await wait(500)
    assert.equal((await queue.stats()).completed, 1)
  }))
