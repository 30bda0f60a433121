/** Properties of the replica and leader planners over random clusters. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimRandom, type SimRandom } from '../../../sim/world/random.ts'
import {
  CONTROL_GROUP,
  type GroupId,
  makeGroupId,
  makeNodeId,
  makeReplicaId,
  type ReplicaId,
} from '../../base/ids.ts'
import {
  type BalancePolicy,
  type ClusterView,
  type GroupView,
  type NodeView,
  planReplicaMove,
} from './balance-plan.ts'
import type { Catalog, NodeFacts } from './catalog.ts'
import { planLeaderTransfer } from './leader-plan.ts'
import { found, type Joined, join } from './members.ts'
import {
  assignedReplicas,
  moveReplica,
  nextReplicaMove,
  type ReplicaMove,
  replicaDeleted,
  replicaRemoved,
} from './replica-moves.ts'
import { chooseReplicas, dataNodes, groupsOf } from './replicas.ts'
import { placementNodes } from './slow-disks.ts'

const SEEDS = 60
const FULL: BalancePolicy = { mode: 'full', rebuildsMax: 2 }
const UP: NodeView = { liveness: 'up', availableBytes: 1_000, isDiskFull: false }
const DEAD: NodeView = { liveness: 'dead', availableBytes: null, isDiskFull: false }

function grow(groups: number, extras: readonly Partial<NodeFacts>[]): Catalog {
  const [first, ...rest] = extras.map((extra, at): NodeFacts => {
    const address = { host: `n${at + 1}`, port: 1 }
    return {
      nodeId: makeNodeId(address.host),
      joinToken: address.host,
      peer: address,
      redis: address,
      http: null,
      processId: 1,
      ...extra,
    }
  })
  const numbers = Array.from({ length: groups }, (_, at) => makeGroupId(at + 1))
  return rest.reduce(
    (catalog, node) => (join(catalog, node, []) as Joined).catalog,
    found('c', first as NodeFacts, numbers),
  )
}

function draw(random: SimRandom, zones: readonly string[]): Catalog {
  const nodes = Array.from(
    { length: random.between(4, 9) },
    (_, at): Partial<NodeFacts> => ({
      ...(zones.length > 0 && { zone: random.pick(zones) }),
      ...(at >= 4 && random.chance(0.2) && { isGatewayOnly: true }),
    }),
  )
  return grow(random.between(1, 12), nodes)
}

function allGroups({ groups }: Catalog): readonly GroupId[] {
  return [CONTROL_GROUP, ...groups.map(({ group }) => group)]
}

/** Builds the view of a cluster in which each group's Raft membership matches the catalog `settled`. */
function viewOf(settled: Catalog, special: Readonly<Record<number, NodeView>> = {}): ClusterView {
  const nodes = new Map(settled.nodes.map(({ replicaId }) => [replicaId, special[replicaId] ?? UP]))
  const groups = allGroups(settled).flatMap((group): readonly [GroupId, GroupView][] => {
    const voters = assignedReplicas(settled, group)
    const [leader, ...successors] = voters.filter((voter) => nodes.get(voter)?.liveness === 'up')
    return leader === undefined || successors.length === 0
      ? []
      : [[group, { leader, voters, successors, dataBytes: 10 }]]
  })
  return { nodes, groups: new Map(groups), isQuiet: true }
}

function start(catalog: Catalog, move: ReplicaMove): Catalog {
  const decision = moveReplica(catalog, nextReplicaMove(catalog), move)
  assert.ok('catalog' in decision, JSON.stringify(decision))
  return decision.catalog
}

function zonesOf(catalog: Catalog, nodes: readonly ReplicaId[]): number {
  return new Set(catalog.nodes.filter(({ replicaId }) => nodes.includes(replicaId)).map(({ zone }) => zone))
    .size
}

/** Carries out every move, and checks that none lowers a group's fault tolerance. */
function converge(first: Catalog, special: Readonly<Record<number, NodeView>>, what: string): Catalog {
  let catalog = first
  for (let number = nextReplicaMove(first); number < 200; number++) {
    const plan = planReplicaMove(catalog, viewOf(catalog, special), FULL)
    if (plan.kind !== 'move') {
      assert.deepEqual(plan, { kind: 'balanced' }, what)
      return catalog
    }
    const { group } = plan.move
    const live = (): readonly ReplicaId[] =>
      assignedReplicas(catalog, group).filter((node) => special[node] !== DEAD)
    const before = live()
    catalog = start(catalog, plan.move)
    assert.ok(live().length >= before.length && zonesOf(catalog, live()) >= zonesOf(catalog, before), what)
    catalog = replicaDeleted(
      replicaRemoved(catalog, group, number, assignedReplicas(catalog, group)),
      group,
      number,
    )
  }
  assert.fail(`${what}: balancing does not end`)
}

function checkEnd(catalog: Catalog, live: readonly ReplicaId[], what: string): void {
  for (const group of allGroups(catalog)) {
    const replicas = assignedReplicas(catalog, group)
    assert.equal(new Set(replicas.filter((node) => live.includes(node))).size, 3, what)
    assert.equal(zonesOf(catalog, replicas), Math.min(3, zonesOf(catalog, live)), what)
  }
  // Nodes in one zone are interchangeable, so their replica counts must differ by at most one.
  for (const peers of Map.groupBy(dataNodes(catalog), ({ zone }) => zone).values()) {
    const loads = peers
      .filter(({ replicaId }) => live.includes(replicaId))
      .map(({ replicaId }) => groupsOf(catalog, replicaId).length)
    assert.ok(Math.max(...loads) - Math.min(...loads) <= 1, `${what}: ${loads.join()}`)
  }
}

test('balancing ends with even load, zone spread and full replication, also after a node dies', () => {
  for (let seed = 1; seed <= SEEDS; seed++) {
    const random = createSimRandom(seed)
    const grown = converge(draw(random, ['a', 'b', 'c', 'd'].slice(0, seed % 5)), {}, `seed ${seed}`)
    const nodes = dataNodes(grown).map(({ replicaId }) => replicaId)
    checkEnd(grown, nodes, `seed ${seed}`)
    const dead = random.pick(nodes)
    const healed = converge(grown, { [dead]: DEAD }, `seed ${seed}, one dead`)
    checkEnd(
      healed,
      nodes.filter((node) => node !== dead),
      `seed ${seed}, one dead`,
    )
  }
})

const SLOW: NodeView = { ...UP, isDiskSlow: true }

function groupsWithAll(catalog: Catalog, nodes: readonly number[]): readonly GroupId[] {
  return allGroups(catalog).filter((group) =>
    nodes.every((node) => assignedReplicas(catalog, group).includes(makeReplicaId(node))),
  )
}

test('balancing and rebuilding give no group a second slow disk, unless no other node can take the replica', () => {
  const grown = converge(grow(8, Array(6).fill({})), { 3: SLOW, 4: SLOW }, 'growth')
  assert.deepEqual(groupsWithAll(grown, [3, 4]), [])
  assert.ok(groupsWithAll(grown, [4]).length > 0, 'a slow node still receives replicas')
  const healed = converge(grown, { 1: DEAD, 3: SLOW, 4: SLOW }, 'one dead')
  assert.deepEqual([groupsWithAll(healed, [1]), groupsWithAll(healed, [3, 4])], [[], []])
  const cramped = converge(grow(1, Array(4).fill({})), { 1: DEAD, 3: SLOW, 4: SLOW }, 'no choice')
  assert.deepEqual(groupsWithAll(cramped, [2, 3, 4]), allGroups(cramped))
})

test('a new group avoids a second slow disk, but not for a dead node or at the cost of a zone', () => {
  const nodes = (...numbers: number[]): ReplicaId[] => numbers.map(makeReplicaId)
  const place = (zones: string, reachable = nodes(1, 2, 3, 4, 5)): readonly ReplicaId[] => {
    const catalog = grow(
      1,
      Array.from(zones, (zone) => ({ zone })),
    )
    return chooseReplicas(catalog, placementNodes(catalog, { kind: 'addGroup' }, reachable, nodes(4, 5)))
  }
  assert.deepEqual(place('aaaaa'), [1, 2, 3])
  assert.deepEqual(place('aaabc'), [1, 4, 5])
  assert.deepEqual(place('aaaaaa', nodes(1, 4, 5)), [1, 4, 5])
})

test('balancing onto added nodes takes the minimum number of moves', () => {
  assert.equal(nextReplicaMove(converge(grow(4, Array(5).fill({})), {}, 'growth')) - 1, 4)
})

test('no replica moves while a move would be unsafe or is disabled', () => {
  const catalog = grow(4, Array(6).fill({}))
  const plan = (view: ClusterView, policy = FULL): string =>
    JSON.stringify(planReplicaMove(catalog, view, policy))
  const spare = (node: NodeView): Record<number, NodeView> => ({ 4: node, 5: node, 6: node })
  assert.match(plan(viewOf(catalog, { 2: { ...DEAD, liveness: 'down' } })), /n2 is unreachable/)
  assert.match(plan({ ...viewOf(catalog), isQuiet: false }), /balance interval/)
  assert.match(plan(viewOf(catalog, spare({ ...UP, availableBytes: 19 }))), /n4 lacks the disk space/)
  assert.match(plan(viewOf(catalog, { 3: DEAD, ...spare(DEAD) })), /no node can take/)
  assert.match(plan({ ...viewOf(catalog, { 3: DEAD }), groups: new Map() }), /no leader/)
  assert.match(plan(viewOf(catalog), { ...FULL, mode: 'repair' }), /balanced/)
  assert.match(plan(viewOf(catalog, { 3: DEAD }), { ...FULL, mode: 'repair' }), /dead node/)
  assert.match(plan(viewOf(catalog, { 3: DEAD }), { ...FULL, mode: 'off' }), /balanced/)
  const spread = converge(catalog, {}, 'six nodes')
  assert.match(
    JSON.stringify(planReplicaMove(spread, viewOf(spread, spare(DEAD)), FULL)),
    /suggests a partition/,
  )
})

test('concurrent rebuilds stay within their limit, and only one balancing move runs at a time', () => {
  const settled = grow(6, Array(5).fill({}))
  for (const [special, expected] of [
    [{ 3: DEAD }, 2],
    [{}, 1],
  ] as const) {
    let catalog = settled
    for (;;) {
      const plan = planReplicaMove(catalog, viewOf(settled, special), FULL)
      if (plan.kind !== 'move') break
      catalog = start(catalog, plan.move)
    }
    assert.equal(nextReplicaMove(catalog) - 1, expected)
  }
})

test('a move is reverted if its target node goes down, and late reports change nothing', () => {
  const settled = grow(1, Array(5).fill({}))
  const [group, from, to] = [makeGroupId(1), makeReplicaId(1), makeReplicaId(4)]
  const moving = start(settled, { group, from, to })
  assert.ok('refusal' in moveReplica(moving, 1, { group, from: makeReplicaId(2), to: makeReplicaId(5) }))
  const plan = planReplicaMove(moving, viewOf(settled, { 4: { ...DEAD, liveness: 'down' } }), FULL)
  assert.deepEqual(plan, { kind: 'move', move: { group, from: to, to: from }, cause: 'stalled target' })
  const reverted = start(moving, plan.move)
  assert.deepEqual(reverted.groups[0]?.retiring, [
    { move: 2, replica: to, successor: from, isRemoved: false },
  ])
  assert.deepEqual(replicaRemoved(reverted, group, 2, assignedReplicas(moving, group)), reverted)
  assert.deepEqual(replicaDeleted(reverted, group, 1), reverted)
})

test('leader transfers converge to leader counts that differ by at most one, and never raise the highest count', () => {
  for (let seed = 1; seed <= SEEDS; seed++) {
    const catalog = converge(draw(createSimRandom(seed), []), {}, `seed ${seed}`)
    const groups = new Map(viewOf(catalog).groups)
    groups.delete(CONTROL_GROUP)
    const holders = dataNodes(catalog).filter(({ replicaId }) => groupsOf(catalog, replicaId).length > 0)
    const counts = (): readonly number[] =>
      holders.map(({ replicaId }) => [...groups.values()].filter(({ leader }) => leader === replicaId).length)
    for (let step = 0; ; step++) {
      const transfer = planLeaderTransfer(groups, () => true)
      if (transfer === null) break
      const [most, view] = [Math.max(...counts()), groups.get(transfer.group) as GroupView]
      groups.set(transfer.group, {
        ...view,
        leader: transfer.to,
        successors: view.voters.filter((one) => one !== transfer.to),
      })
      assert.ok(step < 100 && Math.max(...counts()) <= most, `seed ${seed}`)
    }
    assert.ok(Math.max(...counts()) - Math.min(...counts()) <= 1, `seed ${seed}: ${counts().join()}`)
  }
})
