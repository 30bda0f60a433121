/** Holdfast in the partial-failure benchmark. */
import { setTimeout as sleep } from 'node:timers/promises'
import { CONTROL_GROUP } from '../../src/base/ids.ts'
import { ApplicationLoad } from '../../src/drills/application-load.ts'
import type { ChildNode, ChildOptions } from '../../src/drills/demo/child-node.ts'
import {
  type ClusterOptions,
  DATA_GROUP,
  DrillCluster,
  type DrillNode,
  FAULTY_NODE,
  SLOW_SYNC_MS,
} from '../../src/drills/drill-cluster.ts'
import type { PacketNetwork } from '../../test/faults/nemesis/network/packet-network.ts'
import { CLOCK_ERROR_MS, dropPackets, type Fault, type System } from './partial-faults.ts'

/** Runs each node in a network namespace of its own. */
class NamespacedCluster extends DrillCluster {
  readonly network: PacketNetwork

  constructor(network: PacketNetwork, options: ClusterOptions) {
    super(new AbortController().signal, options)
    this.network = network
  }

  protected override hostOf(node: DrillNode): string {
    return this.network.hosts[this.nodes.indexOf(node) + 1] as string
  }

  protected override spawn(node: DrillNode, options: ChildOptions): ChildNode {
    const launcher = this.network.launcher(this.nodes.indexOf(node) + 1)
    return super.spawn(node, { ...options, launcher, flags: [...options.flags, '--force-insecure-bind'] })
  }
}

export function holdfastSystem(): System {
  return (fault, network, measure) => {
    const cluster = new NamespacedCluster(network, {
      ...(fault.kind === 'silent' && { relays: ['clients'] }),
      program: FAULTY_NODE,
    })
    return cluster.use(async () => {
      await bootstrap(cluster, fault)
      const { nodes } = cluster
      await using load = new ApplicationLoad()
      await load.start(cluster.url(fault.kind === 'silent' ? nodes.slice(0, fault.addresses) : nodes))
      return await measure({
        callers: load.callers,
        inject: () => inject(cluster, fault),
        repair: () => {
          for (const node of nodes) cluster.inject(node, {})
          network.heal()
        },
        audit: () => load.audit(nodes.map((node) => cluster.url([node]))),
      })
    })
  }
}

async function bootstrap(cluster: DrillCluster, { kind }: Fault): Promise<void> {
  if (kind === 'hung-control-leader') await cluster.enableArchive()
  await cluster.bootstrap(kind === 'clock' ? 1 : 3, 0)
  if (kind !== 'hung-control-leader') return
  const controlLeader = await cluster.leaderOf(CONTROL_GROUP)
  await cluster.makeLeader(DATA_GROUP, cluster.nodes.find((node) => node !== controlLeader) as DrillNode)
}

async function inject(cluster: NamespacedCluster, fault: Fault): Promise<void> {
  const leader = await cluster.leaderOf(DATA_GROUP)
  switch (fault.kind) {
    case 'silent':
      return cluster.silenceClients()
    case 'hung-follower':
      return cluster.inject(await busiestFollower(cluster, leader), { disk: 'hung' })
    case 'hung-leader':
      return cluster.inject(leader, { disk: 'hung' })
    case 'packets': {
      const { network, nodes } = cluster
      return dropPackets(
        network,
        fault,
        nodes.indexOf(leader),
        nodes.indexOf(await busiestFollower(cluster, leader)),
      )
    }
    case 'hung-control-leader':
      return cluster.inject(await cluster.leaderOf(CONTROL_GROUP), { disk: 'hung' })
    case 'slow-leader':
      return cluster.inject(leader, { syncDelayMs: SLOW_SYNC_MS })
    case 'clock':
      cluster.inject(leader, { clockOffsetMs: fault.hours * 3_600_000 })
      await sleep(CLOCK_ERROR_MS)
      return cluster.inject(leader, {})
  }
}

/** A handle sends its key calls to one node, so a fault of an arbitrary follower could miss them. */
async function busiestFollower(cluster: DrillCluster, leader: DrillNode): Promise<DrillNode> {
  const followers = cluster.nodes.filter((node) => node !== leader)
  const commands = await Promise.all(
    followers.map(async (node) => (await cluster.status(node)).clients.commands),
  )
  return followers[commands.indexOf(Math.max(...commands))] as DrillNode
}
