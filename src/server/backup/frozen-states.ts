/** Freezes group states for backups: any group for a backup that runs here, and local groups for other nodes. */
import type { GroupId } from '../../base/ids.ts'
import type { Random } from '../../env/random.ts'
import type { AnyGroup } from '../../replica/group/group-factory.ts'
import { RequestKind } from '../../replica/transport/request-kinds.ts'
import type { Transport } from '../../replica/transport/transport.ts'
import type { ChangeTracker } from './change-tracker.ts'
import { freezeLocal } from './frozen-local.ts'
import { freezeRemote, type RemoteStateWorld } from './frozen-remote.ts'
import type { FrozenState, LocalState } from './frozen-state.ts'
import { StateServer } from './state-server.ts'

export type FreezingWorld = RemoteStateWorld & {
  readonly random: Random
  readonly transport: Pick<Transport, 'handle'>
  readonly groupHere: (group: GroupId) => AnyGroup | null
  /** See `MemoryLeases.charge`. The transport charges the pages that cross nodes. */
  readonly charge: (bytes: number) => void
  /** Null without a backup schedule, because no further backup may follow. */
  readonly tracker: ChangeTracker | null
}

export class FrozenStates {
  readonly #world: FreezingWorld
  readonly #server: StateServer

  constructor(world: FreezingWorld) {
    this.#world = world
    this.#server = new StateServer(world.clock, world.random, (id) => this.#freezeHere(id))
    world.transport.handle(RequestKind.frozenState, (_from, body, respond) =>
      this.#server.serve(body, respond),
    )
  }

  freeze(id: GroupId): Promise<FrozenState> {
    return this.#freezeHere(id, this.#world.charge) ?? freezeRemote(this.#world, id)
  }

  async stop(): Promise<void> {
    await this.#server.stop()
    await this.#world.tracker?.stop()
  }

  /** Null if this node has no replica of the group. */
  #freezeHere(id: GroupId, charge?: FreezingWorld['charge']): Promise<FrozenState> | null {
    const { clock, tracker, groupHere } = this.#world
    const group = groupHere(id)
    if (group === null) return null
    const freeze = (): Promise<LocalState> => freezeLocal(group, clock, charge)
    return tracker === null ? freeze() : tracker.freeze(id, group.store, freeze)
  }
}
