/**
 * A drill's cluster whose disks, clocks and links can fail. Links pass through TCP relays in this process, and each node
 * injects the faults of its own disk and clock (fault-injector.ts).
 */
import assert from 'node:assert/strict'
import type { Address } from '../env/network.ts'
import { workerUrl } from '../env-node/worker-url.ts'
import { type ChildNode, type ChildOptions, startChild } from './demo/child-node.ts'
import { DrillCluster, type DrillNode } from './drill-cluster.ts'
import type { InjectedFaults } from './fault-injector.ts'
import { TcpRelay } from './tcp-relay.ts'

/** The only data group of a drill's cluster. */
export const DATA_GROUP = 1
/** The time that a slow disk adds to each sync. */
export const SLOW_SYNC_MS = 400

export type FaultClusterOptions = {
  /** The links that get relays. A relay costs CPU time and latency, so the other links are direct. */
  readonly relays?: readonly ('peers' | 'clients')[]
  /** The one-way delay of every relay. */
  readonly delayMs?: number
  /** The nodes' entry point, which must call `receiveFaults`. Default: cli/faulty-node-worker.ts. */
  readonly program?: URL
  /** The nodes send `NodeUsage` messages. */
  readonly reportsUsage?: boolean
}

/** The relay through which `from` dials `to`. */
type Link = { readonly from: DrillNode | 'clients'; readonly to: DrillNode; readonly relay: TcpRelay }
type DeviceFaults = Partial<Omit<InjectedFaults, 'peerRelays' | 'reportsUsage'>>

export class FaultCluster extends DrillCluster {
  readonly #options: FaultClusterOptions
  readonly #links: Link[] = []

  constructor(directory: string, signal: AbortSignal, options: FaultClusterOptions) {
    super(directory, signal)
    this.#options = options
  }

  override async addNode(isGateway: boolean): Promise<DrillNode> {
    const { relays = [] } = this.#options
    const peers = relays.includes('peers') ? [...this.nodes] : []
    const node = await super.addNode(isGateway)
    if (relays.includes('clients')) await this.#addLink('clients', node)
    for (const peer of peers) await Promise.all([this.#addLink(node, peer), this.#addLink(peer, node)])
    return node
  }

  protected override spawn(node: DrillNode, options: ChildOptions): ChildNode {
    const program = this.#options.program ?? workerUrl(import.meta.url, '../cli/faulty-node-worker')
    const child = startChild({ ...options, program })
    child.send(this.#message(node, {}))
    return child
  }

  /** The node's Redis port, or the relay in front of it. */
  override clientAddress(node: DrillNode): Address {
    const link = this.#links.find(({ from, to }) => from === 'clients' && to === node)
    return link?.relay.address ?? super.clientAddress(node)
  }

  async makeLeader(gid: number, node: DrillNode): Promise<void> {
    const leader = await this.leaderOf(gid)
    if (leader !== node) await this.transferLeadership(gid, leader, node)
  }

  async transferLeadership(gid: number, from: DrillNode, to: DrillNode): Promise<void> {
    await this.command(['cluster', 'transfer-leader', String(gid), to.id, '--data-dir', from.directory])
  }

  /** Replaces the faults of a node's disk and clock, so `{}` repairs both. */
  inject(node: DrillNode, faults: DeviceFaults): void {
    this.send(node, this.#message(node, faults))
  }

  /** Cuts the link between two nodes, in both directions. */
  cutLink(one: DrillNode, other: DrillNode): void {
    assert(this.#options.relays?.includes('peers'))
    for (const { from, to, relay } of this.#links)
      if ((from === one && to === other) || (from === other && to === one)) relay.cut()
  }

  restorePeerLinks(): void {
    for (const { from, relay } of this.#links) if (from !== 'clients') relay.restore()
  }

  /** Silences the clients' open connections for good. New connections work. */
  silenceClients(): void {
    assert(this.#options.relays?.includes('clients'))
    for (const { from, relay } of this.#links) if (from === 'clients') relay.silenceOpenConnections()
  }

  override killAll(): Promise<void> {
    for (const { relay } of this.#links.splice(0)) relay.close()
    return super.killAll()
  }

  async #addLink(from: Link['from'], to: DrillNode): Promise<void> {
    const target = { host: this.hostOf(to), port: from === 'clients' ? to.ports.redis : to.ports.peer }
    this.#links.push({
      from,
      to,
      relay: await TcpRelay.start({ target, delayMs: this.#options.delayMs ?? 0 }),
    })
  }

  #message(node: DrillNode, faults: DeviceFaults): InjectedFaults {
    const links = this.#links.filter(({ from }) => from === node)
    const peerRelays = Object.fromEntries(links.map(({ to, relay }) => [to.ports.peer, relay.address]))
    const { reportsUsage = false } = this.#options
    return { disk: 'working', syncDelayMs: 0, clockOffsetMs: 0, ...faults, peerRelays, reportsUsage }
  }
}
