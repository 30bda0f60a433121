/** Freezes group states for backups: any group for a backup that runs here, and local groups for other nodes. */
import type { GroupId } from '../../base/ids.ts'
import type { Random } from '../../env/random.ts'
import type { AnyGroup } from '../../replica/group-factory.ts'
import { RequestKind } from '../../replica/request-kinds.ts'
import type { Transport } from '../../replica/transport/transport.ts'
import { freezeElsewhere, type LenderWorld } from './frozen-elsewhere.ts'
import { freezeHere } from './frozen-here.ts'
import type { FrozenState } from './frozen-state.ts'
import { StateLender } from './state-lender.ts'

export type FreezingWorld = LenderWorld & {
  readonly random: Random
  readonly transport: Pick<Transport, 'handle'>
  readonly groupHere: (group: GroupId) => AnyGroup | null
}

export class FrozenStates {
  readonly #world: FreezingWorld
  readonly #lender: StateLender

  constructor(world: FreezingWorld) {
    this.#world = world
    this.#lender = new StateLender(world.clock, world.random, world.groupHere)
    world.transport.handle(RequestKind.frozenState, (_from, body, respond) =>
      this.#lender.serve(body, respond),
    )
  }

  freeze(id: GroupId): Promise<FrozenState> {
    const group = this.#world.groupHere(id)
    return group === null ? freezeElsewhere(this.#world, id) : freezeHere(group, this.#world.clock)
  }

  stop(): Promise<void> {
    return this.#lender.stop()
  }
}
