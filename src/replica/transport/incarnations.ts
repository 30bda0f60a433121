/**
 * Tracks the newest known incarnation (process) of each peer. The incarnation in a node's identity orders its
 * processes: it is incremented and synced at every start (docs/internals/formats/identity.md).
 *
 * A message of an earlier process must never be delivered after one of a later process, because the disk may have
 * lost what the earlier one acknowledged. TCP orders messages only within a connection, so each connection belongs
 * to the process that its hello names, and a later hello ends the connections of earlier processes.
 */
import type { ReplicaId } from '../../base/ids.ts'
import type { Address } from '../../env/network.ts'

export type HandshakeKind = 'first' | 'again' | 'restarted' | 'outdated'

export type PeerProcess = {
  readonly replicaId: ReplicaId
  readonly incarnation: number
  /** The peer address that it advertises. */
  readonly address: Address
}

export class Incarnations {
  /** Keyed by cluster too: a node that has not joined yet accepts the hellos of any cluster. */
  readonly #newest = new Map<string, PeerProcess>()

  meet(clusterId: string, process: PeerProcess): HandshakeKind {
    const newest = this.newest(clusterId, process.replicaId)
    if (newest !== null && process.incarnation < newest.incarnation) return 'outdated'
    this.#newest.set(`${clusterId}/${process.replicaId}`, process)
    if (newest === null) return 'first'
    return process.incarnation === newest.incarnation ? 'again' : 'restarted'
  }

  newest(clusterId: string, replicaId: ReplicaId): PeerProcess | null {
    return this.#newest.get(`${clusterId}/${replicaId}`) ?? null
  }
}
