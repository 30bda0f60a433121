/** Further faults during a log repair, on complete replicas in simulated time. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimDisk } from '../../../sim/disk/disk.ts'
import { append as appendRecords, openLogOn } from '../../../sim/log/log-corruption.ts'
import { lastUsedSegment, segmentsOf, usedBytes } from '../../../sim/log/segment-files.ts'
import { createSimClock } from '../../../sim/world/clock.ts'
import { createSimRandom } from '../../../sim/world/random.ts'
import { append, full, SMALL } from '../../../test/support/failing-engines.ts'
import {
  CLUSTER_GROUP,
  type ClusterNode,
  groupOf,
  propose,
  ReplicaCluster,
} from '../../../test/support/replica-cluster.ts'
import { INDEX_ZERO, makeTerm } from '../../base/log-entry.ts'
import { SECTOR_BYTES } from '../../storage/log/log-format.ts'
import { type LogRecord, UNKNOWN_PLACE } from '../../storage/log/shared-log.ts'
import { canElect } from '../common/leadership.ts'
import { scrubLog } from '../repair/scrub-log.ts'

type Place = { readonly path: string; readonly sector: number }

const replicaOf = (node: ClusterNode) => groupOf(node) ?? assert.fail(`${node.host} has no replica`)

function firstLoss(isVoteLost: boolean): LogRecord {
  const corruption = { ...UNKNOWN_PLACE, lastSyncedIndex: null, isVoteLost, detail: 'the first loss' }
  return { kind: 'damaged', group: CLUSTER_GROUP, corruption }
}

function lastSector({ disk }: ClusterNode): Place {
  const path = lastUsedSegment(disk)
  return { path, sector: Math.ceil(usedBytes(disk, path) / SECTOR_BYTES) - 1 }
}

/** Flips a bit in the records of the frame that starts at this sector. */
function injectCorruption({ disk }: ClusterNode, { path, sector }: Place): void {
  disk.flipBit(path, sector * SECTOR_BYTES + 44, 1)
}

async function foundThree(cluster: ReplicaCluster, writes: number) {
  await cluster.found(3)
  await append(cluster, writes)
  const leader = await cluster.leader()
  const [one, other] = cluster.nodes.filter((node) => node !== leader) as [ClusterNode, ClusterNode]
  return { leader, one, other }
}

async function loseEngine(cluster: ReplicaCluster, node: ClusterNode): Promise<void> {
  cluster.crash(node)
  await node.engines.destroy('group-0')
  await cluster.start(node)
}

/** The node must be stopped. */
async function openLogOf(cluster: ReplicaCluster, node: ClusterNode) {
  node.clock = createSimClock(cluster.scheduler)
  const log = await openLogOn(node.disk, 65_536)
  const [found = assert.fail()] = log.takeRecovered()
  return { log, found }
}

/** Fails the WAL once, so that it is reread when it is reopened. */
async function failLogOnce({ disk, log }: ClusterNode): Promise<void> {
  disk.setFaults(({ operation }) => (operation === 'write' ? { kind: 'error', errno: 'EIO' } : null))
  await assert.rejects(appendRecords(log, []))
  disk.setFaults(null)
}

/** Expects the replica of `victim` to recover or to require a restart, and then to complete its repair. */
async function expectOutcome(
  cluster: ReplicaCluster,
  victim: ClusterNode,
  needsRestart: boolean,
): Promise<void> {
  const before = replicaOf(victim)
  await cluster.until(
    'the replica restarts or stops',
    () => before.health.kind === 'failed' || replicaOf(victim) !== before,
  )
  if (needsRestart) {
    const { health } = replicaOf(victim)
    assert.match(
      health.kind === 'failed' ? health.reason : health.kind,
      /the WAL lost records of this replica/,
    )
    await cluster.until(
      'the replica reports that it needs an operator',
      () => victim.groups.recoveryOf(CLUSTER_GROUP)?.needsOperator === true,
    )
    await cluster.stop(victim)
    await cluster.start(victim)
  }
  await append(cluster, 5)
  await cluster.until('the replica is repaired', () => !replicaOf(victim).raft.isRepairing)
  assert.equal(replicaOf(victim).health.kind, 'healthy')
}

test('a leader does not step down while its only live follower is under repair', () => {
  const cluster = new ReplicaCluster(1, SMALL)
  return cluster.run(async () => {
    const { leader, one, other } = await foundThree(cluster, 60)
    await loseEngine(cluster, one)
    one.engineDelayMs = 3_000
    cluster.crash(other)
    await cluster.wait(1_000)
    assert(replicaOf(one).raft.isRepairing)
    assert(!replicaOf(leader).resign())
    one.engineDelayMs = 0
    await cluster.until('the replica is repaired', () => !replicaOf(one).raft.isRepairing, 60_000)
    await cluster.wait(100)
    assert(replicaOf(leader).resign())
    await cluster.leader([leader, one])
  })
})

test('a leader does not transfer leadership to an intact follower that could not win', () => {
  const cluster = new ReplicaCluster(1, SMALL)
  return cluster.run(async () => {
    await cluster.found(5)
    await append(cluster, 60)
    await cluster.wait(500)
    const leader = await cluster.leader()
    const [down = assert.fail(), , ...corrupt] = cluster.nodes.filter((node) => node !== leader)
    for (const node of corrupt) {
      await loseEngine(cluster, node)
      node.engineDelayMs = 3_000
    }
    cluster.crash(down)
    await cluster.wait(1_000)
    assert(replicaOf(leader).isLeader && corrupt.every((node) => replicaOf(node).raft.isRepairing))
    assert(!replicaOf(leader).handOver())
    for (const node of corrupt) node.engineDelayMs = 0
    const isRepaired = (node: ClusterNode): boolean => !replicaOf(node).raft.isRepairing
    await cluster.until('the replicas are repaired', () => corrupt.every(isRepaired), 60_000)
    await cluster.wait(100)
    assert(replicaOf(leader).handOver())
  })
})

test('a stopping leader first repairs its followers, so that one can take over', () => {
  const cluster = new ReplicaCluster(1, SMALL)
  return cluster.run(async () => {
    const { leader, one, other } = await foundThree(cluster, 60)
    await cluster.wait(1_000)
    for (const node of [one, other]) {
      await loseEngine(cluster, node)
      node.engineDelayMs = 50
    }
    await cluster.until(
      'the leader learns that its followers are under repair',
      () => !canElect(replicaOf(leader).raft),
    )
    await leader.groups.handOver(1_000)
    await cluster.stop(leader)
    await cluster.leader([one, other])
  })
})

for (const lost of ['term', 'vote']) {
  test(`a ${lost} that was unreadable at startup reappears when the WAL is reopened`, () => {
    const cluster = new ReplicaCluster(2)
    return cluster.run(async () => {
      const { leader, one: victim, other } = await foundThree(cluster, 5)
      await cluster.wait(100)
      await cluster.stop(victim)
      const { log, found } = await openLogOf(cluster, victim)
      const hardState = { ...found.hardState, term: makeTerm(found.hardState.term + 1), vote: null }
      const record = { kind: 'hardState', group: CLUSTER_GROUP, hardState } as const
      if (lost === 'vote') await appendRecords(log, [record])
      await appendRecords(log, [{ ...record, hardState: { ...hardState, vote: other.id } }])
      const vote = lastSector(victim)
      await log.close()
      for (const { host } of [leader, other]) cluster.network.block(host, victim.host)
      injectCorruption(victim, vote)
      await cluster.start(victim)
      // Flip the bit back.
      injectCorruption(victim, vote)
      await failLogOnce(victim)
      await cluster.wait(2_000)
      await cluster.stop(victim)
      await cluster.start(victim)
      assert(replicaOf(victim).raft.status().repair?.waitsFor.length, 'the vote is still in doubt')
      cluster.network.heal()
      await append(cluster, 3)
      await cluster.until('the replica is repaired', () => !replicaOf(victim).raft.isRepairing)
    })
  })
}

test('a replica under repair recovers from memory when the WAL has lost all its records', () => {
  const cluster = new ReplicaCluster(4)
  return cluster.run(async () => {
    const { one: victim, other } = await foundThree(cluster, 5)
    await appendRecords(victim.log, [firstLoss(true)])
    await cluster.stop(victim)
    cluster.network.block(victim.host, other.host)
    await cluster.start(victim)
    await cluster.wait(200)
    const before = replicaOf(victim)
    for (const path of segmentsOf(victim.disk)) await victim.disk.disk().remove(path)
    victim.engineFaults = (call) => (call === 'verify' ? full() : null)
    await before.verifyEngine(() => undefined)
    await cluster.until('the replica has restarted', () => replicaOf(victim) !== before)
    assert(replicaOf(victim).raft.isRepairing && replicaOf(victim).raft.lastIndex >= before.raft.lastIndex)
    cluster.network.heal()
    await append(cluster, 3)
    await cluster.until('the replica is repaired', () => !replicaOf(victim).raft.isRepairing)
  })
})

test("a snapshot's delayed WAL record does not count as a WAL loss after the next snapshot install fails", () => {
  const cluster = new ReplicaCluster(3, { ...SMALL, checkIntervalMs: 60_000 })
  return cluster.run(async () => {
    const { one: victim } = await foundThree(cluster, 60)
    await cluster.wait(1_000)
    await loseEngine(cluster, victim)
    const before = replicaOf(victim)
    const firstIndex = (): number => before.raft.status().firstIndex
    victim.disk.setFaults(({ operation, path }) =>
      operation === 'write' && path.endsWith('.segment') && firstIndex() > 1 ? { kind: 'stall' } : null,
    )
    await cluster.until('one snapshot is applied', () => before.raft.appliedIndex > 0)
    const first = firstIndex()
    victim.engineFaults = (call) =>
      before.isRunning && firstIndex() > first && call === 'persist' ? full() : null
    await append(cluster, 200)
    await cluster.until('the replica starts recovering', () => before.health.kind === 'renewing', 60_000)
    victim.disk.setFaults(null)
    victim.disk.releaseStalls()
    await expectOutcome(cluster, victim, false)
  })
})

for (const hasCorruption of [false, true]) {
  test(`a replica recovers during a repair with its latest vote${hasCorruption ? ', corrupted in the WAL' : ''}`, () => {
    const cluster = new ReplicaCluster(2, SMALL)
    return cluster.run(async () => {
      const { leader, one: victim, other } = await foundThree(cluster, 5)
      await cluster.stop(victim)
      replicaOf(leader).handOver()
      await cluster.until('the other replica leads', () => replicaOf(other).isLeader)
      await append(cluster, 100)
      // The replica had voted for the current leader, and that vote survived the first loss.
      const { log, found } = await openLogOf(cluster, victim)
      const hardState = { ...found.hardState, term: replicaOf(other).raft.term, vote: other.id }
      await appendRecords(log, [firstLoss(false)])
      await appendRecords(log, [{ kind: 'hardState', group: CLUSTER_GROUP, hardState }])
      const vote = lastSector(victim)
      await log.close()
      await cluster.start(victim)
      if (hasCorruption) injectCorruption(victim, vote)
      const before = replicaOf(victim)
      victim.engineFaults = (call) =>
        before.isRunning && replicaOf(victim) === before && call === 'write' ? full() : null
      await expectOutcome(cluster, victim, false)
      assert.equal(replicaOf(victim).raft.status().vote, other.id)
    })
  })

  test(`a replica that lost its engine ${hasCorruption ? 'does not resume from its log before the loss' : 'recovers too'}`, () => {
    const cluster = new ReplicaCluster(3, { ...SMALL, checkIntervalMs: 60_000 })
    return cluster.run(async () => {
      const { one: victim } = await foundThree(cluster, 60)
      await cluster.wait(1_000)
      await loseEngine(cluster, victim)
      const beginning = lastSector(victim)
      await appendRecords(victim.log, [])
      if (hasCorruption) injectCorruption(victim, beginning)
      const before = replicaOf(victim)
      // The snapshot reaches the engine but is not synced.
      victim.engineFaults = (call) =>
        before.isRunning && before.raft.status().firstIndex > 1 && call === 'persist' ? full() : null
      await expectOutcome(cluster, victim, hasCorruption)
    })
  })
}

/**
 * Creates a replica under repair whose entry at `index` was overwritten by the WAL frames at `places`. One peer is
 * unreachable.
 */
async function replaceEntryDuringRepair(cluster: ReplicaCluster) {
  const { leader: victim, one, other } = await foundThree(cluster, 3)
  for (const { host } of [one, other]) cluster.network.block(victim.host, host)
  void propose(victim, { kind: 'set', key: 'x', value: 'never committed' })
  await cluster.wait(20)
  await appendRecords(victim.log, [firstLoss(true)])
  const index = replicaOf(victim).raft.lastIndex
  cluster.crash(victim)
  for (const { host } of [one, other]) cluster.network.reset(victim.host, host)
  const leader = await cluster.leader([one, other])
  await cluster.wait(100)
  cluster.network.unblock(victim.host, leader.host)
  await cluster.start(victim)
  const from = lastSector(victim)
  const { term } = replicaOf(leader).raft
  await cluster.until('the entry is replaced', () => replicaOf(victim).raft.termAt(index) === term)
  await cluster.wait(50)
  const { path, sector } = lastSector(victim)
  const places = Array.from({ length: sector - from.sector }, (_, back) => ({ path, sector: sector - back }))
  assert(replicaOf(victim).raft.isRepairing && places.length > 0)
  return { victim, index, term, places }
}

test('a replica is notified of a WAL loss that was found while it was being opened', () => {
  const cluster = new ReplicaCluster(4)
  return cluster.run(async () => {
    const { victim, index, term, places } = await replaceEntryDuringRepair(cluster)
    const before = replicaOf(victim)
    victim.engineFaults = (call) => {
      if (call === 'open') victim.engineDelayMs = 500
      return call === 'verify' ? full() : null
    }
    await before.verifyEngine(() => undefined)
    await cluster.until('the engine is being opened', () => victim.engineDelayMs > 0)
    for (const place of places) injectCorruption(victim, place)
    await failLogOnce(victim)
    victim.engineDelayMs = 0
    await cluster.until('the replica has restarted', () => replicaOf(victim) !== before)
    cluster.network.heal()
    await cluster.until('the replica is repaired', () => !replicaOf(victim).raft.isRepairing)
    await append(cluster, 3)
    await cluster.wait(50)
    await cluster.stop(victim)
    await cluster.start(victim)
    assert.deepEqual(
      [replicaOf(victim).raft.isRepairing, replicaOf(victim).raft.termAt(index)],
      [false, term],
    )
  })
})

test('corruption that is retained for a running repair is not reported as repaired', () => {
  const cluster = new ReplicaCluster(5)
  return cluster.run(async () => {
    const { victim, places } = await replaceEntryDuringRepair(cluster)
    injectCorruption(victim, places.at(-1) as Place)
    for (let pass = 0; pass < 2; pass++) {
      const { corrupt, waiting } = await scrubLog(victim.log, victim.groups.groups, () => undefined)
      assert.deepEqual([corrupt.length, waiting], [1, [CLUSTER_GROUP]])
    }
  })
})

test('a later corruption record does not clear the lost-vote flag', async () => {
  const disk = createSimDisk({ random: createSimRandom('doubt') })
  const log = await openLogOn(disk)
  const hardState = { term: makeTerm(1), vote: null, commit: INDEX_ZERO }
  await appendRecords(log, [
    { kind: 'hardState', group: CLUSTER_GROUP, hardState },
    firstLoss(true),
    firstLoss(false),
  ])
  await log.close()
  assert.equal((await openLogOn(disk)).takeRecovered()[0]?.corruption?.isVoteLost, true)
})
