import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  CLUSTER_GROUP,
  type ClusterNode,
  query,
  ReplicaCluster,
} from '../../../test/support/replica-cluster.ts'
import { makeGroupId, makeReplicaId } from '../../base/ids.ts'
import { groupEngineName } from './open-group.ts'

const REMOVED = makeGroupId(7)
const ALONE = { voters: [makeReplicaId(1)], votersOutgoing: [], learners: [], learnersNext: [] }

test('dropping a group is atomic across power loss and leaves other groups intact', () => {
  const cluster = new ReplicaCluster(31)
  return cluster.run(async () => {
    await cluster.found(1)
    const [node] = cluster.nodes as [ClusterNode]
    await cluster.execute({ kind: 'set', key: 'a', value: 'kept' })
    const outcomes = new Set<string>()
    for (let afterMs = 0; !outcomes.has('done'); afterMs += 0.1) {
      if (!node.groups.groups.has(REMOVED)) await node.groups.found(REMOVED, ALONE)
      let isDone = false
      void node.groups.drop(REMOVED).then(() => {
        isDone = true
      })
      await cluster.wait(afterMs)
      outcomes.add(isDone ? 'done' : 'cut short')
      cluster.crash(node)
      await cluster.start(node)
      const isPresent = node.groups.groups.has(REMOVED)
      outcomes.add(isPresent ? 'there' : 'gone')
      assert.ok(!isPresent || !isDone)
      const names = [groupEngineName(CLUSTER_GROUP), ...(isPresent ? [groupEngineName(REMOVED)] : [])]
      assert.deepEqual(await node.engines.list(), names)
      assert.equal(await query(await cluster.leader(), { kind: 'get', key: 'a' }), 'kept')
    }
    assert.deepEqual([...outcomes].sort(), ['cut short', 'done', 'gone', 'there'])
  })
})

test('late messages do not recreate a dropped group', () => {
  const cluster = new ReplicaCluster(32)
  return cluster.run(async () => {
    await cluster.found(3)
    const [first, second] = cluster.nodes as [ClusterNode, ClusterNode]
    await cluster.execute({ kind: 'count' })
    await first.groups.drop(CLUSTER_GROUP)
    await cluster.wait(2_000)
    assert.equal(first.groups.groups.size, 0)
    assert.deepEqual(await first.engines.list(), [])
    assert.ok(second.groups.groups.has(CLUSTER_GROUP))
  })
})
