/** `holdfast/client` on three real nodes, one of which is killed, frozen or slow. */
import assert from 'node:assert/strict'
import { after, before, type TestContext, test } from 'node:test'
import { connectMilvus, connectRedis, type HostState } from '../../../src/client/index.ts'
import { TcpRelay } from '../../../src/drills/tcp-relay.ts'
import { milvusAddress } from '../../integration/milvus-client.ts'
import type { NodeProcess } from '../nemesis/node-process.ts'
import { type RealCluster, startCluster } from '../nemesis/real-cluster.ts'
import { assertEachRowOnce, counterSteps, createNumbers, startLoad, vectorStep } from './counting-load.ts'

type Victim = { readonly node: NodeProcess; readonly relays: readonly TcpRelay[] }
type Fault = { readonly inject: (victim: Victim) => unknown; readonly repair: (victim: Victim) => unknown }

const TEST = { timeout: 120_000 }
let cluster: RealCluster
before(async () => {
  cluster = await startCluster({ nodes: 3, fixedMilvusPorts: true })
})
after(() => cluster?.destroy())

test(
  'a killed host causes no failed call or duplicate write, and is readmitted after it recovers',
  TEST,
  (t) => rideThrough(t, 'killed', { inject: ({ node }) => node.kill(), repair: ({ node }) => node.start() }),
)

test(
  'a frozen host causes no failed call or duplicate write, and is readmitted after it recovers',
  TEST,
  (t) =>
    rideThrough(t, 'frozen', {
      inject: ({ node }) => node.signal('SIGSTOP'),
      repair: ({ node }) => node.signal('SIGCONT'),
    }),
)

// The slow host applies each write at once, so every retry on another host is a duplicate.
test('a slow host causes no failed call or duplicate write, and is readmitted after it recovers', TEST, (t) =>
  rideThrough(t, 'slow', {
    inject: ({ relays }) => relays.map((relay) => relay.delayReplies(3_000)),
    repair: ({ relays }) => relays.map((relay) => relay.delayReplies(0)),
  }),
)

function addressOf({ address }: TcpRelay): string {
  return `${address.host}:${address.port}`
}

/** Injects the fault into the data group's leader under load, so that the cluster fails over at the same time as the client. */
async function rideThrough(t: TestContext, name: string, fault: Fault): Promise<void> {
  await cluster.untilSettled()
  const node = await cluster.leader()
  const others = cluster.nodes.filter((other) => other !== node)
  const redisRelay = await TcpRelay.start({ target: node.redis })
  const milvusPort = Number((await milvusAddress(node.directory)).split(':')[1])
  const milvusRelay = await TcpRelay.start({ target: { ...node.redis, port: milvusPort } })
  for (const relay of [redisRelay, milvusRelay]) t.after(() => relay.close())
  const policy = { ejectMaxMs: 2_000 }
  const redisHosts = [addressOf(redisRelay), ...others.map(({ redis }) => `${redis.host}:${redis.port}`)]
  const redis = await connectRedis({ hosts: redisHosts, ...policy })
  t.after(() => redis.disconnect())
  const milvusHosts = [
    addressOf(milvusRelay),
    ...(await Promise.all(others.map((one) => milvusAddress(one.directory)))),
  ]
  const milvus = await connectMilvus({ hosts: milvusHosts, ...policy })
  t.after(() => milvus.closeConnection())
  const events: string[] = []
  for (const event of ['eject', 'readmit', 'retry', 'hedge'] as const) {
    redis.on(event, ({ host }) => events.push(`${event} ${host}`))
    milvus.on(event, ({ host }: { readonly host: string }) => events.push(`${event} ${host}`))
  }
  await createNumbers(milvus, name)

  const load = startLoad([vectorStep(milvus, name), ...counterSteps(redis, name)])
  const victimStates = (): (HostState | undefined)[] => [redis.hosts()[0], milvus.hosts()[0]]
  const victim = { node, relays: [redisRelay, milvusRelay] }
  await load.advance(10)
  await fault.inject(victim)
  while (!victimStates().every((state) => state?.isEjected)) await load.advance(1)
  await load.advance(10)
  await fault.repair(victim)
  while (victimStates().some((state) => state?.isEjected)) await load.advance(1)
  await load.advance(10)
  const [rows = 0, increments = 0, transactions = 0] = await load.stop()

  await assertEachRowOnce(milvus, name, rows)
  assert.equal(await redis.get(`${name}:n`), String(increments))
  assert.equal(await redis.get(`{${name}}:left`), String(transactions))
  for (const address of victim.relays.map(addressOf))
    for (const event of ['eject', 'readmit'])
      assert(events.includes(`${event} ${address}`), `${event} ${address}`)
  const count = (event: string): number => events.filter((line) => line.startsWith(event)).length
  const calls = 2 * rows + 2 * increments + transactions
  t.diagnostic(
    `${calls} calls, ${count('retry')} retries, ${count('hedge')} hedges, ${count('eject')} ejections`,
  )
}
