/** Index files of three segments on their way to a restored collection, a new replica and the target of a move. */

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import { slotOfShard } from '../../src/base/buckets.ts'
import { sleep } from '../../src/env/clock.ts'
import { isWarm } from '../../src/server/common/warmth.ts'
import { IndexCopies } from '../../src/server/tables/index-copies/index-copies.ts'
import { IndexDirectory } from '../../src/server/tables/index-copies/index-directory.ts'
import { formatIndexFile, hexOfShard } from '../../src/server/views/vector-indexes/index-file-name.ts'
import type { SimClusterOptions } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import { deleteRequest, indexRequest } from '../workloads/rows/row-messages.ts'
import { SIM_SNAPSHOTS } from '../workloads/snapshot-user.ts'
import { checkNothingRemains, createSnapshotWorld, type SnapshotWorld } from './snapshot-world.ts'

const WRITES = 24
const ROWS = 4 * WRITES
const STARTS = [0, 9, 17]
const BUILD_MS = 15_000

const indexed = ({ cluster }: SnapshotWorld): SimNode[] =>
  cluster.nodes.filter(({ indexes }) => indexes.length === STARTS.length)
const builtCount = ({ cluster }: SnapshotWorld): number =>
  cluster.nodes.reduce((sum, { simIndexes }) => sum + simIndexes.builtCount, 0)
const isCopying = ({ simIndexes }: SimNode): boolean =>
  [...simIndexes.bytes.keys()].some((name) => name.endsWith('.part'))

async function createIndexed(
  seed: string,
  nodes: number,
  node: SimClusterOptions['node'] = {},
): Promise<SnapshotWorld> {
  const more = { hasIndexes: true, node: { snapshotThresholdBytes: 1_024, ...node } }
  const world = await createSnapshotWorld(seed, nodes, {}, undefined, more)
  const { cluster, user, settle, shards } = world
  await settle('a collection', user.createCollection(1))
  await settle('an index', user.admin.insist('CreateIndex', indexRequest(user.collection)))
  // The names of these malformed files make the views start small segments.
  const file = { shard: hexOfShard(shards[0] ?? ''), field: 0, metric: 'L2', count: 1, sequence: 1 } as const
  for (const host of cluster.nodes) {
    host.crash('reset', false)
    host.simIndexes.copyFaultShare = 0
    for (const start of STARTS)
      host.simIndexes.bytes.set(formatIndexFile({ ...file, start }), Buffer.alloc(1))
    host.start()
  }
  await cluster.run(3_000)
  for (let write = 0; write < WRITES; write++) await settle('rows', user.insert())
  await cluster.run(BUILD_MS)
  assert.equal(builtCount(world), 3 * ROWS)
  for (const { simIndexes } of cluster.nodes) simIndexes.builtCount = 0
  return world
}

function replaceNode({ cluster }: SnapshotWorld, copyFaultShare = 0): SimNode {
  const [first, , node] = cluster.nodes as [SimNode, SimNode, SimNode]
  node.crash('reset', false)
  node.wipe([first.peerAddress])
  node.simIndexes.copyFaultShare = copyFaultShare
  node.start()
  return node
}

function assertWarm({ cluster }: SnapshotWorld): void {
  const views = cluster.nodes.flatMap(
    ({ running }) => running?.status().groups.flatMap(({ local }) => local?.views ?? []) ?? [],
  )
  assert.equal(views.filter((one) => one.total > 0 && isWarm(one)).length, 3, JSON.stringify(views))
}

for (const isLost of [false, true])
  test(`an undo after all rows were deleted ${isLost ? 'builds the indexes that the store has lost' : 'builds no index'}`, async () => {
    const world = await createIndexed('undo', 3)
    const { cluster, user, settle, bucket } = world
    const { ref, rows } = await settle('a snapshot', user.snapshot())
    await settle('a delete', user.admin.insist('Delete', deleteRequest(user.collection, [...rows.keys()])))
    await cluster.runUntil(
      'the indexes are removed',
      () => cluster.nodes.every(({ indexes }) => indexes.length === 0),
      BUILD_MS,
    )
    await cluster.run(5_000)
    const indexObjects = bucket.names().filter((name) => /runs\/[0-9a-f]{8}00000001/.test(name))
    if (isLost) await settle('a loss', bucket.connect().delete(indexObjects))
    const report = await settle(
      'garbage collection',
      user.insist((api) => api.collectGarbage(false)),
    )
    assert.equal(report.garbageObjects, 0)
    // The files must outlast a removal of abandoned indexes, during which the target is not in the catalog.
    bucket.setFaults(({ name }) => (/runs\/[0-9a-f]{8}00000000/.test(name) ? { kind: 'stall' } : null))
    await settle(
      'a restore',
      user.insist((api) => api.restore({ kind: 'snapshot', ...ref }, ref, 'replace')),
    )
    await cluster.run(6_000)
    bucket.setFaults(null)
    bucket.releaseStalls()
    await cluster.run(BUILD_MS)
    await settle('the rows', user.checkRows(user.collection, rows))
    assertWarm(world)
    assert.equal(builtCount(world), isLost ? 3 * ROWS : 0)
    await checkNothingRemains(world)
  })

test('a restored collection does not wait for index files that the store stops sending', async () => {
  const world = await createIndexed('stall', 3)
  const { cluster, user, settle, bucket } = world
  const { ref, rows } = await settle('a snapshot', user.snapshot())
  await cluster.run(5_000)
  const indexObjects = bucket.names().filter((name) => /runs\/[0-9a-f]{8}00000001/.test(name))
  bucket.setFaults(({ name }) => (indexObjects.includes(name) ? { kind: 'stall' } : null))
  await settle(
    'a restore',
    user.insist((api) => api.restore({ kind: 'snapshot', ...ref }, ref, 'replace')),
  )
  await cluster.run(3 * BUILD_MS)
  assertWarm(world)
  await settle('the rows', user.checkRows(user.collection, rows))
})

test('a slow download of index files does not make an undo time out', async (t) => {
  const world = await createIndexed('slow', 3, { snapshots: { ...SIM_SNAPSHOTS, restoreTimeoutMs: 8_000 } })
  const { user, settle, clock } = world
  const snapshot = await settle('a snapshot', user.snapshot())
  t.mock.method(IndexDirectory.prototype, 'install', async (_: unknown, onBlock: (bytes: number) => void) => {
    for (;;) await sleep(clock, 100).then(() => onBlock(1))
  })
  const { ref } = snapshot
  const job = await settle(
    'a restore',
    user.insist((api) => api.restore({ kind: 'snapshot', ...ref }, ref, 'replace')),
  )
  assert.equal((await settle('the job', user.checkRestore(job, snapshot))).state, 'Completed')
})

test('if space is short, a restore downloads the index files after the rows', async (t) => {
  t.mock.method(IndexCopies.prototype, 'fitsBeside', () => false)
  const world = await createIndexed('space', 3)
  const { cluster, user, settle, bucket } = world
  const snapshot = await settle('a snapshot', user.snapshot())
  await cluster.run(5_000)
  const fileCounts = (): number[] => cluster.nodes.map(({ indexes }) => indexes.length)
  bucket.setFaults(({ name }) => (/runs\/[0-9a-f]{8}00000000/.test(name) ? { kind: 'stall' } : null))
  await settle('a restore', user.restore(snapshot))
  await cluster.run(3_000)
  assert.deepEqual(fileCounts(), [3, 3, 3])
  bucket.setFaults(null)
  bucket.releaseStalls()
  await cluster.run(5_000)
  assert.deepEqual(fileCounts(), [6, 6, 6])
})

test('the loading percentage never falls after a copy', async () => {
  const world = await createIndexed('percentage', 3)
  const node = replaceNode(world)
  await world.cluster.runUntil('a file has arrived', () => node.indexes.length > 0, 60_000)
  for (let before = 0; before < 100; await world.cluster.run(0.25)) {
    const groups = node.running?.status().groups ?? assert.fail()
    const percent = Math.min(
      ...groups.map(({ local }) => (local?.views?.total === 1 ? local.views.loadedPercent : 100)),
    )
    assert(percent >= before && (percent < 100 || before >= 50), `${before}%, then ${percent}%`)
    before = percent
  }
})

test('a replaced node copies the indexes at the copy rate, through its own crash and that of each peer', async () => {
  const world = await createIndexed('replica', 3, { copyRate: 500 })
  const { cluster } = world
  for (const victim of cluster.nodes) {
    const node = replaceNode(world)
    await cluster.runUntil(
      'one file has arrived',
      () => node.indexes.length === 1 && isCopying(node),
      120_000,
    )
    await cluster.run(500)
    assert.equal(node.indexes.length, 1, 'the next file waits for its turn')
    victim.crash('reset', false)
    victim.start()
    await cluster.run(2 * BUILD_MS)
    assertWarm(world)
    assert.deepEqual([indexed(world).length, builtCount(world), isCopying(node)], [3, 0, false])
  }
})

test('the copy of an index file resumes after a lost connection', async (t) => {
  const world = await createIndexed('resume', 3, { copyRate: 500 })
  const { cluster } = world
  const install = t.mock.method(IndexDirectory.prototype, 'install')
  const node = replaceNode(world)
  await cluster.runUntil('one file has arrived', () => node.indexes.length === 1 && isCopying(node), 120_000)
  await cluster.run(500)
  assert(isCopying(node))
  for (const { host } of cluster.nodes) if (host !== node.host) cluster.network.reset(host, node.host)
  await cluster.run(2 * BUILD_MS)
  assertWarm(world)
  assert.deepEqual([install.mock.callCount(), builtCount(world)], [STARTS.length, 0])
})

test('a replaced node whose copies fail builds the indexes', async () => {
  const world = await createIndexed('faults', 3)
  const node = replaceNode(world, 1)
  await world.cluster.run(2 * BUILD_MS)
  assertWarm(world)
  assert.deepEqual([builtCount(world), isCopying(node)], [ROWS, false])
})

test('the target of a slot move builds no index', async () => {
  const world = await createIndexed('move', 6)
  const { cluster, settle, shards } = world
  const before = indexed(world)
  const operator = await world.client(before[0] as SimNode)
  const slot = String(slotOfShard(shards[0] ?? ''))
  const holders = new Set(before)
  await settle('a new group', operator.call('HOLDFAST.PLACEMENT', 'ADDGROUP'))
  await cluster.run(5_000)
  for (const group of ['3', '1']) {
    await settle('a move', operator.call('HOLDFAST.PLACEMENT', 'MOVE', slot, slot, group, 'FORCE'))
    await cluster.run(BUILD_MS)
    assertWarm(world)
    for (const node of indexed(world)) holders.add(node)
  }
  assert(holders.size > before.length, 'the shard has reached other nodes')
  assert.equal(builtCount(world), 0)
})
