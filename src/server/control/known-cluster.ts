/**
 * This node's view of its cluster, available even before the control service exists. Peers connect as soon as the port is
 * open, long before that service starts.
 */
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import type { Address } from '../../env/network.ts'
import type { Catalog } from '../../state/cluster/catalog.ts'
import type { ControlService } from './control-service.ts'

export class KnownCluster {
  #control: ControlService | null = null
  readonly #earlyAddresses = new Map<ReplicaId, Address>()

  /** Delegates all later queries to `control`, and passes it the addresses learned so far. */
  begin(control: ControlService): void {
    this.#control = control
    for (const [peer, address] of this.#earlyAddresses) control.learnAddress(peer, address)
  }

  get catalog(): Catalog | null {
    return this.#control?.catalog ?? null
  }

  get members(): readonly ReplicaId[] {
    return this.#control?.members ?? []
  }

  replicasOf(group: GroupId): readonly ReplicaId[] {
    return this.#control?.replicasOf(group) ?? []
  }

  mayBelongTo(group: GroupId): boolean {
    return this.#control?.mayBelongTo(group) === true
  }

  learnAddress(peer: ReplicaId, address: Address): void {
    if (this.#control === null) this.#earlyAddresses.set(peer, address)
    else this.#control.learnAddress(peer, address)
  }
}
