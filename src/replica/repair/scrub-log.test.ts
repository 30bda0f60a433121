/** WAL corruption under running replicas, in simulated time: records are rewritten from memory before they are needed. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimRandom, type SimRandom } from '../../../sim/world/random.ts'
import {
  CLUSTER_GROUP,
  type ClusterNode,
  groupOf,
  propose,
  query,
  ReplicaCluster,
} from '../../../test/support/replica-cluster.ts'
import { makeGroupId } from '../../base/ids.ts'
import { EngineFault } from '../../env/engine.ts'
import { scrubLog } from './scrub-log.ts'

const FIRST_SEGMENT = 'log/0000000001.segment'
/** The log is compacted every few entries and spans several segments. */
const SMALL = {
  logBytesMax: 20_000,
  logKeepBytes: 5_000,
  checkIntervalMs: 100,
  store: { flushRecords: 5, flushBytes: 1_000, overlayBytesMax: 100_000, cacheBytes: 1_000 },
}

const isHealthy = (node: ClusterNode): boolean =>
  groupOf(node)?.health.kind === 'healthy' && groupOf(node)?.raft.isRepairing === false

async function append(cluster: ReplicaCluster, count: number, at = 0): Promise<void> {
  for (let key = at; key < at + count; key++)
    await cluster.execute({ kind: 'set', key: `k${key % 50}`, value: `${key} `.padEnd(200, '.') })
}

/** Flips one bit in the written part of a random WAL segment. */
function injectCorruption({ disk }: ClusterNode, random: SimRandom): string {
  const path = random.pick(disk.paths().filter((one) => /^log\/\d+\.segment$/.test(one)))
  const used = disk.bytes(path).findLastIndex((byte) => byte !== 0) + 1
  const offset = random.below(used)
  disk.flipBit(path, offset, random.below(8))
  return `${path} at ${offset}`
}

/** Makes the first group's engine reject writes until its replica notices, which triggers recovery. */
async function failEngine(node: ClusterNode): Promise<void> {
  const fault = new EngineFault('io', 'group-0', 'no room', { errno: 'ENOSPC' })
  node.engineFaults = (call, name) =>
    name === 'group-0' && (call === 'write' || call === 'persist') ? fault : null
  while (isHealthy(node)) await propose(node, { kind: 'count' })
  node.engineFaults = null
}

/** Records the kinds of the WAL records appended from now on. */
function noteRecords({ log }: ClusterNode): readonly string[] {
  const kinds: string[] = []
  const append = log.append.bind(log)
  log.append = (records, onDurable) => {
    kinds.push(...records.map(({ kind }) => kind))
    append(records, onDurable)
  }
  return kinds
}

const scrub = (node: ClusterNode) => scrubLog(node.log, node.groups.groups, () => undefined)

for (const size of [1, 3]) {
  test(`${size} of ${size} replicas: a scrubbed WAL survives power loss on all nodes`, () => {
    const cluster = new ReplicaCluster(60 + size, SMALL)
    const random = createSimRandom(size)
    return cluster.run(async () => {
      await cluster.found(size)
      await append(cluster, 60)
      let found = 0
      for (let round = 0; round < 25; round++) {
        const places = cluster.nodes.map((node) => injectCorruption(node, random))
        // Writes continue during the scrub.
        const writing = append(cluster, 10, round * 10)
        for (const node of cluster.nodes) {
          const { corrupt, waiting } = await scrub(node)
          assert.deepEqual(waiting, [])
          if (corrupt.length > 0) found += 1
          // Corruption in the frame that was being written is found only by a later scrub.
          if ((await scrub(node)).corrupt.length > 0) assert.deepEqual((await scrub(node)).corrupt, [])
        }
        await writing
        const last = await cluster.execute({ kind: 'count' })
        for (const node of cluster.nodes) cluster.crash(node)
        for (const node of cluster.nodes) await cluster.start(node)
        for (const node of cluster.nodes) assert(isHealthy(node), `${node.host} after ${places.join(', ')}`)
        assert.equal(await cluster.execute({ kind: 'count' }), String(Number(last) + 1))
      }
      assert(found > 10 * size, `${found} found`)
    })
  })
}

test('records found missing when the WAL is reopened are rewritten from memory', () => {
  const cluster = new ReplicaCluster(71, SMALL)
  const random = createSimRandom(71)
  return cluster.run(async () => {
    await cluster.found(1)
    const [node] = cluster.nodes as [ClusterNode]
    await append(cluster, 60)
    let restored = 0
    for (let round = 0; round < 15; round++) {
      const place = injectCorruption(node, random)
      node.disk.setFaults((call) => (call.operation === 'write' ? { kind: 'error', errno: 'EIO' } : null))
      assert.match(await propose(node, { kind: 'count' }), /^!(unknown|unhealthy)$/)
      node.disk.setFaults(null)
      await cluster.until('the WAL is writable again', () => node.log.status.kind === 'running')
      assert(isHealthy(node), place)
      await append(cluster, 5, round)
      const reported = cluster.log.lines.filter(({ message }) =>
        message.startsWith('rewriting lost WAL records'),
      )
      restored = reported.length
      cluster.crash(node)
      await cluster.start(node)
      assert(isHealthy(node), `${place}, after power loss`)
      await cluster.leader()
      assert.equal(await query(node, { kind: 'get', key: `k${round}` }), `${round} `.padEnd(200, '.'))
    }
    assert(restored > 3, `${restored} restored`)
  })
})

for (const where of ['in the engine', 'being installed']) {
  test(`lost WAL records are rewritten while a snapshot is ${where} (seed 550944)`, () => {
    const cluster = new ReplicaCluster(75, SMALL)
    return cluster.run(async () => {
      await cluster.found(3)
      const leader = await cluster.leader()
      const node = cluster.nodes.find((one) => one !== leader) as ClusterNode
      await append(cluster, 5)
      cluster.network.block(leader.host, node.host)
      await append(cluster, 200)
      cluster.network.reset(leader.host, node.host)
      node.disk.setFaults((call) => (call.operation === 'write' ? { kind: 'error', errno: 'EIO' } : null))
      // Fail the WAL as another group's append would. This group has nothing to write yet.
      node.log.append([{ kind: 'repaired', group: CLUSTER_GROUP }], () => undefined)
      if (where !== 'in the engine') node.engineDelayMs = 300
      cluster.network.unblock(leader.host, node.host)
      const { raft } = groupOf(node) ?? assert.fail()
      await cluster.until('the replica receives a snapshot', () => raft.status().firstIndex > 100)
      if (where === 'in the engine')
        await cluster.until('the snapshot is installed', () => raft.appliedIndex > 100)

      node.disk.zeroSector(FIRST_SEGMENT, 2)
      node.disk.setFaults(null)
      await node.groups.resume()
      assert.equal(raft.appliedIndex > 100, where === 'in the engine')
      const kinds = noteRecords(node)
      node.engineDelayMs = 0
      await append(cluster, 1)
      await cluster.until(
        'the replica has caught up',
        () => raft.appliedIndex === groupOf(leader)?.raft.lastIndex,
      )
      if (where !== 'in the engine') assert.equal(kinds[0], 'whole', 'nothing is appended before it')
      cluster.crash(node)
      await cluster.start(node)
      assert(isHealthy(node), 'after power loss')
    })
  })
}

test('a replica recovers from an engine failure even if its WAL was corrupted meanwhile', () => {
  const cluster = new ReplicaCluster(72, SMALL)
  const random = createSimRandom(72)
  return cluster.run(async () => {
    await cluster.found(1)
    const [node] = cluster.nodes as [ClusterNode]
    for (let round = 0; round < 10; round++) {
      await append(cluster, 20, round)
      await failEngine(node)
      const place = injectCorruption(node, random)
      await cluster.until(`the replica is healthy after ${place}`, () => isHealthy(node), 10_000)
    }
  })
})

test('if a recovering replica finds WAL corruption, the other groups rewrite their logs too', () => {
  const cluster = new ReplicaCluster(73, SMALL)
  const other = makeGroupId(1)
  return cluster.run(async () => {
    await cluster.found(1)
    const node = await cluster.leader()
    await node.groups.found(other, (groupOf(node) ?? assert.fail()).raft.status().membership)
    await failEngine(node)
    for (const sector of [0, 1]) node.disk.zeroSector(FIRST_SEGMENT, sector)
    await cluster.until('the replica is healthy', () => isHealthy(node))
    cluster.crash(node)
    await cluster.start(node)
    assert.equal(node.groups.groups.get(other)?.raft.isRepairing, false)
  })
})

for (const failing of [1, 2, 3, 4]) {
  test(`a replica recovers from a corrupt WAL even if write ${failing} of the recovery fails`, () => {
    const cluster = new ReplicaCluster(74, SMALL)
    return cluster.run(async () => {
      await cluster.found(1)
      const node = await cluster.leader()
      await append(cluster, 5)
      await failEngine(node)
      for (const sector of [4, 5, 6, 7]) node.disk.zeroSector(FIRST_SEGMENT, sector)
      let writes = 0
      node.disk.setFaults(({ operation, path }) => {
        const isFailing = operation === 'write' && path.endsWith('.segment') && ++writes === failing
        return isFailing ? { kind: 'error', errno: 'EIO' } : null
      })
      await cluster.until('the replica is healthy', () => isHealthy(node))
      assert(writes > failing)
      cluster.crash(node)
      await cluster.start(node)
      assert.equal(await query(await cluster.leader(), { kind: 'get', key: 'k4' }), '4 '.padEnd(200, '.'))
    })
  })
}
