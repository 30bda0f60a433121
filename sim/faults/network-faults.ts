/** Network faults: partitions, flapping and slow links, corrupted bytes, and dropped connections. */

import type { SimNode } from '../cluster/sim-node.ts'
import type { Recording } from '../network/network-frames.ts'
import type { LinkConditions } from '../network/network-link.ts'
import { createSimClock } from '../world/clock.ts'
import type { FaultContext, Injector, Injectors } from './fault-context.ts'
import { connectForeignPeer } from './foreign-peer.ts'

type Pair = readonly [from: string, to: string]

const FLAPS_PER_SECOND = [2, 10, 50] as const

export const NETWORK_FAULTS: Injectors = {
  /** Splits the hosts into two sides of random size. */
  partition: cut((hosts, context) => {
    const size = context.random.between(1, hosts.length - 1)
    return cross(hosts.slice(0, size), hosts.slice(size))
  }),
  oneWayPartition: cut(([one, other]) => [[one as string, other as string]]),
  /** Two hosts cannot reach each other, but all others reach both. */
  partialPartition: cut(([one, other]) => cross([one as string], [other as string])),
  /** Each host reaches only its two neighbours. */
  ringPartition: cut((hosts) =>
    hosts.length < 4 ? [] : hosts.flatMap((host, at) => nonNeighbourPairs(hosts, host, at)),
  ),
  /** Two sides, and one host that reaches both. */
  bridgePartition: cut((hosts) => {
    const half = Math.ceil((hosts.length - 1) / 2)
    return hosts.length < 3 ? [] : cross(hosts.slice(1, 1 + half), hosts.slice(1 + half))
  }),
  isolateLeader: cut((hosts, context) => {
    const leader = leaderOf(context)
    return leader === undefined
      ? []
      : cross(
          [leader.host],
          hosts.filter((host) => host !== leader.host),
        )
  }),
  /** A one-way partition: the leader can send but not receive, or the reverse. */
  halfDeafLeader: cut((hosts, context) => {
    const leader = leaderOf(context)
    if (leader === undefined) return []
    const others = hosts.filter((host) => host !== leader.host)
    const isDeaf = context.random.chance(0.5)
    return others.map((other): Pair => (isDeaf ? [other, leader.host] : [leader.host, other]))
  }),
  flapping: (context) => {
    const [one, other] = twoHosts(context)
    if (one === undefined || other === undefined) return false
    note(context, 'flapping', [one, other])
    const everyMs = 1_000 / context.random.pick(FLAPS_PER_SECOND)
    flap(
      context,
      cross([one], [other]),
      everyMs,
      context.cluster.scheduler.nowMs + context.durationMs(),
      true,
    )
    return true
  },
  /** Blocks the traffic from several hosts one after another, and unblocks them in a different order. */
  clog: (context) => {
    const { nodes, network } = context.cluster
    if (nodes.length < 2) return false
    const hosts = nodes.map((node) => node.host)
    const clogged = context.random.shuffle([...hosts]).slice(0, context.random.between(1, hosts.length))
    note(context, 'clog', clogged)
    for (const host of clogged) {
      const pairs = hosts.filter((other) => other !== host).map((other): Pair => [host, other])
      context.undoAfter(context.durationMs() / 2, () => {
        for (const [from, to] of pairs) network.block(from, to)
        unblockLater(context, pairs)
      })
    }
    return true
  },
  /** The frames of one node or of all are lost, duplicated, reordered or replayed. */
  frameFaults: (context) => {
    const { random } = context
    const { nodes } = context.cluster
    const hit = random.chance(0.5) ? nodes : [random.pick(nodes)]
    const share = (): number => (random.chance(0.5) ? random.pick([0.02, 0.2]) : 0)
    const faults = { drop: share(), duplicate: share(), overtake: share(), replay: share() }
    note(
      context,
      `frameFaults ${JSON.stringify(faults)}`,
      hit.map((node) => node.host),
    )
    for (const node of hit) node.frames.setFaults(faults)
    context.undoAfter(context.durationMs(), () => {
      for (const node of hit) node.frames.setFaults(null)
    })
    return true
  },
  /** Replays everything that a node once sent to a peer, over a new connection. */
  replayConnection: (context) => {
    const { random, cluster } = context
    const node = random.pick(cluster.nodes)
    const { recordings } = node.frames
    if (recordings.length === 0) return false
    const recording = random.pick(recordings)
    note(context, `replayConnection of ${recording.frames.length} frames`, [node.host, recording.host])
    repeatConnection(context, recording)
    return true
  },
  foreignPeer: connectForeignPeer,
  reset: onPair('reset', (context, one, other) => context.cluster.network.reset(one, other)),
  halfOpen: onPair('halfOpen', (context, one, other) => context.cluster.network.halfOpen(one, other)),
  refuseConnections: onPair('refuseConnections', (context, one, other) => {
    context.cluster.network.reset(one, other)
    condition(context, one, other, { refusesConnections: true })
  }),
  slowLink: onPair('slowLink', (context, one, other) =>
    condition(context, one, other, { maxLatencyMs: context.random.pick([10, 60, 300]) }),
  ),
  throttledLink: onPair('throttledLink', (context, one, other) =>
    condition(context, one, other, { bytesPerMs: context.random.pick([1, 10, 100]) }),
  ),
  corruptLink: onPair('corruptLink', (context, one, other) =>
    condition(context, one, other, { corruptProbability: context.random.pick([0.001, 0.05]) }),
  ),
}

function repeatConnection(context: FaultContext, { host, port, frames }: Recording): void {
  const { network, scheduler } = context.cluster
  const clock = createSimClock(scheduler)
  const echo = network.attach(`echo-${scheduler.eventCount}`, clock)
  const connection = echo.connect({ host, port }, { timeoutMs: 1_000 })
  connection.handle({
    onOpen: () => {
      for (const frame of frames) connection.write(frame)
    },
    onData: () => undefined,
    onClose: () => undefined,
  })
  context.after(context.durationMs(), () => connection.destroy())
}

function cut(choose: (shuffled: readonly string[], context: FaultContext) => readonly Pair[]): Injector {
  return (context) => {
    const { network, nodes } = context.cluster
    if (nodes.length < 2) return false
    const pairs = choose(context.random.shuffle(nodes.map((node) => node.host)), context)
    if (pairs.length === 0) return false
    note(
      context,
      'cut',
      pairs.map(([from, to]) => `${from}>${to}`),
    )
    for (const [from, to] of pairs) network.block(from, to)
    unblockLater(context, pairs)
    return true
  }
}

function onPair(
  kind: string,
  applyFault: (context: FaultContext, one: string, other: string) => void,
): Injector {
  return (context) => {
    const [one, other] = twoHosts(context)
    if (one === undefined || other === undefined) return false
    note(context, kind, [one, other])
    applyFault(context, one, other)
    return true
  }
}

function unblockLater(context: FaultContext, pairs: readonly Pair[]): void {
  context.undoAfter(context.durationMs(), () => {
    for (const [from, to] of pairs) context.cluster.network.unblock(from, to)
  })
}

function flap(
  context: FaultContext,
  pairs: readonly Pair[],
  everyMs: number,
  endMs: number,
  isTruncated: boolean,
): void {
  const { network, scheduler } = context.cluster
  for (const [from, to] of pairs) {
    if (isTruncated) network.block(from, to)
    else network.unblock(from, to)
  }
  if (scheduler.nowMs > endMs && !isTruncated) return
  context.undoAfter(everyMs * (0.5 + context.random.next()), () =>
    flap(context, pairs, everyMs, endMs, !isTruncated),
  )
}

function condition(
  context: FaultContext,
  one: string,
  other: string,
  conditions: Partial<LinkConditions>,
): void {
  context.cluster.network.setLink(one, other, conditions)
  context.undoAfter(context.durationMs(), () => context.cluster.network.restoreLink(one, other))
}

function twoHosts(context: FaultContext): readonly (string | undefined)[] {
  return context.random.shuffle(context.cluster.nodes.map((node) => node.host)).slice(0, 2)
}

function leaderOf(context: FaultContext): SimNode | undefined {
  return context.cluster.nodes.find((node) => node.replicas.some(({ raft }) => raft.role === 'leader'))
}

function nonNeighbourPairs(hosts: readonly string[], host: string, at: number): readonly Pair[] {
  const neighbours = [hosts[(at + 1) % hosts.length], hosts[(at + hosts.length - 1) % hosts.length], host]
  return hosts.filter((other) => !neighbours.includes(other)).map((other): Pair => [host, other])
}

function cross(left: readonly string[], right: readonly string[]): readonly Pair[] {
  return left.flatMap((one) =>
    right.flatMap((other): Pair[] => [
      [one, other],
      [other, one],
    ]),
  )
}

function note(context: FaultContext, what: string, hosts: readonly string[]): void {
  context.cluster.log.logger('net').warning(`nemesis: ${what}`, { hosts })
}
