/** Where `connect()` sends its calls, and when it keeps or replaces a connection (docs/internals/design/client-health.md). */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { RemoteHost } from '../../../src/library/remote/remote-host.ts'
import type { SimCluster } from '../../cluster/sim-cluster.ts'
import type { SimNode } from '../../cluster/sim-node.ts'
import { runConnected } from './connect-scenario.ts'

const TABLE = { schema: { n: 'integer' } } as const
const WRITES = /^(rowCommits|preview)/

const raftOf = (node: SimNode, gid: number) => node.replicas.find(({ group }) => group === gid)?.raft
const leaderOf = ({ nodes }: SimCluster, gid = 1): SimNode =>
  nodes.find((node) => raftOf(node, gid)?.role === 'leader') ?? assert.fail('no leader')
const hostOf = (call: { this: unknown } | undefined): string =>
  (call?.this as RemoteHost | undefined)?.name.split(':')[0] ?? ''

/** The nodes that receive the matching operations while `run` runs three times. */
async function receivers(
  { mock }: TestContext,
  operations: RegExp,
  run: () => Promise<unknown>,
): Promise<string[]> {
  const spy = mock.method(RemoteHost.prototype, 'call').mock
  for (let round = 0; round < 3; round++) await run()
  spy.restore()
  return [
    ...new Set(spy.calls.filter((call) => operations.test(call.arguments[0].operation)).map(hostOf)),
  ].sort()
}

test('writes follow a listed leader in call order, and reads spread', (t) =>
  runConnected({ seed: 'routes', nodes: 3 }, async ({ cluster, connect, wait }) => {
    await wait(3_000)
    const db = await connect()
    const rows = await db.tables.create('rows', TABLE)
    const write = async (): Promise<void> => {
      await rows.upsert([{ id: 1, n: 0 }])
      await db.transaction((tx) => tx.table(rows).update([1], { n: 1 }))
    }
    const first = leaderOf(cluster)
    assert.deepEqual(await receivers(t, WRITES, write), [first.host])
    assert.deepEqual(await receivers(t, /aggregate/, () => rows.aggregate()), ['n1', 'n2', 'n3'])

    const followers = cluster.nodes.filter((node) => node !== first)
    const unlisted = (await connect(followers.map(({ host }) => host).join())).tables.get('rows')
    assert.equal((await receivers(t, WRITES, () => unlisted.update([1], { n: 2 }))).length, 1)

    await db.keys.set('count', 0)
    const opens = t.mock.method(RemoteHost.prototype, 'open').mock
    const next = followers.find((node) => node !== leaderOf(cluster, 0)) ?? assert.fail()
    raftOf(first, 1)?.transferLeadership(raftOf(next, 1)?.id ?? assert.fail())
    // A publish is never resent, so it would fail if the move abandoned calls in flight.
    const calls: Promise<unknown>[] = []
    for (let step = 0; step < 200; step++) {
      calls.push(Promise.all([db.keys.increment('count'), db.publish('news', 'm')]))
      await wait(10)
    }
    assert.deepEqual(
      await Promise.all(calls),
      calls.map((_, at) => [at + 1, 0]),
    )
    assert.deepEqual([opens.calls.map(hostOf), await receivers(t, WRITES, write)], [[next.host], [next.host]])
  }))

test("a tenant's writes go to the leader of its bucket", (t) =>
  runConnected({ seed: 'tenants', nodes: 3, node: { dataGroups: 2 } }, async ({ cluster, connect, wait }) => {
    const db = await connect()
    const rows = await db.tables.create('rows', {
      schema: { tenant: 'string', n: 'integer' },
      shardBy: 'tenant',
    })
    await wait(5_000)
    await rows.upsert([{ id: 1, tenant: 'a', n: 0 }])
    const lastIndexOf = (gid: number): number => raftOf(leaderOf(cluster, gid), gid)?.lastIndex ?? 0
    const leaders = new Set<string>()
    for (const tenant of 'abcdef') {
      const before = lastIndexOf(1)
      const hosts = await receivers(t, WRITES, async () => {
        await rows.upsert([{ id: 1, tenant, n: 0 }])
        await rows.updateMany({ where: { tenant } }, { n: 1 })
        await db.transaction((tx) => tx.table(rows).update([{ id: 1, tenant }], { n: 2 }))
      })
      const { host } = leaderOf(cluster, lastIndexOf(1) - before >= 9 ? 1 : 2)
      assert.deepEqual(hosts, [host], tenant)
      leaders.add(host)
    }
    assert.equal(leaders.size, 2)
  }))

test('a sole node keeps its connections while it is slow, and loses them when they are silent', (t) =>
  runConnected({ seed: 'silent', nodes: 1 }, async ({ cluster, connect, wait }) => {
    const node = leaderOf(cluster)
    const db = await connect()
    await db.keys.set('k', 0)
    // FLUSHDB and publish reject with `outcomeUnknown` if their connection is replaced.
    const opens = t.mock.method(RemoteHost.prototype, 'open').mock
    node.disk.setFaults(({ operation }) =>
      operation === 'datasync' ? { kind: 'delay', delayMs: 3_000 } : null,
    )
    await db.keys.command('FLUSHDB')
    node.disk.setFaults(null)
    assert.equal(opens.callCount(), 0)
    node.clock?.freeze()
    await Promise.all([db.publish('news', 'm'), wait(3_000).then(() => node.clock?.thaw())])

    cluster.network.silence(node.host, 'application', 1)
    const startedMs = cluster.scheduler.nowMs
    assert.deepEqual([await db.keys.increment('k'), await db.tables.list()], [1, []])
    assert.ok(cluster.scheduler.nowMs - startedMs < 2_000)
  }))

test('a call that is not safe to repeat outlasts TCP retransmissions', () =>
  runConnected({ seed: 'retransmissions', nodes: 1 }, async ({ cluster: { network }, connect, wait }) => {
    const db = await connect()
    await db.tables.create('rows', TABLE)
    await db.keys.set('k', 0)
    // The delayed request holds up its own connection, while a new connection works at once.
    const delayed = async (delayMs: number, call: () => Promise<unknown>): Promise<unknown> => {
      await wait(20_000)
      network.setLink('application', 'n1', { minLatencyMs: delayMs, maxLatencyMs: delayMs })
      const result = call()
      await wait(5)
      network.restoreLink('application', 'n1')
      return result
    }
    assert.equal(await delayed(950, () => db.publish('news', 'm')), 0)
    await delayed(950, () => db.tables.drop('rows'))
    assert.deepEqual(await db.tables.list(), [])
  }))

for (const paused of ['node', 'connection'] as const)
  test(`a ${paused} that pauses for a second fails no publish, and its subscription loses no message`, (t) =>
    runConnected({ seed: 'pause', nodes: 3 }, async ({ cluster, connect, wait }) => {
      await wait(3_000)
      const db = await connect()
      await db.keys.set('k', 0)
      await wait(1_000)
      const watches = t.mock.method(RemoteHost.prototype, 'watch').mock
      const messages = await db.subscribe('news', { onResubscribe: () => received.push('resubscribed') })
      const host = hostOf(watches.calls.at(-1))
      const other = await connect(cluster.nodes.find((node) => node.host !== host)?.host)
      const received: string[] = []
      const listening = (async () => {
        for await (const { text } of messages) if (received.push(text) > 0 && text === 'end') return
      })()
      const pause = async (node: SimNode): Promise<void> => {
        if (paused === 'node') {
          node.clock?.freeze()
          return wait(1_000).then(() => node.clock?.thaw())
        }
        // This delays only the connections that carry a reply meanwhile.
        cluster.network.setLink(node.host, 'application', { minLatencyMs: 1_000, maxLatencyMs: 1_000 })
        await wait(40)
        cluster.network.restoreLink(node.host, 'application')
      }
      await other.publish('news', 'start')
      await wait(1_000)
      const sent = Array.from({ length: 12 }, (_, at) => String(at))
      await Promise.all([
        pause(cluster.nodes.find((node) => node.host === host) ?? assert.fail()),
        ...sent.map((text, at) => wait(100 * at).then(() => other.publish('news', text))),
      ])
      await wait(1_000)
      await other.publish('news', 'end')
      await listening
      assert.deepEqual(received, ['start', ...sent, 'end'])

      await wait(5_000)
      for (let step = 0; step < 3; step++) await db.keys.set('k', 0).then(() => wait(600))
      const [, ...results] = await Promise.all([
        pause(leaderOf(cluster)),
        db.publish('other', 'm'),
        db.keys.increment('k'),
      ])
      assert.deepEqual(results, [0, 1])
    }))

test('a large key write passes slow links, although it delays the probes of whichever node receives it', () =>
  runConnected({ seed: 'slow', nodes: 3 }, async ({ cluster, connect, wait }) => {
    const db = await connect()
    for (const { host } of cluster.nodes)
      cluster.network.setLink('application', host, { bandwidthBytesPerMs: 70 })
    for (let step = 0; step < 3; step++) {
      await db.keys.set('k', '')
      await wait(1_000)
    }
    // The transfer takes 860 ms.
    const startedMs = cluster.scheduler.nowMs
    await db.keys.set('k', 'x'.repeat(60_000))
    assert.ok(cluster.scheduler.nowMs - startedMs < 1_500, `${cluster.scheduler.nowMs - startedMs} ms`)
  }))

for (const lost of ['requests', 'replies'] as const)
  test(`calls leave a path that drops large ${lost}, although its probes pass`, (t) =>
    runConnected({ seed: 'large packets', nodes: 3 }, async ({ cluster, connect, wait }) => {
      await wait(3_000)
      const db = await connect()
      const rows = await db.tables.create('rows', { schema: { text: 'string' } })
      const text = 'x'.repeat(20_000)
      const calls = {
        'key write': () => db.keys.set('k', text),
        'key read': async () => assert.equal(await db.keys.get('k'), text),
        'row write': () => rows.upsert([{ id: 1, text }]),
        'row read': async () => assert.equal((await rows.get([1]))[0]?.['text'], text),
      }
      const longestMs: Record<string, number> = {}
      const runRounds = async (count: number): Promise<void> => {
        for (let round = 0; round < count; round++)
          for (const [kind, call] of Object.entries(calls)) {
            const startedMs = cluster.scheduler.nowMs
            await call()
            longestMs[kind] = Math.max(longestMs[kind] ?? 0, Math.round(cluster.scheduler.nowMs - startedMs))
            await wait(200)
          }
      }
      await runRounds(2)
      const { host } = leaderOf(cluster)
      const [from, to] = lost === 'requests' ? ['application', host] : [host, 'application']
      cluster.network.setLink(from, to, { dropsAboveBytes: 1_400 })
      // The rounds outlast the key pipeline's return to the leader.
      await runRounds(10)
      t.diagnostic(JSON.stringify(longestMs))
      assert.ok(Math.max(...Object.values(longestMs)) <= 500, JSON.stringify(longestMs))
    }))

test("writes continue when the node's clock jumps by days", (t) =>
  runConnected({ seed: 'node clock', nodes: 1 }, async ({ cluster, connect, wait }) => {
    const [db, other, third] = [await connect(), await connect(), await connect()]
    const clock = leaderOf(cluster).clock ?? assert.fail()
    const wallMs = clock.wallMs.bind(clock)
    t.mock.method(clock, 'wallMs', () => wallMs() + 2 * 86_400_000)
    await wait(1_000)
    assert.deepEqual(await Promise.all([1, 2, 3].map(() => db.keys.increment('k'))), [1, 2, 3])
    await other.transaction((tx) => tx.keys.set('other', 1))
    assert.deepEqual(await third.atomic().command('INCR', 'other').commit(), { ok: true, replies: [2] })
  }))
