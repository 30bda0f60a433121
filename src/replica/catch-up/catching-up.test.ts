/** A replica that restarts under client load catches up without delaying the others. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  CLUSTER_GROUP,
  type ClusterNode,
  groupOf,
  propose,
  query,
  ReplicaCluster,
} from '../../../test/support/replica-cluster.ts'
import { STORE_LIMITS } from '../../../test/support/replica-helpers.ts'
import { WholeState } from '../state/whole-state.ts'

const VALUE = 'v'.repeat(1_000)
const KEYS = 4_000

test('a replica that receives a snapshot under heavy writes catches up without a second snapshot', () => {
  const cluster = new ReplicaCluster(7, { logBytesMax: 100_000, logKeepBytes: 25_000 })
  return cluster.run(async () => {
    await cluster.found(3)
    const leader = await cluster.leader()
    const behind = cluster.nodes.find((node) => node !== leader) as ClusterNode
    const write = (key: string): Promise<string> => propose(leader, { kind: 'set', key, value: VALUE })
    for (let from = 0; from < KEYS; from += 100)
      await Promise.all(Array.from({ length: 100 }, (_, at) => write(`k${from + at}`)))
    cluster.crash(behind, false)
    for (let at = 0; at < 300; at++) await write(`later${at}`)
    await cluster.start(behind)
    behind.engineDelayMs = 100
    // During the snapshot transfer, write several times the log's size limit.
    for (let at = 0; at < 600; at++) {
      void write(`meanwhile${at % 50}`)
      await cluster.wait(10)
    }
    const isPresent = (): boolean =>
      groupOf(leader)?.raft.status().progress?.get(behind.id)?.state === 'replicate'
    await cluster.until('the replica catches up', isPresent, 5_000)
    const sent = cluster.log.lines.filter(({ message }) => message === 'sending a snapshot')
    assert.equal(sent.length, 1)
  })
})

test('a snapshot that outlasts the log in memory is continued from the log history', async () => {
  for (let seed = 1; seed <= 3; seed++) {
    const cluster = new ReplicaCluster(seed, { logBytesMax: 10_000, logKeepBytes: 2_500 })
    cluster.keepsHistory = true
    await cluster.run(async () => {
      await cluster.found(3)
      const leader = await cluster.leader()
      const behind = cluster.nodes.find((node) => node !== leader) as ClusterNode
      cluster.crash(behind, false)
      for (let at = 0; at < 60; at++)
        await propose(leader, { kind: 'set', key: `k${at}`, value: VALUE.repeat(100) })
      // Without the entries that the replica missed, the leader must send a snapshot.
      const { history, raft } = groupOf(leader) ?? assert.fail()
      await history.purge(raft.appliedIndex)
      await cluster.start(behind)
      behind.engineDelayMs = 100
      const progress = () => groupOf(leader)?.raft.status().progress?.get(behind.id)
      // The writes overwrite, delete and add records, and do not stop until the replica has caught up.
      for (let at = 0; at < 100 || progress()?.state !== 'replicate'; at++) {
        assert(at < 1_500, `seed ${seed}: the replica does not catch up`)
        const key = `k${50 + (at % 23)}`
        void propose(leader, at % 5 === 0 ? { kind: 'delete', key } : { kind: 'set', key, value: VALUE + at })
        await cluster.wait(10)
      }
      const isEqual = (): boolean => groupOf(behind)?.store.digest() === groupOf(leader)?.store.digest()
      await cluster.until('the states are equal', isEqual, 5_000)
      const read = async (node: ClusterNode): Promise<unknown> => {
        const state = await WholeState.freeze(groupOf(node)?.store ?? assert.fail())
        const records = []
        for await (const page of state.pages()) records.push(...page)
        await state.close()
        return records
      }
      assert.deepEqual(await read(behind), await read(leader))
      assert.equal(cluster.log.lines.filter(({ message }) => message === 'sending a snapshot').length, 1)
    })
  }
})

test('reads continue when one follower has just restarted and the other crashes', async () => {
  for (let seed = 1; seed <= 6; seed++) {
    const cluster = new ReplicaCluster(seed)
    await cluster.run(async () => {
      await cluster.found(3)
      const leader = await cluster.leader()
      await cluster.execute({ kind: 'set', key: 'k', value: 'v' })
      const [back, dying] = cluster.nodes.filter((node) => node !== leader) as [ClusterNode, ClusterNode]
      cluster.crash(back, false)
      await cluster.wait(300)
      await cluster.start(back)
      await cluster.wait(40 * seed)
      cluster.crash(dying, false)
      const answers: string[] = []
      for (let at = 0; at < 20; at++) {
        void query(leader, { kind: 'get', key: 'k' }).then((answer) => answers.push(answer))
        await cluster.wait(50)
      }
      assert(answers.length >= 10, `seed ${seed}: ${answers.length} answers`)
    })
  }
})

test('a follower that applies slowly catches up from the log history with bounded memory, and no entry is sent twice', () => {
  const limits = {
    logBytesMax: 20_000,
    logKeepBytes: 5_000,
    maxMessageBytes: 5_000,
    maxInflightBytes: 40_000,
  }
  const cluster = new ReplicaCluster(8, {
    ...limits,
    store: { ...STORE_LIMITS, flushRecords: 5, cacheBytes: 1_000 },
  })
  cluster.keepsHistory = true
  return cluster.run(async () => {
    await cluster.found(3)
    const leader = await cluster.leader()
    const behind = cluster.nodes.find((node) => node !== leader) as ClusterNode
    await cluster.execute({ kind: 'set', key: 'first', value: VALUE })
    await cluster.stop(behind)
    for (let at = 0; at < 600; at++) await propose(leader, { kind: 'set', key: `k${at}`, value: VALUE })
    behind.engineDelayMs = 10
    await cluster.start(behind)
    let [logBytes, readBytes] = [0, 0]
    while (groupOf(behind)?.store.digest() !== groupOf(leader)?.store.digest()) {
      await cluster.wait(5)
      logBytes = Math.max(logBytes, groupOf(behind)?.raft.logBytes ?? 0)
      readBytes = leader.groups.recoveriesOf(CLUSTER_GROUP)[0]?.doneBytes ?? readBytes
    }
    assert(logBytes < 5 * limits.logBytesMax, `${logBytes} bytes were in memory`)
    assert(readBytes > 550_000 && readBytes < 650_000, `${readBytes} bytes were read`)
    assert(!cluster.log.lines.some(({ message }) => message === 'sending a snapshot'))
  })
})

test('a follower that compacts slowly catches up with bounded memory', () => {
  const logBytesMax = 20_000
  const cluster = new ReplicaCluster(10, {
    logBytesMax,
    logKeepBytes: 5_000,
    maxMessageBytes: 5_000,
    maxInflightBytes: 40_000,
  })
  cluster.keepsHistory = true
  return cluster.run(async () => {
    await cluster.found(3)
    const leader = await cluster.leader()
    const behind = cluster.nodes.find((node) => node !== leader) as ClusterNode
    await cluster.execute({ kind: 'set', key: 'first', value: VALUE })
    await cluster.stop(behind)
    for (let at = 0; at < 600; at++) await propose(leader, { kind: 'set', key: `k${at}`, value: VALUE })
    await cluster.start(behind)
    const { history, raft, store } = groupOf(behind) ?? assert.fail()
    const save = history.save.bind(history)
    history.save = (upTo) => cluster.wait(500).then(() => save(upTo))
    let logBytes = 0
    const hasCaughtUp = (): boolean => {
      logBytes = Math.max(logBytes, raft.logBytes)
      return store.digest() === groupOf(leader)?.store.digest()
    }
    await cluster.until('the follower catches up', hasCaughtUp, 30_000)
    assert(logBytes < 6 * logBytesMax, `${logBytes} bytes were in memory`)
    assert(!cluster.log.lines.some(({ message }) => message === 'sending a snapshot'))
  })
})

test('the log history is held for a follower that is catching up, but not once it makes no progress', () => {
  const cluster = new ReplicaCluster(9, {
    logBytesMax: 10_000,
    logKeepBytes: 2_500,
    maxMessageBytes: 2_000,
    tickMs: 100,
  })
  cluster.keepsHistory = true
  return cluster.run(async () => {
    await cluster.found(3)
    const leader = await cluster.leader()
    const behind = cluster.nodes.find((node) => node !== leader) as ClusterNode
    await cluster.execute({ kind: 'set', key: 'first', value: VALUE })
    await cluster.stop(behind)
    for (let at = 0; at < 100; at++) await propose(leader, { kind: 'set', key: `k${at}`, value: VALUE })
    assert.equal(groupOf(leader)?.holds.wantedInHistoryAfter, null)
    await cluster.start(behind)
    await cluster.until('the history is held', () => groupOf(leader)?.holds.wantedInHistoryAfter !== null)
    await groupOf(behind)?.retire()
    await cluster.until(
      'the hold has ended',
      () => groupOf(leader)?.holds.wantedInHistoryAfter === null,
      70_000,
    )
  })
})
