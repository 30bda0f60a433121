import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ByteReader, MalformedBytes } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { makeGroupId, makeNodeId, makeReplicaId } from '../../base/ids.ts'
import type { Done, MachineView } from '../../base/machine.ts'
import { groupOfSlot, type NodeFacts } from './catalog.ts'
import { type ClusterCommand, type ClusterReply, createClusterMachine } from './cluster-machine.ts'

const CONTEXT = { timeMs: 1, seed: 1, machineVersion: 1, scope: '' }

class Host {
  readonly machine = createClusterMachine()
  readonly records = new Map<string, string>()
  readonly view: MachineView = { get: (key) => this.records.get(key) ?? null, range: () => undefined }

  run(command: ClusterCommand): ClusterReply {
    const done = this.machine.execute(this.view, command, CONTEXT) as Done<ClusterReply>
    assert.equal(done.kind, 'done')
    for (const write of done.writes) this.records.set(write.key, write.value as string)
    return done.reply
  }
}

function facts(name: string, port: number, token: string = `token-of-${name}`): NodeFacts {
  const host = '127.0.0.1'
  return {
    nodeId: makeNodeId(name),
    joinToken: token,
    peer: { host, port },
    redis: { host, port: port + 1 },
    http: null,
    processId: port,
  }
}

function bootstrapped(): Host {
  const host = new Host()
  assert.equal(
    host.run({ kind: 'bootstrap', clusterId: 'c', node: facts('n1', 1), groups: [makeGroupId(1)] }).kind,
    'catalog',
  )
  return host
}

test('an uncached catalog is fetched before any decision', () => {
  const { machine } = new Host()
  const cold: MachineView = { get: () => undefined, range: () => undefined }
  assert.equal(machine.execute(cold, { kind: 'read' }, CONTEXT).kind, 'need')
  assert.equal(machine.query(cold, { kind: 'read' }, { ...CONTEXT, clockMs: 1 }).kind, 'need')
})

test('the bootstrap node is replica 1, group 1 owns every slot, and a second bootstrap is rejected', () => {
  const host = bootstrapped()
  const reply = host.run({ kind: 'read' })
  assert.equal(reply.kind, 'catalog')
  if (reply.kind !== 'catalog') return
  assert.deepEqual(
    reply.catalog.nodes.map((node) => [node.replicaId, node.nodeId]),
    [[1, 'n1']],
  )
  assert.equal(groupOfSlot(reply.catalog, 0), 1)
  assert.equal(groupOfSlot(reply.catalog, 16_383), 1)
  assert.equal(groupOfSlot(reply.catalog, 16_384), null)
  const again = { kind: 'bootstrap', clusterId: 'd', node: facts('n9', 9), groups: [makeGroupId(1)] } as const
  assert.equal(host.run(again).kind, 'refused')
})

test('groups share the slots evenly and in order, and every slot has an owner', () => {
  const groups = [1, 2, 3].map(makeGroupId)
  const host = new Host()
  const reply = host.run({ kind: 'bootstrap', clusterId: 'c', node: facts('n1', 1), groups })
  assert.ok(reply.kind === 'catalog')
  assert.deepEqual(
    reply.catalog.groups.map(({ group, slots }) => [group, ...slots]),
    [
      [1, [0, 5460]],
      [2, [5461, 10_922]],
      [3, [10_923, 16_383]],
    ],
  )
  for (const { group, slots } of reply.catalog.groups)
    for (const slot of slots.flat()) assert.equal(groupOfSlot(reply.catalog, slot), group)
})

test('every command but bootstrap is rejected before the cluster is bootstrapped', () => {
  const host = new Host()
  for (const command of [
    { kind: 'join', node: facts('n2', 2), reachable: [] },
    { kind: 'announce', replicaId: makeReplicaId(1), node: facts('n1', 1) },
    { kind: 'read' },
  ] satisfies ClusterCommand[]) {
    assert.equal(host.run(command).kind, 'refused')
  }
})

test('a repeated join from one data directory gets the same replica ID', () => {
  const host = bootstrapped()
  const first = host.run({ kind: 'join', node: facts('n2', 2), reachable: [] })
  const again = host.run({ kind: 'join', node: facts('n2', 2), reachable: [] })
  assert.ok(first.kind === 'joined' && again.kind === 'joined')
  assert.equal(first.replicaId, 2)
  assert.equal(again.replicaId, 2)
})

test('a join under the name of a live node is rejected, and may be retried', () => {
  const host = bootstrapped()
  const before = host.run({ kind: 'read' })
  const sameName = { kind: 'join', node: facts('n1', 9, 'another directory') } as const
  const refused = host.run({ ...sameName, reachable: [makeReplicaId(1)] })
  assert.ok(refused.kind === 'refused' && refused.mayPass)
  assert.match(refused.reason, /a node n1 is running at 127\.0\.0\.1:1, .*another node-id/)
  assert.deepEqual(host.run({ kind: 'read' }), before)
  assert.equal(host.run({ ...sameName, reachable: [] }).kind, 'joined')
})

test('joins are rejected once the cluster has the maximum number of nodes', () => {
  const host = bootstrapped()
  const join = (number: number): ClusterReply =>
    host.run({ kind: 'join', node: facts(`n${number}`, number), reachable: [] })
  for (let number = 2; number <= 60; number++) assert.equal(join(number).kind, 'joined')
  const refused = join(61)
  assert.ok(refused.kind === 'refused' && refused.mayPass === false)
  assert.match(refused.reason, /60 nodes.*remove-node/)
})

test('a wiped node rejoins under its name as a new replica, and its old ID is never reused', () => {
  const host = bootstrapped()
  host.run({ kind: 'join', node: facts('n2', 2), reachable: [] })
  const wiped = host.run({ kind: 'join', node: facts('n2', 2, 'another directory'), reachable: [] })
  assert.ok(wiped.kind === 'joined')
  assert.equal(wiped.replicaId, 3)
  assert.deepEqual(
    wiped.catalog.nodes.map((node) => node.replicaId),
    [1, 3],
  )
  const old = host.run({ kind: 'announce', replicaId: makeReplicaId(2), node: facts('n2', 2) })
  assert.equal(old.kind, 'refused')
})

test('a delayed join from a replaced data directory does not displace its replacement', () => {
  const host = bootstrapped()
  const [first, second] = [facts('n2', 5, 'first disk'), facts('n2', 5, 'second disk')]
  for (const node of [first, second])
    assert.equal(host.run({ kind: 'join', node, reachable: [] }).kind, 'joined')
  const late = host.run({ kind: 'join', node: first, reachable: [] })
  assert.equal(late.kind, 'refused')
  const again = host.run({ kind: 'join', node: second, reachable: [] })
  assert.equal(again.kind === 'joined' && again.replicaId, makeReplicaId(3))
})

test('a member can announce new addresses, but a node with another join token cannot', () => {
  const host = bootstrapped()
  const moved = host.run({ kind: 'announce', replicaId: makeReplicaId(1), node: { ...facts('n1', 77) } })
  assert.ok(moved.kind === 'catalog')
  assert.equal(moved.catalog.nodes[0]?.peer.port, 77)
  const unknownPeer = host.run({
    kind: 'announce',
    replicaId: makeReplicaId(1),
    node: facts('n1', 5, 'stolen'),
  })
  assert.equal(unknownPeer.kind, 'refused')
})

test('commands round-trip, and bytes that are not JSON are malformed', () => {
  const { machine } = new Host()
  const command: ClusterCommand = { kind: 'join', node: facts('n2', 2), reachable: [] }
  const writer = new ByteWriter()
  machine.encode(command, writer)
  assert.deepEqual(machine.decode(new ByteReader(writer.takeBytes())), command)
  const broken = new ByteWriter()
  broken.byteString('{')
  assert.throws(() => machine.decode(new ByteReader(broken.takeBytes())), MalformedBytes)
})
