import assert from 'node:assert/strict'
import { test } from 'node:test'
import { members } from '../../../test/support/raft-harness.ts'
import { recordingLogger } from '../../../test/support/replica-helpers.ts'
import { makeGroupId, makeNodeId, makeReplicaId } from '../../base/ids.ts'
import type { Membership } from '../../raft/membership.ts'
import type { ClusterCommand } from '../../state/cluster/cluster-machine.ts'
import { found } from '../../state/cluster/members.ts'
import { GroupReconciler } from './group-reconciler.ts'

const GROUP = makeGroupId(1)
const LEAVING = makeReplicaId(2)

/** Returns the commands that the group's leader proposes to the control group while replica 2 is being removed. */
function proposalsAt(membership: Membership, membershipPending: boolean): readonly ClusterCommand[] {
  const peer = { host: 'n1', port: 1 }
  const catalog = found(
    'c',
    { nodeId: makeNodeId('n1'), joinToken: 't', peer, redis: peer, http: null, processId: 1 },
    [GROUP],
  )
  const first = catalog.nodes[0] ?? assert.fail()
  const nodes = [first, { ...first, nodeId: makeNodeId('n2'), replicaId: LEAVING, leaving: [GROUP] }]
  const group = { id: GROUP, isLeader: true, raft: { status: () => ({ membership, membershipPending }) } }
  const proposals: ClusterCommand[] = []
  new GroupReconciler({
    self: first.replicaId,
    logger: recordingLogger([]),
    host: { groups: new Map([[GROUP, group]]), shareMemory: () => undefined } as never,
    report: (command) => {
      proposals.push(command)
      return Promise.resolve()
    },
  }).keep({ ...catalog, nodes }, true, 0)
  return proposals
}

test('a node leaves the catalog only after its removal from the Raft group is committed', () => {
  assert.deepEqual(proposalsAt(members(1, 2), false), [], 'the node still votes')
  assert.deepEqual(proposalsAt(members(1), true), [], 'the membership change is not committed')
  assert.deepEqual(proposalsAt(members(1), false), [{ kind: 'leaveGroup', replicaId: LEAVING, group: GROUP }])
})
