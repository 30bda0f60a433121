/** `connect()` on three real nodes with two data groups, while the node that serves it is killed or frozen. */
import assert from 'node:assert/strict'
import { after, before, type TestContext, test } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { TcpRelay } from '../../../src/drills/tcp-relay.ts'
import { connect, type Database } from '../../../src/index.ts'
import type { NodeProcess } from '../nemesis/node-process.ts'
import { type RealCluster, startCluster } from '../nemesis/real-cluster.ts'
import { type Step, startLoad } from './counting-load.ts'

type Victim = { readonly node: NodeProcess; readonly relay: TcpRelay }
type Fault = { readonly inject: (victim: Victim) => unknown; readonly repair: (victim: Victim) => unknown }

const TEST = { timeout: 180_000 }
const BATCH = 20
let cluster: RealCluster
before(async () => {
  cluster = await startCluster({ nodes: 3, flags: ['--groups=2'] })
})
after(() => cluster?.destroy())

// The node applies writes whose replies the relay still holds, so their retries are duplicates.
test('a killed node causes no failed call, duplicate write or lost element', TEST, (t) =>
  rideThrough(t, 'killed', {
    inject: async ({ node, relay }) => {
      relay.delayReplies(60_000)
      await delay(300)
      await node.kill()
      relay.delayReplies(0)
      relay.closeOpenConnections()
    },
    repair: ({ node }) => node.start(),
  }),
)

test('a frozen node causes no failed call, duplicate write or lost element', TEST, (t) =>
  rideThrough(t, 'frozen', {
    inject: ({ node }) => node.signal('SIGSTOP'),
    repair: ({ node }) => node.signal('SIGCONT'),
  }),
)

/**
 * Injects the fault under load into the node that serves the key commands, the blocking commands and the subscription, and
 * that leads the first data group.
 */
async function rideThrough(t: TestContext, name: string, fault: Fault): Promise<void> {
  await cluster.untilSettled()
  const node = await cluster.leader()
  let areOthersRefusing = true
  const relays = await Promise.all(
    cluster.nodes.map((each) =>
      TcpRelay.start({ target: () => (each !== node && areOthersRefusing ? null : each.redis) }),
    ),
  )
  for (const each of relays) t.after(() => each.close())
  const relay = relays[cluster.nodes.indexOf(node)] as TcpRelay
  const hosts = relays.map(({ address }) => `${address.host}:${address.port}`)
  const db = await connect(`holdfast://${hosts.join()}`, { deadlineMs: 60_000 })
  t.after(() => db.close())
  const resubscribed = Promise.withResolvers<void>()
  const subscription = await db.subscribe(name, { onResubscribe: resubscribed.resolve })
  const idle = db.keys.command('BLPOP', `${name}:idle`, 0)
  const rows = await db.tables.create(name, { dimension: 2, id: 'auto' })
  const insert: Step = async (count) => {
    await rows.insert([{ vector: [1, count], count }])
    assert.equal(await rows.count({ filter: 'count == {count}', values: { count } }), 1)
  }
  const load = startLoad([insert, ...keySteps(db, name)])
  await load.advance(3)
  areOthersRefusing = false

  await fault.inject({ node, relay })
  await load.advance(5)
  await resubscribed.promise
  await db.keys.command('RPUSH', `${name}:idle`, 'job')
  assert.deepEqual(await idle, [`${name}:idle`, 'job'])
  await db.publish(name, 'after')
  assert.equal((await subscription[Symbol.asyncIterator]().next()).value?.text, 'after')
  await fault.repair({ node, relay })
  await load.advance(5)
  const [inserts = 0, batches = 0] = await load.stop()
  assert.equal(await rows.count(), inserts)
  for (const key of counterKeys(name)) assert.equal(await db.keys.get(key), String(batches * BATCH))
  assert.equal(await db.keys.command('LLEN', `${name}:queue`), 0)
  await assert.rejects(db.keys.command('MGET', ...counterKeys(name)), { code: 'CROSSSLOT' })
}

/** `a` and `b` hash to different halves of the slots. */
function counterKeys(name: string): string[] {
  return [`{a}${name}`, `{b}${name}`]
}

function keySteps({ keys }: Database, name: string): Step[] {
  const pipelined: Step = async (count) => {
    const expected = Array.from({ length: BATCH }, (_, at) => (count - 1) * BATCH + at + 1)
    const batches = counterKeys(name).map((key) =>
      Promise.all([
        keys.get(key).then(Number),
        ...expected.map(() => keys.increment(key)),
        keys.get(key).then(Number),
      ]),
    )
    for (const results of await Promise.all(batches))
      assert.deepEqual(results, [(count - 1) * BATCH, ...expected, count * BATCH])
  }
  const transaction: Step = async (count) => {
    const commands = ['left', 'right'].map((side) => ['INCR', `{${name}}${side}`])
    assert.deepEqual(await keys.transaction(commands), [count, count])
  }
  const queue: Step = async (count) => {
    const key = `${name}:queue`
    const [popped] = await Promise.all([keys.command('BLPOP', key, 0), keys.command('RPUSH', key, count)])
    assert.deepEqual(popped, [key, String(count)])
  }
  return [pipelined, transaction, queue]
}
