/** A replica whose engine is being replaced keeps voting, however much is written meanwhile. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { append, corruptionFault, full, isHealthy, SMALL } from '../../../test/support/failing-engines.ts'
import {
  CLUSTER_GROUP,
  type ClusterNode,
  groupOf,
  propose,
  ReplicaCluster,
} from '../../../test/support/replica-cluster.ts'
import { EngineFault } from '../../env/engine.ts'

type Repair = {
  readonly cluster: ReplicaCluster
  readonly leader: ClusterNode
  readonly victim: ClusterNode
  readonly other: ClusterNode
}

/** Corrupts a follower's engine and stops the other follower, so that no write commits without the victim. */
function duringRepair(seed: number, body: (repair: Repair) => Promise<void>): Promise<void> {
  const cluster = new ReplicaCluster(seed, { ...SMALL, snapshotChunkBytes: 100 })
  cluster.keepsHistory = true
  return cluster.run(async () => {
    await cluster.found(3)
    await append(cluster, 60)
    const leader = await cluster.leader()
    const [victim, other] = cluster.nodes.filter((node) => node !== leader) as [ClusterNode, ClusterNode]
    victim.engineDelayMs = 100
    victim.engineFaults = (call, name) => {
      if (call === 'quarantine') victim.engineFaults = null
      return name === 'group-0' && call === 'range' ? corruptionFault() : null
    }
    groupOf(victim)?.store.engineFailed(corruptionFault())
    cluster.crash(other)
    await cluster.until('the copy has begun', () => copiedBytes(victim) > 0)
    await body({ cluster, leader, victim, other })
    victim.engineDelayMs = 0
    await cluster.until('the replica is repaired', () => isHealthy(victim), 60_000)
    await append(cluster, 5)
    await cluster.until(
      'the states are equal',
      () => groupOf(victim)?.store.digest() === groupOf(leader.isUp ? leader : other)?.store.digest(),
    )
    assert.deepEqual(await victim.engines.list(), ['group-0'])
    assert(!victim.disk.paths().includes('history-0.pin'))
  })
}

const FULL_DISK = { availableBytes: 0, bytesMax: 0, ofGroup: () => ({ usefulBytes: 0, heldAfter: null }) }

const copiedBytes = ({ groups }: ClusterNode): number => groups.recoveriesOf(CLUSTER_GROUP)[0]?.doneBytes ?? 0
const countOf = ({ log }: ReplicaCluster, text: string): number =>
  log.lines.filter(({ message }) => message === text).length

function loseHistory({ disk }: ClusterNode): void {
  for (const path of disk.paths()) if (path.startsWith('log-history/')) disk.loseFile(path)
}

/** Writes far more than an unfit replica may hold in memory. Each key is written once, so a skipped entry changes the state. */
async function writeMuch({ cluster, victim }: Repair, prefix: string): Promise<void> {
  for (let at = 0; at < 60; at++) {
    await cluster.execute({ kind: 'set', key: `${prefix}${at}`, value: 'v'.repeat(500) })
    assert((groupOf(victim)?.raft.logBytes ?? 0) < 4 * SMALL.logBytesMax, 'the log in memory stays bounded')
  }
  assert.equal(groupOf(victim)?.health.kind, 'unfit')
}

test('a replica under repair keeps voting, and its new engine applies the entries that left memory', () =>
  duringRepair(1, async (repair) => {
    const { cluster, victim } = repair
    await writeMuch(repair, 'a')
    await cluster.until('the replica is repaired', () => isHealthy(victim), 60_000)
    assert.equal(countOf(cluster, 'sending a snapshot'), 1)
  }))

for (const how of ['stop', 'crash'] as const) {
  test(`a repair keeps its vote and its transfer through a ${how} of the replica`, () =>
    duringRepair(2, async (repair) => {
      const { cluster, victim } = repair
      await writeMuch(repair, 'a')
      const before = copiedBytes(victim)
      await cluster[how](victim)
      await cluster.start(victim)
      assert.equal(groupOf(victim)?.raft.isRepairing, false)
      await cluster.until('the copy continues', () => copiedBytes(victim) > 0)
      assert(how === 'crash' || copiedBytes(victim) >= before)
      await writeMuch(repair, 'b')
    }))
}

test('a repair whose log history is lost takes a newer snapshot into the same engine', () =>
  duringRepair(3, async (repair) => {
    await writeMuch(repair, 'a')
    loseHistory(repair.victim)
    const { cluster, victim } = repair
    await cluster.until('the replica is repaired', () => isHealthy(victim), 60_000)
    assert.equal(countOf(cluster, 'sending a snapshot'), 2)
    assert.equal(countOf(cluster, 'replica recovery failed; retrying'), 0)
  }))

/** Replaces the leader with the replica that was down, which can get the later writes only from the victim. */
async function loseLeader({ cluster, leader, victim, other }: Repair): Promise<void> {
  const { commit } = groupOf(leader)?.raft ?? assert.fail()
  cluster.crash(leader)
  await cluster.start(other)
  await cluster.until('the writes are back', () => (groupOf(other)?.raft.appliedIndex ?? 0) >= commit)
  assert.equal(groupOf(victim)?.health.kind, 'unfit')
}

test('a replica under repair keeps its entries on a full disk, and passes them on after the loss of the leader', () =>
  duringRepair(7, async (repair) => {
    await writeMuch(repair, 'a')
    await repair.victim.logHistory?.trim(FULL_DISK)
    await loseLeader(repair)
  }))

test('a replica under repair gives up the entries that the other voters have applied, and keeps acknowledging', () =>
  duringRepair(8, async (repair) => {
    const { cluster, victim, other } = repair
    await writeMuch(repair, 'a')
    await cluster.start(other)
    await cluster.until('no entry is pinned', () => victim.logHistory?.pinnedBytes === 0)
    await victim.logHistory?.trim(FULL_DISK)
    assert.equal(victim.logHistory?.bytes, 0)
    cluster.crash(other)
    await append(cluster, 3)
    assert.equal(groupOf(victim)?.health.kind, 'unfit')
  }))

test('a replica that has lost entries of its repair acknowledges no write until it is repaired', () =>
  duringRepair(9, async (repair) => {
    const { cluster, leader, victim } = repair
    await writeMuch(repair, 'a')
    await cluster.stop(victim)
    loseHistory(victim)
    await cluster.start(victim)
    await cluster.leader([leader])
    let reply = ''
    void propose(leader, { kind: 'set', key: 'late', value: '1' }).then((text) => (reply = text))
    await cluster.until('the write is answered', () => reply !== '', 60_000)
    assert(isHealthy(victim), 'the write was acknowledged by a replica with a gap before it')
  }))

test('a replica under repair that cannot write its history refuses entries, and stays able to pass on its own', () =>
  duringRepair(10, async (repair) => {
    const { cluster, leader, victim } = repair
    await writeMuch(repair, 'a')
    victim.disk.setFaults(({ path }) =>
      path.endsWith('.partial') ? { kind: 'error', errno: 'ENOSPC' } : null,
    )
    for (let at = 0; at < 60; at++) {
      void propose(leader, { kind: 'set', key: `b${at}`, value: 'v'.repeat(500) })
      await cluster.wait(10)
    }
    assert((groupOf(victim)?.raft.logBytes ?? 0) < 10 * SMALL.logBytesMax)
    await loseLeader(repair)
  }))

test('a restart without either engine keeps the entries of a repair', () =>
  duringRepair(11, async (repair) => {
    const { cluster, victim } = repair
    await writeMuch(repair, 'a')
    await cluster.stop(victim)
    for (const name of await victim.engines.list()) await victim.engines.destroy(name)
    await cluster.start(victim)
    await loseLeader(repair)
  }))

test('a full disk does not delete a complete new engine while a peer is down', () =>
  duringRepair(12, async (repair) => {
    const { cluster, leader, victim, other } = repair
    await writeMuch(repair, 'a')
    const faults = victim.engineFaults
    victim.engineFaults = (call, name) => (name === 'refill-0' && call === 'close' ? full() : null)
    await cluster.until('an attempt fails', () => countOf(cluster, 'replica recovery failed; retrying') > 0)
    victim.engineFaults = faults
    cluster.crash(leader)
    await cluster.until('the replica is repaired without a peer', () => isHealthy(victim))
    await cluster.start(other)
  }))

test('a restart after a failed attempt keeps the old engine and the vote', () =>
  duringRepair(5, async (repair) => {
    const { cluster, victim } = repair
    await writeMuch(repair, 'a')
    await cluster.stop(victim)
    await victim.engines.destroy('refill-0')
    await cluster.start(victim)
    assert.equal(groupOf(victim)?.raft.isRepairing, false)
    await writeMuch(repair, 'b')
  }))

test('a failed write of the log history loses none of the entries that left memory', () =>
  duringRepair(6, async (repair) => {
    const { cluster, victim } = repair
    await writeMuch(repair, 'a')
    let failures = 1
    victim.disk.setFaults(({ path }) =>
      path.endsWith('.partial') && failures-- > 0 ? { kind: 'error', errno: 'EMFILE' } : null,
    )
    await append(cluster, 40)
    await cluster.until('the replica is repaired', () => isHealthy(victim), 60_000)
    assert.deepEqual([failures < 0, countOf(cluster, 'sending a snapshot')], [true, 1])
  }))

test('a replica whose engine only rejects writes keeps its entries in the WAL, to replay them into the same engine', () => {
  const cluster = new ReplicaCluster(4, SMALL)
  cluster.keepsHistory = true
  return cluster.run(async () => {
    await cluster.found(3)
    const leader = await cluster.leader()
    const victim = cluster.nodes.find((node) => node !== leader) as ClusterNode
    victim.engineFaults = (call) =>
      call === 'write' ? new EngineFault('io', 'group-0', 'failed', { errno: 'EIO' }) : null
    await append(cluster, 60)
    victim.engineFaults = null
    await cluster.until('the replica recovers', () => isHealthy(victim))
    assert.equal(countOf(cluster, 'sending a snapshot'), 0)
  })
})
