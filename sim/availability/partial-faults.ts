/**
 * The faults of the availability simulation. Each affects one node, disk or link, or some connections, and leaves a healthy
 * majority that the application can reach. The controls affect all nodes alike, so no node is a better choice than another.
 */
import type { SimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import type { SimDiskFault } from '../disk/disk.ts'
import type { DeathNotice } from '../network/network.ts'

const APPLICATION = 'application'
export const SLOW_SYNC_MS = 400
const CLOCK_ERROR_MS = 2 * 3_600_000

export type FaultSite = {
  readonly cluster: SimCluster
  readonly victim: SimNode
  /** The other end of a faulty link. */
  readonly peer: SimNode
  readonly forMs: number
}

/** Injects the fault, and returns the function that repairs it. A silent connection is never repaired. */
type Fault = (site: FaultSite) => (() => void) | null

export const FAULTS = {
  killedProcess: ({ victim }) => crash(victim, 'reset'),
  deadHost: ({ victim }) => crash(victim, 'nothing'),
  frozenProcess: ({ victim: { clock } }) => {
    clock?.freeze()
    return () => clock?.thaw()
  },
  slowSyncs: ({ victim }) => onSyncs([victim], () => ({ kind: 'delay', delayMs: SLOW_SYNC_MS })),
  hungSyncs: ({ victim }) => onSyncs([victim], () => ({ kind: 'stall' })),
  /** Reads hang too, and so do the engines. */
  hungDisk: ({ cluster, victim, forMs }) => {
    victim.engineHangsUntilMs = cluster.scheduler.nowMs + forMs
    victim.disk.setFaults(() => ({ kind: 'stall' }))
    return () => repairDisk(victim)
  },
  fullDisk: ({ victim }) => {
    victim.disk.setFaults(({ operation }) =>
      operation === 'write' ? { kind: 'error', errno: 'ENOSPC' } : null,
    )
    return () => repairDisk(victim)
  },
  /** The node repairs its replicas by itself. */
  corruption: ({ victim }) => {
    victim.corruptEngines(1)
    return null
  },
  wrongClock: ({ victim: { clock } }) => {
    clock?.jump(CLOCK_ERROR_MS)
    return () => clock?.jump(-CLOCK_ERROR_MS)
  },
  isolatedNode: ({ cluster, victim }) =>
    partition(
      cluster,
      victim,
      cluster.nodes.filter((node) => node !== victim).map(({ host }) => host),
    ),
  brokenLink: ({ cluster, victim, peer }) => partition(cluster, victim, [peer.host]),
  oneWayLink: ({ cluster, victim, peer }) => block(cluster, [victim], [peer]),
  oneWayLinkInbound: ({ cluster, victim, peer }) => block(cluster, [peer], [victim]),
  deafNode: ({ cluster, victim }) => block(cluster, cluster.nodes, [victim]),
  muteNode: ({ cluster, victim }) => block(cluster, [victim], cluster.nodes),
  brokenClientLink: ({ cluster, victim }) => partition(cluster, victim, [APPLICATION]),
  /** The node executes the requests, but its replies do not arrive. */
  oneWayClientLink: ({ cluster, victim }) => block(cluster, [victim], [{ host: APPLICATION }]),
  oneWayClientLinkInbound: ({ cluster, victim }) => block(cluster, [{ host: APPLICATION }], [victim]),
  silentPeerConnections: ({ cluster, victim, peer }) => silence(cluster, victim, peer.host),
  silentClientConnections: ({ cluster, victim }) => silence(cluster, victim, APPLICATION),
} satisfies Record<string, Fault>

export const CONTROLS = {
  /** Syncs and engine calls take tens of milliseconds, with an occasional long sync. The run also multiplies the callers. */
  busyCluster: ({ cluster: { nodes, random } }) => {
    for (const node of nodes) node.engineDelayMsMax = 20
    return onSyncs(nodes, () => ({
      kind: 'delay',
      delayMs: random.next() * (random.chance(0.02) ? 300 : 40),
    }))
  },
  allDisksSlow: ({ cluster: { nodes, random } }) =>
    onSyncs(nodes, () => ({ kind: 'delay', delayMs: SLOW_SYNC_MS * (0.5 + random.next()) })),
} satisfies Record<string, Fault>

export type FaultName = keyof typeof FAULTS | keyof typeof CONTROLS

function crash(node: SimNode, notice: DeathNotice): () => void {
  node.crash(notice, notice === 'nothing')
  return () => node.start()
}

function onSyncs(nodes: readonly SimNode[], fault: () => SimDiskFault): () => void {
  for (const { disk } of nodes) disk.setFaults(({ operation }) => (operation === 'datasync' ? fault() : null))
  return () => nodes.forEach(repairDisk)
}

function repairDisk(node: SimNode): void {
  node.engineDelayMsMax = 0
  node.disk.setFaults(null)
  node.disk.releaseStalls()
}

function partition({ network }: SimCluster, victim: SimNode, others: readonly string[]): () => void {
  network.partition([[victim.host], others])
  return () => network.heal()
}

type Hosts = readonly { readonly host: string }[]

function block({ network }: SimCluster, senders: Hosts, receivers: Hosts): () => void {
  for (const from of senders) for (const to of receivers) if (from !== to) network.block(from.host, to.host)
  return () => network.heal()
}

/** Silences all connections or about half of them, because a working connection can hide a silent one from a probe. */
function silence({ network, random }: SimCluster, victim: SimNode, other: string): null {
  network.silence(victim.host, other, random.pick([1, 0.5]))
  return null
}
