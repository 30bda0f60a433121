/** Transports on the simulated network, for tests of peer communication. */

import { createSimNetwork, type SimNetwork } from '../../sim/network/network.ts'
import { createSimClock, type SimClock } from '../../sim/world/clock.ts'
import { driveUntilSettled } from '../../sim/world/drive.ts'
import { createSimRandom } from '../../sim/world/random.ts'
import { createScheduler, type Scheduler } from '../../sim/world/scheduler.ts'
import { makeNodeId, makeReplicaId, type ReplicaId } from '../../src/base/ids.ts'
import { sleep } from '../../src/env/clock.ts'
import type { Address, Network } from '../../src/env/network.ts'
import { ClusterClock } from '../../src/replica/transport/cluster-clock.ts'
import { Transport } from '../../src/replica/transport/transport.ts'
import { recordingLogger } from './replica-helpers.ts'

export const PORT = 7400

export type TestNetworkNode = {
  readonly host: string
  readonly id: ReplicaId
  readonly transport: Transport
  readonly network: Network
  /** The host's clock, and the cluster clock derived from it. */
  readonly ownClock: SimClock
  readonly clock: ClusterClock
  readonly events: string[]
  readonly lines: string[]
}

export type TestNetwork = {
  readonly scheduler: Scheduler
  readonly network: SimNetwork
  readonly clock: SimClock
  /** Adds a listening transport without peers. */
  add(id: number, clusterId?: string, isMember?: boolean): Promise<TestNetworkNode>
  /** Connects each node to all the others. */
  connect(nodes: readonly TestNetworkNode[]): void
  wait(ms: number): Promise<void>
  run<Result>(body: () => Promise<Result>): Promise<Result>
}

export function createTestNetwork(seed: number): TestNetwork {
  const scheduler = createScheduler()
  const random = createSimRandom(seed)
  const network = createSimNetwork({ scheduler, random: random.fork('network') })
  const clock = createSimClock(scheduler)
  return {
    scheduler,
    network,
    clock,
    async add(id, clusterId = 'cluster', isMember = true, incarnation = 1) {
      const host = `n${id}`
      const processClock = createSimClock(scheduler)
      const events: string[] = []
      const lines: string[] = []
      const attached = network.attach(host, processClock)
      const replicaId = isMember ? makeReplicaId(id) : null
      const logger = recordingLogger(lines)
      const world = {
        network: attached,
        clock: new ClusterClock(processClock, logger),
        random: random.fork(host),
        logger,
      }
      const address = { host, port: PORT }
      const identity = { clusterId, replicaId, nodeId: makeNodeId(host), incarnation, address }
      const transport = new Transport(world, identity, {
        onRaftMessages: (group, from, messages) =>
          events.push(
            `raft ${group} from ${from}: ${messages.map((message) => Buffer.from(message).toString()).join(',')}`,
          ),
        onNotice: (kind, from, body) => events.push(`notice ${kind} from ${from}: ${body.byteString()}`),
        onPeerClosed: (peer) => events.push(`closed ${peer}`),
        onPeerRestarted: (peer) => events.push(`restarted ${peer}`),
        onUnreachable: (peer) => events.push(`unreachable ${peer}`),
        onReceiving: (peer) => events.push(`receiving from ${peer}`),
        onPeerAddress: (peer, nodeId) => events.push(`heard of ${peer} ${nodeId}`),
      })
      await transport.listen(address)
      const clocks = { ownClock: processClock, clock: world.clock }
      return { host, id: makeReplicaId(id), transport, network: attached, ...clocks, events, lines }
    },
    connect(nodes) {
      const peers = new Map<ReplicaId, Address>(nodes.map(({ id, host }) => [id, { host, port: PORT }]))
      for (const { transport } of nodes) transport.setPeers(peers)
    },
    wait: (ms) => sleep(clock, ms),
    run: (body) => driveUntilSettled(scheduler, body),
  }
}
