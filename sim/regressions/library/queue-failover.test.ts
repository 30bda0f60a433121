/** Workers keep their leases and make progress through failovers, outages and slow replies. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Database } from '../../../src/api/api.ts'
import type { SimNode } from '../../cluster/sim-node.ts'
import { runConnected } from './connect-scenario.ts'

/** Connects until the handle picks `node` for its key calls, which use a second connection. */
async function connectThrough(node: SimNode, connect: () => Promise<Database>): Promise<Database> {
  const db = await connect()
  await db.keys.get('count')
  if (node.running?.status().clients.connections === 2) return db
  await db.close()
  return connectThrough(node, connect)
}

for (const notice of ['reset', 'nothing'] as const)
  for (const jobs of [0, 200])
    test(`after a leader crash, a worker does not wait for its leases (${jobs} jobs, peers see ${notice})`, () =>
      runConnected({ seed: 1, nodes: 3 }, async ({ cluster, connect, wait }) => {
        const leader =
          cluster.nodes.find(({ replicas }) =>
            replicas.some(({ group, raft }) => group === 1 && raft.role === 'leader'),
          ) ?? assert.fail()
        const producer = (await connect(cluster.nodes.find((node) => node !== leader)?.host)).queues.get('q')
        await Promise.all(Array.from({ length: jobs }, (_, at) => producer.add(at)))
        const db = await connectThrough(leader, connect)
        let runs = 0
        db.queues.get<number>('q').work(
          async (job) => {
            runs += 1
            await wait(job.data % 7)
            if (job.data % 2 === 0) await db.atomic().command('INCR', 'count').complete(job).commit()
          },
          { concurrency: 8 },
        )
        do await wait(20)
        while (runs < jobs / 4)
        leader.crash(notice, true)
        await producer.add(1)
        await wait(12_000)
        assert.deepEqual(
          [runs, (await producer.stats()).completed, Number(await db.keys.get('count'))],
          [jobs + 1, jobs + 1, jobs / 2],
        )
      }))

test('renewals pass a slow commit, so another worker does not take the job', () =>
  runConnected({ seed: 1, nodes: 1 }, async ({ connect, wait, delayNext }) => {
    const [db, other] = [await connect(), (await connect()).queues.get('q')]
    const events: unknown[] = []
    await other.add(0)
    delayNext('request', 'slow-key', 4_000)
    db.queues
      .get('q')
      .work(async (job) => events.push((await db.atomic().set('slow-key', 1).complete(job).commit()).ok), {
        leaseMs: 600,
      })
    await wait(100)
    other.work(() => events.push('taken'))
    await wait(3_000)
    assert.equal(events.length, 0)
    await wait(2_000)
    assert.deepEqual(events, [true])
  }))

test('a worker whose claim returns late does not expire its own lease', () =>
  runConnected({ seed: 1, nodes: 1 }, async ({ connect, wait, delayNext }) => {
    const queue = (await connect()).queues.get('q')
    const runs: unknown[] = []
    // Two jobs of this size need two claims.
    const ids = await Promise.all([1, 2].map(() => queue.add('late'.repeat(150_000))))
    delayNext('reply', 'latelate', 4_100)
    queue.work(({ id }) => wait(1_000 * runs.push(id)), { concurrency: 3, leaseMs: 3_000 })
    await wait(8_000)
    assert.deepEqual(runs, ids)
  }))

test('a handler that returns during an outage longer than the deadline does not run again', () =>
  runConnected({ seed: 1, nodes: 1 }, async ({ cluster, connect, wait }) => {
    const [node = assert.fail()] = cluster.nodes
    const queue = (await connect(undefined, { deadlineMs: 2_000 })).queues.get('q')
    let runs = 0
    await queue.add(0)
    queue.work(() => wait(1_000 * ++runs), { leaseMs: 3_000, onError: () => {} })
    await wait(500)
    node.crash('reset', true)
    await wait(6_000)
    node.start()
    await wait(10_000)
    assert.deepEqual([runs, (await queue.stats()).completed], [1, 1])
  }))
