/** Freezes group states for backups: any group for a backup that runs here, and local groups for other nodes. */
import type { CancelSignal } from '../../../base/cancellation.ts'
import type { GroupId } from '../../../base/ids.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import { RequestKind } from '../../../replica/transport/request-kinds.ts'
import type { Transport } from '../../../replica/transport/transport.ts'
import type { ChangeTracker } from './change-tracker.ts'
import { freezeLocal } from './frozen-local.ts'
import { freezeRemote, type RemoteStateWorld } from './frozen-remote.ts'
import type { FrozenReplica, LocalState } from './frozen-replica.ts'
import { StateServer, type StateServerWorld } from './state-server.ts'

export type FreezingWorld = RemoteStateWorld &
  StateServerWorld & {
    readonly transport: Pick<Transport, 'handle'>
    readonly groupHere: (group: GroupId) => AnyGroup | null
    /** Null without a backup schedule, because no further backup may follow. */
    readonly tracker: ChangeTracker | null
  }

export class FrozenStates {
  readonly #world: FreezingWorld

  constructor(world: FreezingWorld) {
    this.#world = world
    const server = new StateServer(world, (id) => this.#freezeHere(id))
    world.transport.handle(RequestKind.frozenState, (_from, body, respond) => server.serve(body, respond))
  }

  /** `signal` ends a read from another node, which may wait long for the copy rate. */
  freeze(id: GroupId, signal: CancelSignal): Promise<FrozenReplica> {
    return this.#freezeHere(id, this.#world.charge) ?? freezeRemote(this.#world, id, signal)
  }

  /** Call after the node's byte streams have stopped, which closes the states that it serves. */
  async stop(): Promise<void> {
    await this.#world.tracker?.stop()
  }

  /** Null if this node has no replica of the group. */
  #freezeHere(id: GroupId, charge?: FreezingWorld['charge']): Promise<FrozenReplica> | null {
    const { clock, tracker, groupHere } = this.#world
    const group = groupHere(id)
    if (group === null) return null
    const freeze = (): Promise<LocalState> => freezeLocal(group, clock, charge)
    return tracker === null ? freeze() : tracker.freeze(id, group.store, freeze)
  }
}
