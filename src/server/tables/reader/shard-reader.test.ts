import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimClock } from '../../../../sim/world/clock.ts'
import { driveUntilSettled } from '../../../../sim/world/drive.ts'
import { createSimLog } from '../../../../sim/world/logger.ts'
import { createScheduler, type Scheduler } from '../../../../sim/world/scheduler.ts'
import { ByteReader } from '../../../base/byte-reader.ts'
import { ByteWriter } from '../../../base/byte-writer.ts'
import type { ByteString } from '../../../base/bytes.ts'
import { StorageError } from '../../../base/errors/errors.ts'
import { CLUSTER_VERSION_MAX } from '../../../base/format-versions.ts'
import { makeReplicaId } from '../../../base/ids.ts'
import { sleep } from '../../../env/clock.ts'
import type { RequestHandler, Transport } from '../../../replica/transport/transport.ts'
import { formatHead, shardId } from '../../../state/tables/shard/shard-records.ts'
import type { ReadPlan } from '../../../state/tables/view/read-plan.ts'
import type { TableViews } from '../../views/table-views.ts'
import type { ViewRequest } from '../../views/view-messages.ts'
import { AwaitedLoads } from '../feeds/awaited-loads.ts'
import type { ShardFeed } from '../feeds/shard-feed.ts'
import type { ShardFeeds } from '../feeds/shard-feeds.ts'
import { ViewCrashes } from '../feeds/view-crashes.ts'
import type { ShardRouter } from '../shards/shard-router.ts'
import { ShardReader } from './shard-reader.ts'

const SHARD = shardId({ collection: 7, number: 0 })
const COUNT: ViewRequest = { kind: 'count', choice: { expression: '', values: new Map(), partitions: null } }
/** The shard's next sequence, as the group reports it. */
const NEXT = 5

test('a strong read waits for all acknowledged writes; a stale read does not wait', async () => {
  const { scheduler, nodes } = createWorld([{ reaches: 4, laterMs: 300 }])
  const [node] = nodes
  assert(node !== undefined)
  await driveUntilSettled(scheduler, () => node.reader.ask(SHARD, COUNT, false))
  assert.equal(scheduler.nowMs, 0)
  const reply = await driveUntilSettled(scheduler, () => node.reader.ask(SHARD, COUNT, true))
  assert.deepEqual(reply, { kind: 'count', count: 0 })
  assert.equal(scheduler.nowMs, 300)
})

test('without a local view, another node serves the read once it has caught up', async () => {
  const { scheduler, nodes } = createWorld([null, null, { reaches: 4, laterMs: 300 }])
  const reply = await driveUntilSettled(scheduler, async () => nodes[0]?.reader.ask(SHARD, COUNT, true))
  assert.deepEqual(reply, { kind: 'count', count: 2 })
  assert.equal(scheduler.nowMs, 300)
})

test('the serving node logs a slow scan once, and sends its plan only on request', async () => {
  const plan = { access: 'scan', indexes: [], rowsExamined: 200_000, unindexed: ['doc'] } as const
  const { scheduler, nodes } = createWorld([null, { reaches: NEXT, laterMs: 0, plan }])
  const ask = (request: ViewRequest) =>
    driveUntilSettled(scheduler, async () => nodes[0]?.reader.ask(SHARD, request, true))
  for (let read = 0; read < 2; read++) assert.deepEqual(await ask(COUNT), { kind: 'count', count: 1 })
  assert.deepEqual(await ask({ ...COUNT, explain: true }), { kind: 'count', count: 1, plan })
  assert.deepEqual(
    nodes[1]?.log.lines.map(({ fields }) => fields),
    [{ collection: 'notes', fields: 'doc', rowsExamined: 200_000 }],
  )
})

test('a read moves to another node if the local view is closed while it waits', async () => {
  const { scheduler, nodes } = createWorld([
    { reaches: 4, laterMs: 300 },
    { reaches: NEXT, laterMs: 0 },
  ])
  const [first] = nodes
  assert(first !== undefined)
  const reply = driveUntilSettled(scheduler, () => {
    const asked = first.reader.ask(SHARD, COUNT, true)
    first.letGo()
    return asked
  })
  assert.deepEqual(await reply, { kind: 'count', count: 1 })
})

test('while the local view is loading, a node that has finished loading serves the read', async () => {
  const { scheduler, nodes } = createWorld([
    { reaches: 0, laterMs: 9_000, isLoading: true },
    { reaches: 0, laterMs: 9_000, isLoading: true },
    { reaches: NEXT, laterMs: 0 },
  ])
  const reply = await driveUntilSettled(scheduler, async () => nodes[0]?.reader.ask(SHARD, COUNT, true))
  assert.deepEqual(reply, { kind: 'count', count: 2 })
  assert.equal(scheduler.nowMs, 0)
})

test('a node that builds its text index serves other reads, and text reads only if no other node can', async () => {
  const text = { ...COUNT, choice: { ...COUNT.choice, expression: 'text_match(text, "word")' } }
  const here = { reaches: NEXT, laterMs: 0, isIndexing: true }
  for (const [request, isIndexing, servedBy] of [
    [COUNT, false, 0],
    [text, false, 1],
    [text, true, 0],
  ] as const) {
    const { scheduler, nodes } = createWorld([here, { ...here, isIndexing }])
    const reply = await driveUntilSettled(scheduler, async () => nodes[0]?.reader.ask(SHARD, request, true))
    assert.deepEqual(reply, { kind: 'count', count: servedBy })
  }
})

test('a read that may use a scalar index prefers a warm replica, and falls back to a cold one', async () => {
  const cold = { reaches: NEXT, laterMs: 0, isIndexing: true, scalarIndexes: [{}] }
  const warm = { ...cold, isIndexing: false }
  for (const [replicas, servedBy] of [
    [[cold, cold, warm], 2],
    [[cold, cold], 0],
    [[null, cold], 1],
  ] as const) {
    const { scheduler, nodes } = createWorld(replicas)
    const reply: unknown = await driveUntilSettled(scheduler, async () =>
      nodes[0]?.reader.ask(SHARD, COUNT, true),
    )
    assert.deepEqual(reply, { kind: 'count', count: servedBy })
  }
})

test('an internal error on another node is reported at once, without a retry', async () => {
  const { scheduler, nodes } = createWorld([null, { reaches: NEXT, laterMs: 0, fails: 'out of luck' }])
  const reply = driveUntilSettled(scheduler, async () => nodes[0]?.reader.ask(SHARD, COUNT, true))
  await assert.rejects(reply, { name: 'Error', message: 'the read failed on another node: out of luck' })
  assert.equal(scheduler.nowMs, 0)
})

test('a read stops waiting when its collection is released', async () => {
  const { scheduler, nodes } = createWorld([{ reaches: 4, laterMs: 300 }])
  const [node] = nodes
  assert(node !== undefined)
  const reply = driveUntilSettled(scheduler, () => {
    const asked = node.reader.ask(SHARD, COUNT, true)
    node.release()
    return asked
  })
  await assert.rejects(reply, /released or dropped/)
  assert.equal(scheduler.nowMs, 0)
})

test('a read times out if no node has the shard in memory', async () => {
  const { scheduler, nodes } = createWorld([null, null])
  await assert.rejects(
    driveUntilSettled(scheduler, async () => nodes[0]?.reader.ask(SHARD, COUNT, true)),
    (error) => error instanceof StorageError && error.name === 'groupUnavailable',
  )
  assert(scheduler.nowMs >= 10_000 && scheduler.nowMs < 11_000)
})

test('a remote read stops when its client cancels it or its gateway disconnects', async () => {
  const { scheduler, nodes } = createWorld([null, { reaches: NEXT, laterMs: 0, searchMs: 60_000 }])
  const [gateway, holder] = nodes
  assert(gateway !== undefined && holder !== undefined)
  const aborted = (): readonly boolean[] => holder.signals.map((signal) => signal.aborted)
  const controller = new AbortController()
  gateway.clock.setTimer(100, () => controller.abort())
  const cancelled = gateway.reader.ask(SHARD, COUNT, true, controller.signal)
  const other = gateway.reader.ask(SHARD, COUNT, true)
  await assert.rejects(
    driveUntilSettled(scheduler, () => cancelled),
    { name: 'AbortError' },
  )
  assert.deepEqual([scheduler.nowMs, aborted()], [100, [true, false]])
  holder.disconnect()
  await driveUntilSettled(scheduler, () => other)
  assert.deepEqual(aborted(), [true, true])
})

test('clients with the same number on different gateways take separate turns', async () => {
  const { scheduler, nodes } = createWorld([null, null, { reaches: NEXT, laterMs: 0 }])
  for (const { reader } of nodes)
    for (const client of [1, 1, 2])
      await driveUntilSettled(scheduler, () => reader.ask(SHARD, { ...COUNT, client }, true))
  assert.equal(nodes[2]?.clients.size, 6)
})

/** `reaches` is the view's initial sequence. The view catches up `laterMs` after the start. */
type Here = {
  readonly reaches: number
  readonly laterMs: number
  readonly plan?: ReadPlan
  readonly fails?: string
  readonly searchMs?: number
  readonly isLoading?: boolean
  readonly isIndexing?: boolean
  readonly scalarIndexes?: readonly object[]
}

/** Each node replies with its own number. A null node has no view of the shard. */
function createWorld(here: readonly (Here | null)[]) {
  const scheduler = createScheduler()
  const handlers = new Map<string, RequestHandler>()
  const nodes = here.map((one, number) => createNode(scheduler, handlers, one, number, here.length))
  return { scheduler, nodes }
}

function createRouter(): ShardRouter {
  const ask = async () => formatHead({ isDropped: false, next: NEXT, time: 1n, rows: 0 })
  return { ask } as unknown as ShardRouter
}

function createNode(
  scheduler: Scheduler,
  handlers: Map<string, RequestHandler>,
  here: Here | null,
  number: number,
  nodes: number,
) {
  const clock = createSimClock(scheduler)
  let isLoaded = true
  let isConnected = true
  const signals: AbortSignal[] = []
  const clients = new Set<unknown>()
  let feed = here === null ? null : (feedOf(clock, here) as ShardFeed)
  const transport: Pick<Transport, 'handle' | 'request' | 'isConnected'> = {
    isConnected: () => isConnected,
    handle: (kind, handler) => handlers.set(`${number + 1} ${kind}`, handler),
    request: (kind, to, write, onResponse) => {
      const body = written(write)
      handlers.get(`${to} ${kind}`)?.(makeReplicaId(number + 1), body, (answer) =>
        onResponse(answer === null ? null : written(answer)),
      )
    },
  }
  const log = createSimLog(scheduler)
  const trackers = { awaited: new AwaitedLoads(() => feed), crashes: new ViewCrashes(clock) }
  const reader = new ShardReader({
    readSnapshots: { serve: async () => null },
    clusterVersion: () => CLUSTER_VERSION_MAX,
    clock,
    logger: log.logger('node'),
    transport,
    self: () => makeReplicaId(number + 1),
    tableNameOf: () => 'notes',
    views: {
      ask: async (_shard: unknown, request: ViewRequest, _since: unknown, signal: AbortSignal) => {
        signals.push(signal)
        clients.add(request.client)
        if (here?.searchMs !== undefined) await sleep(clock, here.searchMs)
        if (here?.fails !== undefined) throw new Error(here.fails)
        return { kind: 'count', count: number, ...(here?.plan && { plan: here.plan }) }
      },
    } as unknown as TableViews,
    feeds: { feedOf: () => feed, ...trackers } as unknown as ShardFeeds,
    router: createRouter(),
    storedCounts: { ask: async () => null },
    isLoaded: () => isLoaded,
    holdersOf: (_shard: ByteString) =>
      Array.from({ length: nodes }, (_, at) => makeReplicaId(at + 1)).filter((one) => one !== number + 1),
  })
  return {
    reader,
    log,
    clock,
    signals,
    clients,
    disconnect: () => {
      isConnected = false
    },
    letGo: () => {
      feed = null
    },
    release: () => {
      isLoaded = false
      feed = null
    },
  }
}

function feedOf(
  clock: ReturnType<typeof createSimClock>,
  { reaches, laterMs, isLoading, isIndexing, scalarIndexes }: Here,
): unknown {
  return {
    isIndexing,
    isLoaded: isLoading !== true,
    isCloseTo: () => isLoading !== true,
    hasReached: (next: number) => isLoading !== true && next <= reaches,
    definition: { scalarIndexes, lifeSeconds: 10, schema: { fields: [] } },
    reached: (next: number) =>
      next <= reaches
        ? Promise.resolve(true)
        : new Promise((resolve) => clock.setTimer(laterMs, () => resolve(true))),
  }
}

function written(write: (writer: ByteWriter) => void): ByteReader {
  const writer = new ByteWriter()
  write(writer)
  return new ByteReader(writer.takeBytes())
}
