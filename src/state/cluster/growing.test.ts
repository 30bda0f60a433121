/** The control group's decisions about adding and removing nodes and groups. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import {
  CONTROL_GROUP,
  makeGroupId,
  makeNodeId,
  makeReplicaId,
  type ReplicaId,
  SLOT_COUNT,
} from '../../base/ids.ts'
import {
  type Catalog,
  type Decision,
  decodeCatalog,
  encodeCatalog,
  groupOfSlot,
  type NodeFacts,
} from './catalog.ts'
import {
  addGroup,
  endGroup,
  groupBootstrapped,
  groupMade,
  hasEnded,
  isEmptied,
  removeGroup,
} from './groups.ts'
import { found, join, leaveGroup, removeNode } from './members.ts'
import { cancelMove, endMove, moveSlots, rebalance } from './placement.ts'
import { stayingNodes } from './replicas.ts'

function facts(name: string, token: string = name): NodeFacts {
  const address = { host: name, port: 1 }
  return {
    nodeId: makeNodeId(name),
    joinToken: token,
    peer: address,
    redis: address,
    http: null,
    processId: 1,
  }
}

function clusterOf(nodes: number, groups: number): Catalog {
  const ids = Array.from({ length: groups }, (_, at) => makeGroupId(at + 1))
  let catalog = found('c', facts('n1'), ids)
  for (let node = 2; node <= nodes; node++) catalog = joined(catalog, facts(`n${node}`))
  return catalog
}

const ids = (...numbers: readonly number[]): readonly ReplicaId[] => numbers.map(makeReplicaId)

function joined(catalog: Catalog, node: NodeFacts): Catalog {
  const result = join(catalog, node, [])
  assert.ok('catalog' in result, JSON.stringify(result))
  return result.catalog
}

function done(decision: Decision): Catalog {
  assert.ok('catalog' in decision, JSON.stringify(decision))
  return decision.catalog
}

function refusal(decision: object): string {
  assert.ok('refusal' in decision, JSON.stringify(decision))
  return String(decision.refusal)
}

function finishMoves(catalog: Catalog): Catalog {
  let next = catalog
  while (next.moves[0] !== undefined) next = endMove(next, next.moves[0].number, true)
  return next
}

test('a node is removed once it has left every group, and its data directory cannot rejoin', () => {
  let catalog = done(removeNode(clusterOf(4, 2), 'n2', false, []))
  assert.deepEqual(catalog.nodes[1]?.leaving, [CONTROL_GROUP, 1, 2])
  assert.equal(done(removeNode(catalog, 'n2', false, [])), catalog, 'a repeat changes nothing')
  const replica = makeReplicaId(2)
  for (const group of [1, 1, 0].map(makeGroupId)) catalog = leaveGroup(catalog, replica, group)
  assert.equal(catalog.nodes.length, 4)
  catalog = leaveGroup(catalog, replica, makeGroupId(2))
  assert.deepEqual(
    catalog.nodes.map(({ nodeId }) => nodeId),
    ['n1', 'n3', 'n4'],
  )
  assert.match(refusal(join(catalog, facts('n2'), [])), /was removed/)
  assert.equal(joined(catalog, facts('n2', 'another directory')).nodes.at(-1)?.replicaId, 5)
})

test('removing nodes below the replication factor needs FORCE, and the last node cannot be removed', () => {
  const catalog = clusterOf(3, 1)
  assert.match(refusal(removeNode(catalog, 'n9', false, [])), /no node "n9".*n1, n2, n3/)
  assert.match(refusal(removeNode(catalog, 'n3', false, [])), /has 2 nodes.*3 replicas.*FORCE/)
  const two = done(removeNode(done(removeNode(catalog, 'n3', true, [])), 'n2', true, []))
  assert.match(refusal(removeNode(two, 'n1', true, [])), /last node/)
})

test('a new group gets slots only after its bootstrap, and is dropped if its bootstrap node is replaced first', () => {
  const three = clusterOf(3, 1)
  const added = done(addGroup(three, ids(2), 77))
  assert.deepEqual(added.groups[1]?.founding, { by: 2, isMade: false })
  assert.equal(done(addGroup(added, ids(2), 77)), added, 'a repeat adds no second group')
  assert.match(refusal(moveSlots(added, 0, 5, makeGroupId(2))), /being created/)
  assert.equal(done(rebalance(added)).moves.length, 0)
  const made = groupMade(added, makeGroupId(2))
  assert.equal(done(rebalance(made)).moves.length, 0, 'the group has only one replica so far')
  assert.equal(groupBootstrapped(added, makeGroupId(2)), added, 'the group must be created first')
  const balanced = finishMoves(done(rebalance(groupBootstrapped(made, makeGroupId(2)))))
  assert.equal(groupOfSlot(balanced, SLOT_COUNT - 1), 2)
  const replaced = joined(made, facts('n2', 'another directory'))
  assert.deepEqual(
    replaced.groups.map(({ group }) => group),
    [1],
  )
  assert.equal(done(addGroup(replaced, ids(9), 78)).groups.at(-1)?.group, 3, 'no number is used twice')
})

test('a removed group hands over all slots, even those still moving to it, and is deleted when it has none', () => {
  const two = makeGroupId(2)
  const [one] = done(moveSlots(clusterOf(3, 3), 0, 0, two)).moves
  const moving = done(removeGroup(done(moveSlots(clusterOf(3, 3), 0, 0, two)), two))
  assert.match(refusal(moveSlots(moving, 1, 1, two)), /being removed/)
  assert.equal(endGroup(moving, two), moving, 'it has slots')
  assert.ok(one !== undefined)
  // Slot 0 reaches the group after its removal began, and is moved to another group.
  const emptied = finishMoves(endMove(moving, one.number, true))
  assert.ok(isEmptied(emptied, two))
  const ended = endGroup(emptied, two)
  assert.deepEqual(
    ended.groups.map(({ group }) => group),
    [1, 3],
  )
  for (let slot = 0; slot < SLOT_COUNT; slot++) assert.notEqual(groupOfSlot(ended, slot), null)
})

test('a new group is placed on the least loaded nodes, and a removed node is replaced', () => {
  const replicasOf = (catalog: Catalog): readonly (readonly number[])[] =>
    catalog.groups.map(({ replicas }) => replicas)
  const six = clusterOf(6, 1)
  assert.deepEqual(replicasOf(six), [[1, 2, 3]])
  const all = ids(1, 2, 3, 4, 5, 6)
  const two = done(addGroup(six, all, 1))
  assert.deepEqual(replicasOf(two).at(-1), [4, 5, 6])
  assert.equal(two.groups.at(-1)?.founding?.by, 4)
  // Node 4 is unreachable.
  const other = done(addGroup(six, ids(3, 1, 2, 5, 6), 1)).groups.at(-1)
  assert.deepEqual([other?.replicas, other?.founding?.by], [[1, 5, 6], 1])
  const founded = groupBootstrapped(groupMade(two, makeGroupId(2)), makeGroupId(2))
  const five = done(removeNode(founded, 'n5', false, []))
  assert.deepEqual(five.nodes[4]?.leaving, [CONTROL_GROUP, 2], 'group 1 never had a replica on it')
  assert.deepEqual(replicasOf(five), [
    [1, 2, 3],
    [1, 4, 6],
  ])
  // An unreachable node is not chosen as the replacement, because it would never catch up.
  const others = done(removeNode(founded, 'n5', false, ids(6, 4, 3, 2)))
  assert.deepEqual(replicasOf(others).at(-1), [2, 4, 6])
  // The same host with an empty disk is a new replica, and has the lowest load.
  assert.deepEqual(replicasOf(joined(five, facts('n1', 'new disk'))), [
    [2, 3, 7],
    [4, 6, 7],
  ])
})

test('the last group that can hold slots cannot be removed', () => {
  const catalog = clusterOf(3, 2)
  assert.match(refusal(removeGroup(catalog, makeGroupId(7))), /no data group 7.*1, 2/)
  const added = done(addGroup(done(removeGroup(catalog, makeGroupId(1))), ids(1), 1))
  assert.match(refusal(removeGroup(added, makeGroupId(2))), /no other group can take/)
  assert.equal(
    done(removeGroup(added, makeGroupId(3))).groups.length,
    2,
    'a group that is being bootstrapped is dropped at once',
  )
})

test('a catalog from before removals were supported decodes with nothing being removed', () => {
  const isNew = (key: string): boolean =>
    ['nextGroup', 'leaving', 'founding', 'isLeaving', 'request', 'replicas'].includes(key)
  const text = JSON.stringify(clusterOf(2, 2), (key, value: unknown) => (isNew(key) ? undefined : value))
  const old = JSON.parse(text) as Catalog
  assert.equal(Object.hasOwn(old, 'nextGroup'), false)
  assert.deepEqual(decodeCatalog(encodeCatalog(old)), clusterOf(2, 2))
})

/** A random operator command or node report. */
const step = fc.record({ kind: fc.nat(10), number: fc.nat(40), slot: fc.nat(SLOT_COUNT - 1) })

test('after any command sequence, every slot has an owner and configuration numbers have no gaps', () => {
  const property = fc.property(fc.array(step, { maxLength: 40 }), (steps) => {
    let catalog = clusterOf(4, 2)
    const seen = new Map([[1, slotsOf(catalog)]])
    for (const { kind, number, slot } of steps) {
      const before = catalog
      catalog = apply(catalog, kind, number, slot)
      const isNext = catalog.configuration === before.configuration + 1
      assert.ok(isNext || catalog.configuration === before.configuration)
      const known = seen.get(catalog.configuration)
      if (known === undefined) seen.set(catalog.configuration, slotsOf(catalog))
      else assert.equal(slotsOf(catalog), known, 'a configuration never changes')
      assertSound(catalog)
      assertStaying(before, catalog)
    }
    let end = finishMoves(catalog)
    for (const { group, isLeaving } of end.groups) if (isLeaving) end = endGroup(end, group)
    assert.ok(end.groups.every(({ isLeaving }) => !isLeaving))
    assertSound(end)
  })
  fc.assert(property, { seed: 20261218, numRuns: 150 })
})

function slotsOf({ groups }: Catalog): string {
  return JSON.stringify(groups.map(({ group, slots }) => ({ group, slots })))
}

function assertSound(catalog: Catalog): void {
  const groups = new Set<number>(catalog.groups.map(({ group }) => group))
  for (let slot = 0; slot < SLOT_COUNT; slot += 13) assert.ok(groups.has(groupOfSlot(catalog, slot) ?? 0))
  for (const { from, to } of catalog.moves) assert.ok(groups.has(from) && groups.has(to))
  for (const { founding, slots, replicas } of catalog.groups)
    assert.ok(founding === null || (slots.length === 0 && replicas.includes(founding.by)))
  // A node that is being removed must wait only for groups that exist, or its removal would never complete.
  for (const { leaving } of catalog.nodes)
    if (leaving !== null)
      assert.ok(leaving.length > 0 && leaving.every((group) => group === 0 || groups.has(group)))
  assert.ok(stayingNodes(catalog).length > 0)
}

/**
 * Asserts that a node that is not being removed never loses a replica. If it rejoined the group, it would be mistaken for
 * its earlier replica, which had voted there.
 */
function assertStaying(before: Catalog, after: Catalog): void {
  const staying = stayingNodes(after).map(({ replicaId }) => replicaId)
  for (const { group, replicas } of after.groups) {
    assert.equal(replicas.length, Math.min(after.replicationFactor, staying.length))
    assert.ok(replicas.every((replica) => staying.includes(replica)))
    const old = before.groups.find((one) => one.group === group)?.replicas ?? []
    for (const replica of old) assert.ok(replicas.includes(replica) || !staying.includes(replica))
  }
}

function apply(catalog: Catalog, kind: number, number: number, slot: number): Catalog {
  const group = makeGroupId(1 + (number % 6))
  const move = catalog.moves[number % (catalog.moves.length + 1)]?.number ?? number
  const decisions: readonly (() => Decision)[] = [
    () => addGroup(catalog, ids(1 + (number % 6)), slot),
    () => ({ catalog: number % 2 === 0 ? groupMade(catalog, group) : groupBootstrapped(catalog, group) }),
    () => removeGroup(catalog, group),
    () => ({ catalog: endGroup(catalog, group) }),
    () => moveSlots(catalog, slot, Math.min(SLOT_COUNT - 1, slot + number * 50), group),
    () => rebalance(catalog),
    () => cancelMove(catalog, move),
    () => ({ catalog: endMove(catalog, move, number % 3 > 0) }),
    () => removeNode(catalog, `n${1 + (number % 8)}`, number % 2 === 0, []),
    () => ({ catalog: leaveGroup(catalog, makeReplicaId(1 + (number % 6)), makeGroupId(slot % 5)) }),
    () => join(catalog, facts(`n${1 + (number % 8)}`, `${slot % 4}`), ids(1 + (slot % 7))),
  ]
  const decision = (decisions[kind] as () => Decision)()
  return 'catalog' in decision ? decision.catalog : catalog
}

test('a removed group gives up its slots when no other move is in progress', () => {
  const two = makeGroupId(2)
  assert.ok(isEmptied(finishMoves(done(removeGroup(clusterOf(3, 2), two))), two), 'the group still has slots')
})

test('a catalog that predates a group does not report it as removed', () => {
  const two = makeGroupId(2)
  assert.ok(!hasEnded(clusterOf(3, 1), two), 'a stale catalog would drop the replica')
  assert.ok(hasEnded(endGroup(finishMoves(done(removeGroup(clusterOf(3, 2), two))), two), two))
})
