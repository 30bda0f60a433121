/**
 * Decides whether a node without a replica ID joins a cluster or bootstraps one
 * (docs/internals/design/bootstrap.md).
 *
 * Failure model: the decision is durable in the identity before the node acts on it. A node that has seen a former
 * peer therefore never bootstraps after a restart, even if that peer is down by then.
 */

import { storageError } from '../../../base/errors/errors.ts'
import { sleep } from '../../../env/clock.ts'
import type { Address } from '../../../env/network.ts'
import type { Transport } from '../../../replica/transport/transport.ts'
import type { NodeFacts } from '../../../state/cluster/catalog.ts'
import { changeOrigin, type Identity, readIdentity } from '../../../storage/identity.ts'
import { type Joined, joinCluster } from '../../control/join-request.ts'
import { KnownPeers } from '../../control/known-peers.ts'
import type { LocalWorld } from '../../control/local-node.ts'
import { MemberList } from './member-list.ts'
import { withoutAddresses } from './process-exchange.ts'

const POLL_MS = 20

export type StartingNode = {
  readonly transport: Transport
  readonly facts: NodeFacts
  readonly isStopping: boolean
  readonly identity: Identity
  /** The addresses of the node's former peers. Empty unless the node has quarantined its stale data. */
  readonly formerPeers: readonly Address[]
  replaceIdentity(identity: Identity): void
}

/** The options that tell a node where its peers are. */
export type PeerOptions = {
  readonly join: readonly Address[]
  readonly members?: readonly Address[]
  readonly isStandalone?: boolean
}

type OwnAddress = { readonly host: string; readonly advertiseHost: string; readonly peerPort: number }

type Discovery = LocalWorld & {
  readonly transport: Transport
  readonly node: StartingNode
  /** The monotonic time by which every running former peer will have dialled this node. */
  readonly dialledByMs: number
}

/** Joins a cluster, or returns null if this node must bootstrap the cluster named in its identity. */
export async function discoverCluster(
  node: StartingNode,
  world: LocalWorld,
  options: PeerOptions & { readonly formerPeerWaitMs?: number },
): Promise<Joined | null> {
  const { join, members = [], isStandalone } = options
  const formerPeerWaitMs = isStandalone === true ? 0 : (options.formerPeerWaitMs ?? 0)
  const dialledByMs = world.clock.monotonicMs() + formerPeerWaitMs
  const discovery = { ...world, transport: node.transport, node, dialledByMs }
  if (node.formerPeers.length > 0 && isStandalone !== true)
    return rejoin(discovery, [...join, ...members, ...node.formerPeers])
  if (join.length > 0) return joinListed(discovery, join)
  if (node.identity.origin === 'created') {
    const hasNoPeers = members.length === 0 && formerPeerWaitMs === 0
    // If the node already has data, a crash interrupted its bootstrap, so resume it.
    if (hasNoPeers || (await hasData(world))) return null
  }
  return members.length > 0
    ? joinOrBootstrap(discovery, members)
    : rejoinIfDialled(discovery, formerPeerWaitMs)
}

/**
 * Whether `join` asks the node to enter a cluster. A member that has peers ignores the option, so that all nodes can keep the
 * same options. So does a sole member that finds its own address there.
 */
export async function isAskedToJoin(
  world: LocalWorld,
  { join, host, advertiseHost, peerPort }: PeerOptions & OwnAddress,
): Promise<boolean> {
  if (join.length === 0) return false
  const self = (await readIdentity(world.disk))?.replicaId ?? null
  if (self === null) return true
  const ownHosts = [host, advertiseHost, 'localhost']
  if (join.some((address) => address.port === peerPort && ownHosts.includes(address.host))) return false
  return [...(await new KnownPeers(world).recall())].every(([peer]) => peer === self)
}

function joinListed(discovery: Discovery, addresses: readonly Address[]): Promise<Joined | null> {
  return joinCluster(discovery, discovery.node, {
    addresses: () => addresses,
    findBlocker: async () =>
      'no node of the cluster to join answers (a new cluster needs members on every node, or one node without join)',
  })
}

function rejoin(discovery: Discovery, addresses: readonly Address[]): Promise<Joined | null> {
  return joinCluster(discovery, discovery.node, {
    addresses: () => withoutAddresses(addresses, [discovery.transport.address]),
    findBlocker: async () =>
      'this node quarantined its stale data, and the cluster needs a quorum of the other nodes to readmit it',
  })
}

async function joinOrBootstrap(discovery: Discovery, members: readonly Address[]): Promise<Joined | null> {
  const { node, clock, logger, dialledByMs } = discovery
  await setOrigin(discovery, 'joined')
  const list = new MemberList(discovery, members, node.identity.directoryId, !(await hasData(discovery)))
  const joined = await joinCluster(discovery, node, {
    addresses: () => members,
    findBlocker: async () => {
      // Wait for former peers to dial this node first, because the cluster may have members that are not on the list.
      await sleep(clock, Math.max(0, dialledByMs - clock.monotonicMs()))
      return list.findBlocker()
    },
  })
  list.close()
  if (joined !== null) return joined
  await setOrigin(discovery, 'created')
  logger.info('all listed members are empty; bootstrapping a new cluster', { members })
  return null
}

/**
 * Rejoins a cluster that dials this node within `waitMs`. A cluster keeps dialling its members' addresses, so an empty node
 * that is dialled has lost its data.
 */
async function rejoinIfDialled(discovery: Discovery, waitMs: number): Promise<Joined | null> {
  const { node, transport, clock, logger } = discovery
  // Counts polls, not elapsed time: after a stall, timers fire before pending connections are accepted.
  for (let waitedMs = 0; transport.foreignPeers.length === 0 && waitedMs < waitMs; waitedMs += POLL_MS)
    await sleep(clock, POLL_MS)
  const [caller] = transport.foreignPeers
  if (caller === undefined) {
    if (node.identity.origin === 'created') return null
    throw storageError('invalidConfiguration', {
      message: `node ${node.identity.nodeId} has not finished joining a cluster, and has no address of a member`,
      hint: 'Start it with --members, or with --join and the peer address of any member. To bootstrap a new cluster, empty the data directory.',
    })
  }
  const { clusterId } = caller
  await setOrigin(discovery, 'joined')
  logger.warning('the data directory is empty, but a cluster has a member at this address; rejoining it', {
    caller,
  })
  return joinCluster(discovery, node, {
    addresses: () => transport.foreignPeers.map(({ address }) => address),
    findBlocker: async () =>
      `cluster ${clusterId} has a member at this address, but needs a quorum to readmit it (a new cluster needs another peer-port and an empty data directory)`,
  })
}

/** Checking the engines is enough, because a replica creates its engine before it writes to the WAL. */
async function hasData({ engines }: LocalWorld): Promise<boolean> {
  return (await engines.list()).length > 0
}

async function setOrigin({ node, disk, random }: Discovery, origin: Identity['origin']): Promise<void> {
  if (node.identity.origin !== origin)
    node.replaceIdentity(await changeOrigin(disk, random, node.identity, origin))
}
