/** The base of the clients that create their own collections and use them in a loop until they are stopped. */
import type { SimRandom } from '../world/random.ts'
import { type AdminWorld, CollectionAdmin } from './collection-admin.ts'

export abstract class CollectionWorkload<World extends AdminWorld = AdminWorld> {
  /** Resolves after `stop`, once the loop has ended. */
  abstract readonly done: Promise<void>
  protected readonly world: World
  protected readonly random: SimRandom
  protected readonly admin: CollectionAdmin
  protected isStopping = false

  /** `prefix` starts the name of each collection. */
  constructor(world: World, prefix: string, random: SimRandom) {
    this.world = world
    this.random = random
    this.admin = new CollectionAdmin(world, prefix, random)
  }

  stop(): void {
    this.isStopping = true
    this.admin.stop()
  }
}
