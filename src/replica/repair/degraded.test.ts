/** Safety of a replica whose engine is unusable, until the engine is replaced, in simulated time. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { append, corruptionFault, full, isHealthy, SMALL } from '../../../test/support/failing-engines.ts'
import {
  type ClusterNode,
  groupOf,
  propose,
  query,
  ReplicaCluster,
} from '../../../test/support/replica-cluster.ts'
import { partitionOf, type TinyCommand } from '../../../test/support/tiny-machine.ts'
import type { MembershipTarget } from '../../raft/membership-change.ts'

async function setMembers(cluster: ReplicaCluster, target: MembershipTarget): Promise<void> {
  const group = groupOf(await cluster.leader())
  assert.equal(group?.raft.proposeMembership(target).kind, 'accepted')
  group.schedule()
  await cluster.until('the members are settled', () => !group.raft.status().membershipPending)
}

function peek(node: ClusterNode, command: TinyCommand): Promise<string> {
  return new Promise((resolve) =>
    groupOf(node)?.peek(command, { reply: resolve, fail: ({ kind }) => resolve(`!${kind}`) }),
  )
}

async function follower(cluster: ReplicaCluster): Promise<ClusterNode> {
  const leader = await cluster.leader()
  return cluster.nodes.find((node) => node !== leader) as ClusterNode
}

/** Writes a record on one replica only, as a bug would, and waits until the divergence is detected. */
async function diverge(cluster: ReplicaCluster, victim: ClusterNode): Promise<void> {
  const store = groupOf(victim)?.store
  assert(store !== undefined)
  const [key, value] = ['rogue', 'wrong']
  const fetched = await store.fetch([key], [])
  store.write([{ partition: partitionOf(key), key, value }], false, fetched, store.timeMs)
  await append(cluster, 1)
  await cluster.until('the fault is detected', () => !isHealthy(victim))
}

async function assertNeverWrong(cluster: ReplicaCluster, victim: ClusterNode, forMs: number): Promise<void> {
  for (let waitedMs = 0; waitedMs < forMs; waitedMs += 20) {
    // Bound the wait, because some reads block on data that the replica never receives.
    const isOver = cluster.wait(20)
    assert.notEqual(await Promise.race([query(victim, { kind: 'get', key: 'rogue' }), isOver]), 'wrong')
    await isOver
  }
}

test('a diverged state is never served again, even if its replacement fails at first', () => {
  const cluster = new ReplicaCluster(41, SMALL)
  return cluster.run(async () => {
    await cluster.found(3)
    await append(cluster, 60)
    const victim = await follower(cluster)
    await diverge(cluster, victim)
    let failures = 2
    victim.engineFaults = (call) => (call === 'quarantine' && failures-- > 0 ? full() : null)
    await assertNeverWrong(cluster, victim, 2_000)
    assert(failures < 0 && isHealthy(victim))
  })
})

test('a diverged state is not served after the log outgrows its limit and the leader changes', () => {
  const cluster = new ReplicaCluster(42, SMALL)
  return cluster.run(async () => {
    await cluster.found(3)
    await append(cluster, 60)
    const victim = await follower(cluster)
    await diverge(cluster, victim)
    victim.engineFaults = (call, name) => (call === 'open' && name === 'refill-0' ? full() : null)
    const rest = cluster.nodes.filter((node) => node !== victim)
    await append(cluster, 200, rest)
    await cluster.until('the replica stops', () => groupOf(victim)?.health.kind === 'failed')
    await assertNeverWrong(cluster, victim, 1_000)
    const leader = await cluster.leader(rest)
    groupOf(leader)?.handOver()
    await cluster.until('another replica leads', () =>
      rest.some((node) => node !== leader && groupOf(node)?.isLeader),
    )
    victim.engineFaults = null
    await cluster.until('the replica is healthy', () => isHealthy(victim))
    await assertNeverWrong(cluster, victim, 1_000)
  })
})

test('divergence is detected again after a restart, even without new writes', () => {
  const cluster = new ReplicaCluster(47, SMALL)
  return cluster.run(async () => {
    await cluster.found(3)
    await append(cluster, 60)
    const victim = await follower(cluster)
    await diverge(cluster, victim)
    await cluster.stop(victim)
    await cluster.start(victim)
    await cluster.wait(1_000)
    await assertNeverWrong(cluster, victim, 1_000)
  })
})

test('a diverged leader sends no snapshot', () => {
  const cluster = new ReplicaCluster(46, SMALL)
  return cluster.run(async () => {
    await cluster.found(4)
    await append(cluster, 10)
    const leader = await cluster.leader()
    const late = await follower(cluster)
    const voters = cluster.nodes.filter((node) => node !== late)
    await setMembers(cluster, { voters: voters.map(({ id }) => id), learners: [late.id] })
    cluster.crash(late)
    await append(cluster, 100, voters)
    // Fill the disks of the other voters, so that none of them can take over.
    for (const node of voters) {
      if (node === leader) continue
      node.engineFaults = (call) => (call === 'write' ? full() : null)
      node.disk.setCapacity(0)
    }
    await append(cluster, 20, [leader])
    await diverge(cluster, leader)
    await cluster.start(late)
    await assertNeverWrong(cluster, late, 3_000)
    assert(groupOf(leader)?.isLeader)
  })
})

test('a leader that cannot send the snapshot that its only follower needs steps down (seed 543488)', () => {
  const cluster = new ReplicaCluster(49, SMALL)
  return cluster.run(async () => {
    await cluster.found(3)
    const leader = await cluster.leader()
    const [late, sound] = cluster.nodes.filter((node) => node !== leader) as [ClusterNode, ClusterNode]
    cluster.crash(late)
    await append(cluster, 100)
    await cluster.wait(500)
    // Break the link when the snapshot reads the corrupt data, so that the leadership transfer message is lost.
    leader.engineFaults = () => {
      cluster.network.block(leader.host, sound.host)
      cluster.network.block(sound.host, leader.host)
      return corruptionFault()
    }
    await cluster.start(late)
    await cluster.until('the corruption is detected', () => !isHealthy(leader))
    await cluster.wait(500)
    assert.equal(groupOf(late)?.raft.leader, leader.id)
    await cluster.until('the intact replica leads', () => groupOf(sound)?.isLeader === true, 2_000)
    await append(cluster, 1, [sound])
    assert.match(await query(late, { kind: 'get', key: 'k3' }), /^53 /)
  })
})

test('a replica that has stopped applying serves no stale reads while a learner applies', () => {
  const cluster = new ReplicaCluster(43, SMALL)
  return cluster.run(async () => {
    await cluster.found(2)
    const leader = await cluster.leader()
    const listener = cluster.nodes.find((node) => node !== leader) as ClusterNode
    await append(cluster, 1)
    await setMembers(cluster, { voters: [leader.id], learners: [listener.id] })
    await append(cluster, 120)
    leader.engineFaults = (call) => (call === 'getMany' ? corruptionFault() : null)
    // The key's old value is not in memory.
    assert.equal(await propose(leader, { kind: 'append', key: 'k3', value: 'new' }), '!unknown')
    // The engine cannot be copied either.
    leader.engineFaults = (call) => (call === 'range' ? corruptionFault() : null)
    await cluster.wait(200)
    assert.match(await query(listener, { kind: 'get', key: 'k3' }), /new$/)
    assert.match(await query(leader, { kind: 'get', key: 'k3' }), /new$|^!/)
  })
})

for (const hasLearner of [false, true]) {
  test(`a sole voter keeps an engine that fails to open at startup${hasLearner ? ', beside a learner' : ''}`, () => {
    const cluster = new ReplicaCluster(48, SMALL)
    return cluster.run(async () => {
      await cluster.found(2)
      await append(cluster, 60)
      const leader = await cluster.leader()
      // The compacted log still lists the other node as a voter.
      const others = cluster.nodes.filter((node) => node !== leader).map(({ id }) => id)
      await setMembers(cluster, { voters: [leader.id], learners: hasLearner ? others : [] })
      cluster.crash(leader)
      let isReplaced = false
      leader.engineFaults = (call, name) => {
        isReplaced ||= call === 'quarantine'
        return call === 'open' && name === 'group-0' ? corruptionFault() : null
      }
      if (hasLearner) await cluster.start(leader)
      else await assert.rejects(cluster.start(leader), { name: 'engineDamaged' })
      await cluster.wait(5_000)
      assert.equal(isReplaced, false)
      if (leader.isUp) cluster.crash(leader)
      leader.engineFaults = null
      await cluster.start(leader)
      await cluster.leader([leader])
      assert.match(await query(leader, { kind: 'get', key: 'k3' }), /^53 /)
    })
  })
}

test('a long read fails at once on a replica that stopped in the middle of an entry', () => {
  const cluster = new ReplicaCluster(45, SMALL)
  return cluster.run(async () => {
    await cluster.found(1)
    const [node] = cluster.nodes as [ClusterNode]
    await append(cluster, 120)
    node.engineFaults = (call) => (call === 'getMany' ? corruptionFault() : null)
    // Both commands share an entry. The first key is in memory and the second is not.
    const outcomes = await Promise.all([
      propose(node, { kind: 'set', key: 'k19', value: 'new' }),
      propose(node, { kind: 'append', key: 'k3', value: 'new' }),
    ])
    assert.deepEqual(outcomes, ['set', '!unknown'])
    // The engine cannot be copied.
    node.engineFaults = (call) => (call === 'range' ? corruptionFault() : null)
    const answer = query(node, { kind: 'tour', prefix: 'k', timeMs: 0 })
    assert.equal(await Promise.race([answer, cluster.wait(5_000)]), '!unhealthy')
    assert.equal(await query(node, { kind: 'get', key: 'k19' }), 'new')
  })
})

test('a sole voter with a learner and an engine found corrupt at startup does not serve reads from an empty state', () => {
  const cluster = new ReplicaCluster(44, { ...SMALL, logBytesMax: 1_000_000 })
  return cluster.run(async () => {
    await cluster.found(2)
    await append(cluster, 20)
    const leader = await cluster.leader()
    const learners = cluster.nodes.filter((node) => node !== leader).map(({ id }) => id)
    await setMembers(cluster, { voters: [leader.id], learners })
    await append(cluster, 20, [leader])
    cluster.crash(leader)
    leader.engineFaults = (call) => (call === 'open' ? corruptionFault() : null)
    await cluster.start(leader)
    await cluster.wait(1_000)
    const read = (ask: typeof query): Promise<string> =>
      Promise.race([ask(leader, { kind: 'get', key: 'k3' }), cluster.wait(5_000).then(() => 'no answer')])
    assert.deepEqual([await read(query), await read(peek)], ['!unhealthy', '!unhealthy'])
  })
})
