/** Restarts, slot moves and replica moves wait for warm views, and a view that survives a move has the right rows. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { slotOfShard } from '../../../src/base/buckets.ts'
import type { NodeId } from '../../../src/base/ids.ts'
import { sleep } from '../../../src/env/clock.ts'
import { findStopBlockers } from '../../../src/server/monitoring/diagnosis/stop-blockers.ts'
import { slotOf } from '../../../src/state/keys/slot.ts'
import { startScenarioOn } from '../../cluster/scenario.ts'
import { createSimCluster } from '../../cluster/sim-cluster.ts'
import type { SimNode } from '../../cluster/sim-node.ts'
import { createSimClock } from '../../world/clock.ts'
import { attachApplication } from '../library/connect-scenario.ts'
import { sendPlacement } from './operator.ts'

const GIB = 2 ** 30
const ROWS = 60
const { WARM_SEEDS = '3' } = process.env

const statusOf = (node: SimNode) => node.running?.status() ?? assert.fail(`${node.host} is not running`)
const rowOf = (id: number, version: number) => ({ id, version, text: `word${id}`, vector: [id, version] })

/** A table in group 1, and an empty group 2. Three nodes have both groups; six have one each. */
async function start(seed: number, nodes: number) {
  const balance = { mode: 'off', deadNodeMs: 600_000, intervalMs: 500, rebuildsMax: 1 } as const
  const options = { balance, heartbeatMs: 100, electionTimeoutMs: 400 }
  const cluster = createSimCluster({ seed, nodes, node: options, hasIndexes: true, remembersFrames: false })
  const short = new Set<SimNode>()
  for (const node of cluster.nodes) {
    const measure = () => ({
      limitBytes: 2 * GIB,
      availableBytes: short.has(node) ? GIB / 13 : GIB,
      isCgroup: true,
    })
    node.changes = { memory: { measure, collectGarbage: () => {} } }
  }
  const { settle } = await startScenarioOn(cluster)
  const run = <Result>(call: Promise<Result>): Promise<Result> => settle('a call', call)
  const connect = attachApplication(cluster, () => false)
  const open = async (host?: string) =>
    (await connect(host)).tables.create('rows', {
      dimension: 2,
      metric: 'L2',
      analyzer: 'english',
      schema: { version: 'integer', padding: 'string?' },
    })
  const rows = await run(open())
  await run(rows.insert(Array.from({ length: ROWS }, (_, id) => rowOf(id, 0))))
  await sendPlacement(cluster, ['ADDGROUP'])
  await cluster.run(3_000)
  const first = cluster.nodes[0] as SimNode
  const slot = String(slotOfShard((await first.views.status())[0]?.shard ?? assert.fail()))
  const holdersOf = (group: number) =>
    cluster.nodes.filter((node) => statusOf(node).groups.some(({ gid }) => gid === group))
  const move = (to: number) => sendPlacement(cluster, ['MOVE', slot, slot, String(to)])
  const untilMoved = async (): Promise<void> => {
    for (let polls = 0; polls < 2 || statusOf(first).moves > 0; polls++) {
      assert.ok(polls < 120, 'the move did not end')
      await cluster.run(250)
    }
  }
  const hasMoved = () => statusOf(holdersOf(2)[0] as SimNode).groups.at(-1)?.slots.length === 1
  return { cluster, connect, slot, short, run, open, rows, holdersOf, move, untilMoved, hasMoved }
}

const copiedOn = (node: SimNode) => node.running?.status().migrations?.[0]?.progress?.copiedBytes ?? 0

/** Keeps the next loads of these processes indexing until the returned function is called. */
function delayIndexes(nodes: readonly SimNode[]): () => void {
  const { promise, resolve } = Promise.withResolvers<void>()
  for (const { views } of nodes) {
    const finishLoad = views.finishLoad.bind(views)
    views.finishLoad = (shard) => finishLoad(shard).then(() => promise)
  }
  return resolve
}

test('can-stop waits for the indexes of the other voters, but not for a view that does not fit', async (t) => {
  const { cluster, short, run, open } = await start(1, 3)
  const node = cluster.nodes[2] as SimNode
  const blockers = () => {
    const round = cluster.nodes.map(statusOf)
    return findStopBlockers('n1' as NodeId, round, round).map(({ reason }) => reason)
  }
  node.crash('reset', false)
  node.start()
  const finish = delayIndexes([node])
  await cluster.run(4_000)
  assert.deepEqual(blockers(), ['n3 is indexing 1 of 1 shard (0 rows left)'])
  assert.deepEqual(statusOf(node).unreadyReplicas, [])
  const ask = t.mock.method(node.views, 'ask')
  assert.equal((await run((await run(open(node.host))).search('word7')))[0]?.id, 7)
  assert.equal(ask.mock.callCount(), 0)
  finish()
  await cluster.run(1_000)
  assert.deepEqual(blockers(), [])

  node.crash('reset', false)
  short.add(node)
  node.start()
  await cluster.run(8_000)
  assert.equal(statusOf(node).groups[1]?.local?.views?.outOfMemory, 1)
  assert.deepEqual(blockers(), [])
})

test('a slot move waits for the views of its target, shows its progress and loads them once', async (t) => {
  const { cluster, run, rows, holdersOf, move, untilMoved, hasMoved } = await start(2, 6)
  const finish = delayIndexes(holdersOf(2))
  const opens = holdersOf(2).map(({ views }) => t.mock.method(views, 'open').mock)
  const loads = holdersOf(2).map(({ views }) => t.mock.method(views, 'finishLoad').mock)
  await move(2)
  await cluster.run(1_000)
  // These dead rows make a compaction due.
  for (let version = 1; version <= 20; version++)
    await run(rows.upsert(Array.from({ length: ROWS }, (_, id) => rowOf(id, version))))
  await cluster.run(6_000)
  const [progress] = cluster.nodes.flatMap((node) => statusOf(node).migrations?.[0]?.progress ?? [])
  assert.ok(progress && progress.copiedBytes > 0 && progress.stalledMs < 1_000 && !hasMoved())
  assert.equal(progress.views?.indexing, 1)
  assert.ok(holdersOf(2).every(({ indexes }) => indexes.length > 0))
  finish()
  await untilMoved()
  assert.ok(hasMoved())
  assert.equal(await run(rows.count({ where: { version: 20 } })), ROWS)
  assert.deepEqual(
    loads.map((load) => load.callCount()),
    [1, 1, 1],
  )
  // Each view reopens once while it is still empty, to find the index files that it has fetched.
  assert.deepEqual(
    opens.map((open) => open.callCount()),
    [2, 2, 2],
  )
  for (const { views } of holdersOf(1)) assert.deepEqual(await views.status(), [])
})

test('a new leader copies only the records that the target lacks or has in an older form', async () => {
  const { cluster, run, rows, holdersOf, move, untilMoved, hasMoved } = await start(6, 6)
  const padding = 'x'.repeat(60_000)
  for (let batch = 1; batch <= 10; batch++)
    await run(
      rows.insert(Array.from({ length: 20 }, (_, at) => ({ ...rowOf(100 * batch + at, 0), padding }))),
    )
  const finish = delayIndexes(holdersOf(2))
  await move(2)
  await cluster.run(2_000)
  const driver = cluster.nodes.find((node) => copiedOn(node) > 12e6) ?? assert.fail('nothing was copied')
  // This changes the first and the last of three pages.
  await run(rows.delete([1]))
  driver.crash('reset', false)
  await cluster.run(4_000)
  const copiedBytes = Math.max(...cluster.nodes.map(copiedOn))
  assert.ok(copiedBytes > 4e6 && copiedBytes < 9e6, `${copiedBytes} bytes were copied again`)
  driver.start()
  finish()
  await cluster.run(2_000)
  await untilMoved()
  assert.ok(hasMoved())
  assert.equal(await run(rows.count()), ROWS + 199)
})

test('a new leader copies only the changed page of a large key slot', async () => {
  const { cluster, connect, slot, run, holdersOf, move, untilMoved, hasMoved } = await start(6, 6)
  let tag = 0
  while (slotOf(String(tag)) !== Number(slot)) tag++
  const { keys } = await run(connect())
  for (let at = 0; at < 26; at++) await run(keys.set(`{${tag}}${at}`, 'x'.repeat(500_000)))
  const finish = delayIndexes(holdersOf(2))
  await move(2)
  await cluster.run(2_000)
  const driver = cluster.nodes.find((node) => copiedOn(node) > 13e6) ?? assert.fail('nothing was copied')
  await run(keys.set(`{${tag}}0`, 'changed'))
  driver.crash('reset', false)
  await cluster.run(4_000)
  const copiedBytes = Math.max(...cluster.nodes.map(copiedOn))
  assert.ok(copiedBytes > 1e6 && copiedBytes < 5e6, `${copiedBytes} bytes were copied again`)
  driver.start()
  finish()
  await cluster.run(2_000)
  await untilMoved()
  assert.ok(hasMoved())
  assert.equal(await run(keys.get(`{${tag}}0`)), 'changed')
})

test('a node that has both groups keeps its view through a slot move', async (t) => {
  const { cluster, run, rows, move, untilMoved, hasMoved } = await start(3, 3)
  const opens = cluster.nodes.map(({ views }) => t.mock.method(views, 'open').mock)
  for (const to of [2, 1]) {
    await move(to)
    await untilMoved()
    assert.equal(hasMoved(), to === 2)
    await run(rows.delete([to]))
  }
  assert.equal(await run(rows.count()), ROWS - 2)
  assert.deepEqual(
    opens.map((open) => open.callCount()),
    [0, 0, 0],
  )
})

test('a slot move is cancelled if its views do not fit into the target', async () => {
  const { short, run, rows, holdersOf, move, untilMoved, hasMoved } = await start(4, 6)
  for (const node of holdersOf(2)) short.add(node)
  await move(2)
  await untilMoved()
  assert.equal(hasMoved(), false)
  assert.equal(await run(rows.count()), ROWS)
})

for (const ending of ['its successor is warm', 'it fails'])
  test(`a voter stays until ${ending}`, async () => {
    const { cluster, holdersOf } = await start(5, 4)
    const [staying, , leaving] = holdersOf(1) as [SimNode, SimNode, SimNode]
    const isVoter = () => statusOf(staying).groups[1]?.replicas.some(({ nodeId }) => nodeId === leaving.host)
    const finish = delayIndexes(cluster.nodes)
    await sendPlacement(cluster, ['REMOVENODE', leaving.host])
    await cluster.run(5_000)
    assert.equal(isVoter(), true)
    assert.equal(cluster.nodes.flatMap((node) => statusOf(node).replicaMoves ?? [])[0]?.views?.indexing, 1)
    if (ending === 'it fails') leaving.crash('reset', false)
    else finish()
    await cluster.run(5_000)
    assert.equal(isVoter(), false)
  })

for (let seed = 1; seed <= Number(WARM_SEEDS); seed++)
  test(`every view has the acknowledged rows after moves with crashes, lag and cancellations (seed ${seed})`, async () => {
    const { cluster, run, open, rows, move, untilMoved } = await start(seed, [3, 4, 6][seed % 3] as number)
    const random = cluster.random.fork('moves')
    const clock = createSimClock(cluster.scheduler)
    const model = new Map(Array.from({ length: ROWS }, (_, id) => [id, 0]))
    const check = async (table: typeof rows): Promise<void> => {
      const found = await table.query({ fields: ['version'], limit: 10_000 })
      assert.deepEqual(new Map(found.map(({ id, version }) => [id, version])), model)
    }
    let version = 0
    const write = async (untilMs: number): Promise<void> => {
      for (; clock.monotonicMs() < untilMs; await sleep(clock, random.below(80))) {
        // The new row reveals a lost batch, and the others make compactions due.
        const ids = [ROWS + ++version, ...Array.from({ length: 30 }, (_, id) => id)]
        await rows.upsert(ids.map((id) => rowOf(id, version)))
        for (const id of ids) model.set(id, version)
        const deleted = random.pick([...model.keys()])
        await rows.delete([deleted])
        model.delete(deleted)
        await check(rows)
      }
    }
    for (let round = 1; round <= 4; round++) {
      const writing = write(clock.monotonicMs() + 1_500)
      const victim = random.pick(cluster.nodes)
      for (const node of cluster.nodes) node.engineDelayMsMax = random.pick([0, 0, 30])
      const [, number = '0'] = /number\\":(\d+)/.exec(await move(1 + (round % 2))) ?? []
      await cluster.run(random.below(600))
      if (random.chance(0.2)) await sendPlacement(cluster, ['CANCEL', number])
      if (random.chance(0.6)) {
        victim.crash('reset', random.chance(0.5))
        await cluster.run(random.below(600))
        victim.start()
      }
      await run(writing)
      await cluster.runUntil('the node serves', () => victim.running !== null, 30_000)
      await untilMoved()
      for (const { host } of cluster.nodes) await run(open(host).then(check))
    }
  })
