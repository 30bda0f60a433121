/** Remembers the members of other clusters that recently completed a TCP connection with this node. */
import type { NodeId } from '../../base/ids.ts'
import type { Clock } from '../../env/clock.ts'
import type { Address } from '../../env/network.ts'
import type { Hello } from './peer-connection.ts'

/**
 * How long a foreign peer is remembered: several times the longest interval between two connection attempts of a running
 * peer.
 */
const RETENTION_MS = 15_000
const PEERS_MAX = 64

export type ForeignPeer = {
  readonly nodeId: NodeId
  readonly clusterId: string
  /** The peer address that it advertises. */
  readonly address: Address
}

export class ForeignPeers {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  /** By address, oldest first. */
  readonly #seen = new Map<string, { readonly peer: ForeignPeer; readonly atMs: number }>()

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock
  }

  /**
   * Records the sender of a hello if it is a member of another cluster. If this node has no cluster yet, that applies to a
   * member of any cluster.
   */
  observe({ from, nodeId, clusterId, address }: Hello, ownClusterId: string): void {
    if (from === null) return
    const key = `${address.host}:${address.port}`
    this.#seen.delete(key)
    if (clusterId === ownClusterId) return
    this.#seen.set(key, { peer: { nodeId, clusterId, address }, atMs: this.#clock.monotonicMs() })
    if (this.#seen.size > PEERS_MAX) this.#seen.delete(this.#seen.keys().next().value as string)
  }

  list(ownClusterId: string): readonly ForeignPeer[] {
    const sinceMs = this.#clock.monotonicMs() - RETENTION_MS
    return [...this.#seen.values()]
      .filter(({ peer, atMs }) => atMs >= sinceMs && peer.clusterId !== ownClusterId)
      .map(({ peer }) => peer)
  }
}
