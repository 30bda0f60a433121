import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { SimCluster } from '../../../sim/cluster/sim-cluster.ts'
import { runConnected } from '../../../sim/regressions/library/connect-scenario.ts'
import { loadCron } from '../../library/queues/cron.ts'
import { renderMetrics } from '../common/metrics-text.ts'

await loadCron()

function series({ nodes }: SimCluster, name: string): readonly string[] {
  const lines = renderMetrics(nodes[0]?.running?.metrics() ?? []).split('\n')
  return lines.flatMap((line) => line.split(new RegExp(`^holdfast_queue_${name}`)).slice(1))
}

test('a node reports the queues of its commands and commits, and every dashboard shows them', () =>
  runConnected({ seed: 1, nodes: 3 }, async ({ cluster, connect, wait }) => {
    const db = await connect('n1')
    await db.atomic().enqueue('é"\n\x1b', 1).commit()
    const mail = db.queues.get<number>('mail')
    await Promise.all([mail.add(0), mail.add(1), mail.add(1), mail.add(1, { delayMs: 1e6 })])
    mail.work((job) => job.data === 0 && job.fail('no address'))
    await db.keys.set('text', 'x')
    await assert.rejects(db.queues.get('text').stats(), { code: 'WRONGTYPE' })
    await db.queues.get('absent').stats()
    await wait(11_000)
    assert.deepEqual(series(cluster, 'completed_total'), [
      `{queue=${JSON.stringify('"é\\"\\n\\x1b"')}} 0`,
      '{queue="mail"} 2',
    ])
    assert.deepEqual(series(cluster, 'jobs{queue="mail",state='), [
      '"waiting"} 0',
      '"delayed"} 1',
      '"active"} 0',
      '"failed"} 1',
    ])
    const [waited, idle] = series(cluster, 'oldest_waiting_seconds.* ').map(Number)
    assert.ok(Number(waited) > 5 && Number(waited) < 12 && idle === 0, `${waited} ${idle}`)
    const state = await cluster.nodes[1]?.running?.dashboard.state()
    assert.deepEqual(
      state?.queues.map(({ failed }) => failed),
      [1, 0],
    )
    await db.keys.command('DEL', 'mail')
    await db.keys.command('HOLDFAST.QSCHEDULE', 'cron', 'tick', '@yearly', 'UTC', 2 ** 46, '')
    await wait(6_000)
    assert.deepEqual(series(cluster, 'completed_total').slice(1), ['{queue="cron"} 0'])
    await db.close()
  }))

test('a node reports at most 1,000 queues, and then evicts the empty ones', () =>
  runConnected({ seed: 1, nodes: 1 }, async ({ cluster, connect, wait }) => {
    const db = await connect()
    await Promise.all(Array.from({ length: 1_001 }, (_, at) => db.queues.get(`q${at}`).add(at)))
    const worker = db.queues.get('q0').work(() => {})
    await wait(6_000)
    await worker.stop()
    assert.equal((await db.queues.get('q0').stats()).completed, 1)
    await db.queues.get('q1000').add(0)
    await wait(11_000)
    await db.queues.get('q1000').add(0)
    await db.queues.get('q1001').add(0)
    await wait(11_000)
    const reported = series(cluster, 'completed_total')
    assert.deepEqual(
      [reported.length, reported[0], reported.at(-1)],
      [1_000, '{queue="q1"} 0', '{queue="q1000"} 0'],
    )
    await db.close()
  }))

for (const nodes of [1, 3])
  test(`waiting jobs are still reported after ${nodes === 1 ? 'a restart' : 'the loss of the node that tracked them'}`, () =>
    runConnected({ seed: 1, nodes }, async ({ cluster, connect, wait }) => {
      await wait(8_000)
      const node = cluster.nodes.at(-1) ?? assert.fail()
      const db = await connect(node.host)
      await db.keys.command('MSET', ...Array(2_400).keys())
      await Promise.all(Array.from({ length: 91 }, (_, at) => db.queues.get('mail').add(at)))
      await db.keys.command('COPY', 'mail', 'mail', 'DB', 9)
      await db.close()
      node.crash('reset', true)
      if (nodes === 1) node.start()
      await wait(16_000)
      assert.deepEqual(series(cluster, 'jobs.*"waiting"} '), ['91', '91'])
    }))

test('a failing tick is reported, and maxAttempts lets the next one run', () =>
  runConnected({ seed: 1, nodes: 1 }, async ({ cluster, connect, wait }) => {
    const queue = (await connect()).queues.get('q')
    const options = { cron: '0/5 * * * * *', data: null, maxAttempts: 2, priority: 0, group: 'priority' }
    await queue.schedule('tick', options)
    let isBroken = true
    queue.work(() => assert(!isBroken, 'broken'), { onError: () => {} })
    await wait(17_000)
    assert((await queue.stats()).failed >= 3)
    assert.partialDeepStrictEqual(await queue.schedules(), [{ ...options, failure: { error: 'broken' } }])
    assert.deepEqual(series(cluster, 'failing_schedules'), ['{queue="q"} 1'])
    isBroken = false
    await wait(11_000)
    assert.deepEqual(series(cluster, 'failing_schedules'), ['{queue="q"} 0'])
  }))

test('a node counts timeouts, and a worker warns once if its handlers ignore them', (t) =>
  runConnected({ seed: 1, nodes: 1 }, async ({ cluster, connect, wait }) => {
    const logged = t.mock.method(console, 'error', () => {})
    const db = await connect()
    for (const name of ['ignores', 'obeys']) {
      const queue = db.queues.get(name)
      for (const data of [1, 2, 3, 4]) await queue.add(data, { maxAttempts: 1 })
      queue.work(
        ({ signal }) =>
          new Promise((resolve) => name === 'obeys' && signal.addEventListener('abort', resolve)),
        { timeoutMs: 50, onError: () => {} },
      )
    }
    await wait(6_000)
    assert.deepEqual(series(cluster, 'handler_timeouts_total'), ['{queue="ignores"} 4', '{queue="obeys"} 4'])
    assert.equal(logged.mock.callCount(), 1)
    assert.match(String(logged.mock.calls[0]?.arguments[2]), /queue "ignores" exceeds its concurrency/)
    await db.close()
  }))
