/** Engine failures in simulated time: what stays available, and how replicas recover automatically. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { EngineCall } from '../../../sim/disk/memory-engine.ts'
import { append, corruptionFault, full, isHealthy, SMALL } from '../../../test/support/failing-engines.ts'
import {
  CLUSTER_GROUP,
  type ClusterNode,
  groupOf,
  propose,
  query,
  ReplicaCluster,
} from '../../../test/support/replica-cluster.ts'
import { storageError } from '../../base/errors/errors.ts'
import type { EngineFault } from '../../env/engine.ts'

const isWriting = (call: EngineCall): boolean => call === 'write' || call === 'persist'

function fail(node: ClusterNode, ofCalls: (call: EngineCall) => boolean, fault: () => EngineFault): void {
  node.engineFaults = (call, name) => (name === 'group-0' && ofCalls(call) ? fault() : null)
}

test('a sole replica with a full disk serves reads, rejects writes and then recovers', () => {
  const cluster = new ReplicaCluster(31, SMALL)
  return cluster.run(async () => {
    await cluster.found(1)
    const [node] = cluster.nodes as [ClusterNode]
    await append(cluster, 60)
    fail(node, isWriting, full)
    node.disk.setCapacity(0)
    const outcomes: string[] = []
    for (let at = 0; at < 20; at++) outcomes.push(await propose(node, { kind: 'count' }))
    const done = outcomes.filter((outcome) => !outcome.startsWith('!')).length
    assert.deepEqual(outcomes.slice(done), Array(20 - done).fill('!unhealthy'))
    assert(done > 0 && done < 20, 'writes committed before the failure are answered')
    await cluster.wait(20_000)
    assert.equal(await query(node, { kind: 'get', key: 'k3' }), '53 '.padEnd(100, '.'))
    const { health } = groupOf(node) ?? assert.fail()
    assert.equal(health.kind, 'unfit')
    // Logical time stops advancing when writes stop, so a read that waits for it fails instead of asking for a retry.
    assert.equal(await query(node, { kind: 'after', timeMs: node.clock.wallMs() }), '!unhealthy')
    node.engineFaults = null
    await cluster.wait(6_000)
    assert.equal(
      groupOf(node)?.health.kind,
      'unfit',
      'the replica stays unfit while the probe fails, although the engine accepts writes',
    )
    node.disk.setCapacity(Number.POSITIVE_INFINITY)
    await cluster.until('the replica is healthy', () => isHealthy(node), 5_500)
    assert.equal(await cluster.execute({ kind: 'count' }), String(done + 1))
  })
})

test('a sole replica keeps serving reads when committed writes overflow the overlay', () => {
  const cluster = new ReplicaCluster(39, { ...SMALL, store: { ...SMALL.store, overlayBytesMax: 2_000 } })
  return cluster.run(async () => {
    await cluster.found(1)
    const [node] = cluster.nodes as [ClusterNode]
    await append(cluster, 60)
    node.engineDelayMs = 1_000
    const writes: Promise<string>[] = []
    for (let at = 0; at < 100; at++) {
      writes.push(propose(node, { kind: 'set', key: `k${at % 50}`, value: `new ${at}`.padEnd(100, '.') }))
      await cluster.wait(2)
    }
    fail(node, isWriting, full)
    node.disk.setCapacity(0)
    await cluster.until('the fault is detected', () => !isHealthy(node))
    node.engineDelayMs = 0
    const answers = Promise.all([...writes, query(node, { kind: 'get', key: 'k3' })])
    const all = await Promise.race([answers, cluster.wait(5_000)])
    assert(all !== undefined, 'every write is answered')
    assert.equal(all[3], 'set')
    assert.match(all.at(-1) ?? '', /^new 3\./)
    assert(all.includes('!unknown'), 'memory was full')
  })
})

test('a sole replica whose engine fails during WAL replay serves no stale reads', () => {
  const store = { ...SMALL.store, overlayBytesMax: 2_000 }
  const cluster = new ReplicaCluster(41, { ...SMALL, store, logBytesMax: 1_000_000 })
  return cluster.run(async () => {
    await cluster.found(1)
    const [node] = cluster.nodes as [ClusterNode]
    await append(cluster, 200)
    // The engine has persisted nothing yet, so the whole state is replayed gradually from the WAL.
    cluster.crash(node)
    node.engineDelayMs = 100
    await cluster.start(node)
    await cluster.until('the replica leads', () => groupOf(node)?.raft.role === 'leader')
    fail(node, isWriting, full)
    node.disk.setCapacity(0)
    await cluster.until('the fault is detected', () => !isHealthy(node))
    node.engineDelayMs = 0
    const answer = query(node, { kind: 'get', key: 'k49' })
    await cluster.wait(3_000)
    node.engineFaults = null
    node.disk.setCapacity(Number.POSITIVE_INFINITY)
    await cluster.until('the replica is healthy', () => isHealthy(node), 5_500)
    const newest = '199 '.padEnd(100, '.')
    assert.ok(['!notLeader', '!unhealthy', newest].includes(await answer), await answer)
    await cluster.execute({ kind: 'count' })
    assert.equal(await query(node, { kind: 'get', key: 'k49' }), newest)
  })
})

test('a WAL that fails while the only replica is recovering is still reopened', () => {
  const cluster = new ReplicaCluster(40, SMALL)
  return cluster.run(async () => {
    await cluster.found(1)
    const [node] = cluster.nodes as [ClusterNode]
    await append(cluster, 60)
    fail(node, isWriting, full)
    while (isHealthy(node)) await propose(node, { kind: 'set', key: 'x', value: 'y' })
    node.engineFaults = null
    // The replica is closed by then, so it does not see the failure.
    node.disk.setFaults(({ operation, path }) =>
      operation === 'write' && path.startsWith('log/') && groupOf(node)?.isRunning === false
        ? { kind: 'error', errno: 'EDQUOT' }
        : null,
    )
    await cluster.wait(10_000)
    assert.equal(groupOf(node)?.health.kind, 'failed')
    node.disk.setFaults(null)
    await cluster.until('the replica is healthy', () => isHealthy(node), 5_500)
    await append(cluster, 10)
  })
})

test('a leader whose engine rejects writes transfers leadership, and the group continues', () => {
  const cluster = new ReplicaCluster(32, SMALL)
  return cluster.run(async () => {
    await cluster.found(3)
    await append(cluster, 60)
    const leader = await cluster.leader()
    const rest = cluster.nodes.filter((node) => node !== leader)
    fail(leader, isWriting, full)
    leader.disk.setCapacity(0)
    const startMs = cluster.scheduler.nowMs
    while (isHealthy(leader)) await propose(await cluster.leader(), { kind: 'set', key: 'x', value: 'y' })
    await append(cluster, 30, rest)
    assert(cluster.scheduler.nowMs - startMs < 1_000, 'no election timeout was waited for')
    leader.engineFaults = null
    leader.disk.setCapacity(Number.POSITIVE_INFINITY)
    await cluster.until('the replica is healthy', () => isHealthy(leader), 5_500)
    await append(cluster, 10)
    await cluster.until('all replicas agree', () => agree(cluster))
  })
})

for (const role of ['leader', 'follower'] as const) {
  test(`a ${role} with a corrupt block gets a new engine and keeps voting meanwhile`, () => {
    const cluster = new ReplicaCluster(33, SMALL)
    return cluster.run(async () => {
      await cluster.found(3)
      await append(cluster, 120)
      const leader = await cluster.leader()
      const victim =
        role === 'leader' ? leader : (cluster.nodes.find((node) => node !== leader) as ClusterNode)
      const before = groupOf(victim)
      fail(victim, (call) => call === 'getMany', corruptionFault)
      for (let at = 0; isHealthy(victim); at++) await query(victim, { kind: 'get', key: `k${at % 50}` })
      // The majority now depends on the victim's vote and log.
      const other = cluster.nodes.find((node) => node !== victim && !groupOf(node)?.isLeader) as ClusterNode
      const rest = cluster.nodes.filter((node) => node !== other)
      cluster.crash(other, false)
      await cluster.until('another replica leads', () =>
        rest.some((node) => node !== victim && groupOf(node)?.isLeader),
      )
      await append(cluster, 10, rest)
      victim.engineFaults = null
      await cluster.until(
        'the engine is replaced',
        () => groupOf(victim) !== before && isHealthy(victim),
        10_000,
      )
      await cluster.start(other)
      await append(cluster, 10)
      await cluster.until('all replicas agree', () => agree(cluster))
      const reported = cluster.log.lines.filter(({ message }) =>
        message.startsWith('rebuilt a corrupt engine'),
      )
      assert.equal(reported.length, 1)
    })
  })
}

test('an engine found corrupt at startup is replaced, and the replica counts towards the quorum meanwhile', () => {
  const cluster = new ReplicaCluster(35, SMALL)
  return cluster.run(async () => {
    await cluster.found(3)
    await append(cluster, 60)
    const leader = await cluster.leader()
    const [victim, other] = cluster.nodes.filter((node) => node !== leader) as [ClusterNode, ClusterNode]
    cluster.crash(victim)
    let isFound = false
    fail(
      victim,
      (call) => call === 'open' && !isFound,
      () => {
        isFound = true
        return corruptionFault()
      },
    )
    await cluster.start(victim)
    cluster.crash(other)
    await append(cluster, 5, [leader, victim])
    await cluster.start(other)
    await cluster.until('the engine is replaced', () => isHealthy(victim), 10_000)
    await append(cluster, 5)
    await cluster.until('all replicas agree', () => agree(cluster))
  })
})

test('a leader that finds corruption while sending a snapshot lets the third replica send it', () => {
  const cluster = new ReplicaCluster(38, SMALL)
  return cluster.run(async () => {
    await cluster.found(3)
    await append(cluster, 120)
    const leader = await cluster.leader()
    // The victim is the leader's first choice for a leadership transfer.
    const victim = cluster.nodes[leader.id % 3] as ClusterNode
    const before = [leader, victim].map(groupOf)
    for (const node of [leader, victim]) {
      let isFirst = true
      node.engineFaults = (call, name) => {
        if (call === 'quarantine') isFirst = false
        return isFirst && name === 'group-0' && (call === 'range' || call === 'verify')
          ? corruptionFault()
          : null
      }
    }
    await groupOf(victim)?.verifyEngine(() => undefined)
    const isRebuilt = (node: ClusterNode, at: number): boolean =>
      groupOf(node) !== before[at] && isHealthy(node)
    await cluster.until('both engines are replaced', () => [leader, victim].every(isRebuilt), 20_000)
    await append(cluster, 10)
    await cluster.until('all replicas agree', () => agree(cluster))
  })
})

test('a replica keeps voting while its engine cannot be reopened', () => {
  const cluster = new ReplicaCluster(40, SMALL)
  return cluster.run(async () => {
    await cluster.found(3)
    await append(cluster, 60)
    const leader = await cluster.leader()
    const [victim, other] = cluster.nodes.filter((node) => node !== leader) as [ClusterNode, ClusterNode]
    fail(victim, (call) => isWriting(call) || call === 'open', full)
    await append(cluster, 20)
    await cluster.until(
      'an attempt failed',
      () => (victim.groups.recoveryOf(CLUSTER_GROUP)?.attempts ?? 0) > 0,
    )
    cluster.crash(other)
    await Promise.race([
      append(cluster, 20, [leader, victim]),
      cluster.wait(10_000).then(() => assert.fail('no majority')),
    ])
    await cluster.start(other)
    victim.engineFaults = null
    await cluster.until('the replica is healthy', () => isHealthy(victim))
    await append(cluster, 10)
    await cluster.until('all replicas agree', () => agree(cluster))
  })
})

test('a replica with a faulty engine does not delay the election when the leader stops responding', () => {
  const cluster = new ReplicaCluster(50, SMALL)
  return cluster.run(async () => {
    await cluster.found(3)
    await append(cluster, 10)
    const leader = await cluster.leader()
    const [degraded, fit] = cluster.nodes.filter((node) => node !== leader) as [ClusterNode, ClusterNode]
    fail(degraded, (call) => isWriting(call) || call === 'open', full)
    await append(cluster, 20)
    // Wait until backoff has made recovery attempts rare, because each attempt resets the known leader.
    await cluster.wait(20_000)
    leader.isUp = false
    leader.clock.kill()
    cluster.network.kill(leader.host, 'nothing')
    await cluster.until('another replica leads', () => groupOf(fit)?.isLeader === true, 350)
  })
})

test('an empty replica whose disk is full installs its snapshot once space is free', () => {
  const cluster = new ReplicaCluster(37, SMALL)
  return cluster.run(async () => {
    await cluster.found(3)
    await append(cluster, 60)
    const leader = await cluster.leader()
    const victim = cluster.nodes.find((node) => node !== leader) as ClusterNode
    cluster.crash(victim)
    await victim.engines.destroy('group-0')
    await cluster.start(victim)
    // As on a real disk, an engine that failed a write rejects all writes until it is reopened.
    let isFull = true
    let isStuck = false
    victim.engineFaults = (call) => {
      if (call === 'open') isStuck = isFull
      isStuck ||= isFull && isWriting(call)
      return isStuck && isWriting(call) ? full() : null
    }
    victim.disk.setCapacity(0)
    await cluster.wait(3_000)
    isFull = false
    victim.disk.setCapacity(Number.POSITIVE_INFINITY)
    await cluster.until(
      'the replica votes again',
      () => isHealthy(victim) && groupOf(victim)?.raft.isRepairing === false,
    )
    await append(cluster, 10)
    await cluster.until('all replicas agree', () => agree(cluster))
  })
})

test('a replacement engine is filled only while there is free space, and deleted otherwise', () => {
  const cluster = new ReplicaCluster(38, SMALL)
  return cluster.run(async () => {
    await cluster.found(3)
    await append(cluster, 120)
    const leader = await cluster.leader()
    const victim = cluster.nodes.find((node) => node !== leader) as ClusterNode
    let isCorrupt = true
    let written = 0
    victim.engineFaults = (call, name) => {
      // Disk space runs low during the snapshot transfer.
      if (name === 'refill-0' && call === 'write' && ++written === 1)
        victim.groups.setShortage(storageError('diskFull'))
      return isCorrupt && call === 'getMany' && name === 'group-0' ? corruptionFault() : null
    }
    for (let at = 0; isHealthy(victim); at++) await query(victim, { kind: 'get', key: `k${at % 50}` })
    isCorrupt = false
    victim.engineDelayMs = 100
    await cluster.until('the snapshot transfer starts', () => written > 0)
    await cluster.wait(10_000)
    assert(written <= 2 && !isHealthy(victim), `${written} writes`)
    assert.deepEqual(await victim.engines.list(), ['group-0'])
    victim.engineDelayMs = 0
    victim.groups.setShortage(null)
    await cluster.until('the replica is healthy', () => isHealthy(victim))
  })
})

test('an engine copy that failed on a write error is retried', () => {
  const cluster = new ReplicaCluster(49, SMALL)
  return cluster.run(async () => {
    await cluster.found(1)
    const [node] = cluster.nodes as [ClusterNode]
    await append(cluster, 120)
    let isCorrupt = true
    let isFull = true
    node.engineFaults = (call, name) => {
      if (isCorrupt && call === 'getMany') return corruptionFault()
      return isFull && name === 'refill-0' && isWriting(call) ? full() : null
    }
    for (let at = 0; isHealthy(node); at++) await query(node, { kind: 'get', key: `k${at % 50}` })
    isCorrupt = false
    await cluster.wait(2_000)
    assert.equal(isHealthy(node), false)
    isFull = false
    await cluster.until('the replica is healthy', () => isHealthy(node), 5_500)
    await cluster.leader()
    assert.equal(await query(node, { kind: 'get', key: 'k1' }), '101 '.padEnd(100, '.'))
  })
})

test('the corrupt engine of a sole replica is reopened if it could not be replaced', () => {
  const cluster = new ReplicaCluster(51, SMALL)
  return cluster.run(async () => {
    await cluster.found(1)
    const [node] = cluster.nodes as [ClusterNode]
    await append(cluster, 120)
    let isCorrupt = true
    let failures = 2
    node.engineFaults = (call) => {
      if (isCorrupt && call === 'getMany') return corruptionFault()
      return call === 'quarantine' && failures-- > 0 ? full() : null
    }
    for (let at = 0; isHealthy(node); at++) await query(node, { kind: 'get', key: `k${at % 50}` })
    isCorrupt = false
    await cluster.until('the replica is healthy', () => isHealthy(node), 5_500)
    await cluster.leader()
    assert.equal(await query(node, { kind: 'get', key: 'k1' }), '101 '.padEnd(100, '.'))
    assert.equal(await cluster.execute({ kind: 'count' }), '1')
  })
})

for (const dies of [true, false]) {
  const what = dies ? 'the process dies' : 'the disk fails for a while'
  test(`${what} before the copy of the only engine is renamed: the copy is recovered`, () => {
    const cluster = new ReplicaCluster(52, SMALL)
    return cluster.run(async () => {
      await cluster.found(1)
      const [node] = cluster.nodes as [ClusterNode]
      await append(cluster, 120)
      let isCorrupt = true
      let failures = 0
      node.engineFaults = (call, name) => {
        if (isCorrupt && call === 'getMany') return corruptionFault()
        return call === 'rename' && name === 'next-0' && ++failures < 4 ? full() : null
      }
      for (let at = 0; isHealthy(node); at++) await query(node, { kind: 'get', key: `k${at % 50}` })
      isCorrupt = false
      await cluster.until('the attempt fails', () => failures > 0, 5_500)
      assert.deepEqual(await node.engines.list(), ['next-0'])
      if (dies) {
        cluster.crash(node)
        node.engineFaults = null
        await cluster.start(node)
      }
      await cluster.until('the replica is healthy', () => isHealthy(node), 10_000)
      await cluster.leader()
      assert.equal(await query(node, { kind: 'get', key: 'k1' }), '101 '.padEnd(100, '.'))
      assert.equal(await cluster.execute({ kind: 'count' }), '1')
      assert.deepEqual(await node.engines.list(), ['group-0'])
    })
  })
}

test('a sole replica with an uncompacted log rebuilds its state from the WAL', () => {
  const cluster = new ReplicaCluster(37)
  return cluster.run(async () => {
    await cluster.found(1)
    const [node] = cluster.nodes as [ClusterNode]
    await append(cluster, 60)
    // The corruption persists until this engine is quarantined.
    let isFirst = true
    node.engineFaults = (call, name) => {
      if (call === 'quarantine') isFirst = false
      return isFirst && name === 'group-0' && (call === 'range' || call === 'verify')
        ? corruptionFault()
        : null
    }
    await groupOf(node)?.verifyEngine(() => undefined)
    assert.equal(isHealthy(node), false)
    await cluster.until('the replica is healthy', () => isHealthy(node), 2_000)
    await cluster.leader()
    for (let at = 0; at < 50; at++) {
      const value = `${at < 10 ? at + 50 : at} `.padEnd(100, '.')
      assert.equal(await query(node, { kind: 'get', key: `k${at}` }), value)
    }
    assert.equal(await cluster.execute({ kind: 'count' }), '1')
  })
})

for (const canBeCopied of [false, true]) {
  const what = canBeCopied
    ? 'and recovers by copying the engine once all of it is readable'
    : 'and reports the corruption for the rest'
  test(`a sole replica with a corrupt block serves the readable data, ${what}`, () =>
    onlyReplica(canBeCopied))
}

function onlyReplica(canBeCopied: boolean): Promise<void> {
  const cluster = new ReplicaCluster(36, SMALL)
  return cluster.run(async () => {
    await cluster.found(1)
    const [node] = cluster.nodes as [ClusterNode]
    await append(cluster, 120)
    let isCorrupt = true
    node.engineFaults = (call) => {
      const isHit = (call === 'getMany' && isCorrupt) || (call === 'range' && !canBeCopied)
      return isHit ? corruptionFault() : null
    }
    const answers: string[] = []
    for (let at = 0; at < 50; at++) answers.push(await query(node, { kind: 'get', key: `k${at}` }))
    assert(answers.includes('!unhealthy'))
    assert(
      answers.some((answer) => !answer.startsWith('!')),
      'reads of cached data succeed',
    )
    isCorrupt = false
    assert.equal(await query(node, { kind: 'get', key: 'k1' }), '101 '.padEnd(100, '.'))
    await cluster.wait(10_000)
    assert.equal(await propose(node, { kind: 'count' }), canBeCopied ? '1' : '!unhealthy')
    assert.equal(await query(node, { kind: 'get', key: 'k2' }), '102 '.padEnd(100, '.'))
  })
}

function agree(cluster: ReplicaCluster): boolean {
  const stores = cluster.nodes.map((node) => groupOf(node)?.store)
  const indexes = new Set(stores.map((store) => store?.applied.position.index))
  return indexes.size === 1 && new Set(stores.map((store) => store?.digest())).size === 1
}
