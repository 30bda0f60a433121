/**
 * Manages the collections that clients use, one at a time: creates one, occasionally releases and reloads it,
 * and eventually drops it.
 */
import { sleep } from '../../src/env/clock.ts'
import type { SimRandom } from '../world/random.ts'
import type { AdminWorld } from './collection-admin.ts'
import { CollectionWorkload } from './collection-workload.ts'
import { RowHistory } from './rows/row-history.ts'
import { ofCollection } from './rows/row-messages.ts'

const POLL_INTERVAL_MS = 1_000
const RELOAD_SHARE = 0.05
const DROP_SHARE = 0.03

export type UsedCollection = {
  readonly name: string
  readonly id: number
  readonly shardCount: number
  readonly keyCount: number
  /** The collection has a partition key. */
  readonly isKeyed: boolean
  readonly history: RowHistory
  /** The collection is dropped or about to be, so later replies are not checked. */
  isOver: boolean
}

export type ManagerWorld = AdminWorld & { readonly nowMs: () => number }

export class CollectionManager extends CollectionWorkload<ManagerWorld> {
  readonly #unknownWritesMax: number
  readonly collections: UsedCollection[] = []
  readonly done: Promise<void>

  constructor(world: ManagerWorld, unknownWritesMax: number, random: SimRandom) {
    super(world, 'rows', random)
    this.#unknownWritesMax = unknownWritesMax
    this.done = this.#run()
  }

  /** The collection that clients currently use; null if there is none at the moment. */
  get current(): UsedCollection | null {
    const last = this.collections.at(-1)
    return last === undefined || last.isOver ? null : last
  }

  async #run(): Promise<void> {
    while (!this.isStopping) {
      const { current } = this
      if (current === null) await this.#create()
      else if (this.random.chance(DROP_SHARE) || current.history.unknownWrites > this.#unknownWritesMax)
        await this.#drop(current)
      else if (this.random.chance(RELOAD_SHARE)) await this.#reload(current)
      await sleep(this.world.clock, this.random.next() * POLL_INTERVAL_MS)
    }
  }

  async #create(): Promise<void> {
    const shardCount = this.random.pick([1, 1, 2, 3])
    const isKeyed = this.random.chance(0.5)
    const created = await this.admin.create({ shardCount, isKeyed, isAutoId: false })
    if (created === null) return
    const keyCount = 3 + 2 * shardCount
    const history = new RowHistory(shardCount, keyCount, this.world.nowMs)
    this.collections.push({ ...created, shardCount, keyCount, isKeyed, history, isOver: false })
  }

  async #drop(collection: UsedCollection): Promise<void> {
    collection.isOver = true
    await this.admin.insist('DropCollection', ofCollection(collection.name))
  }

  async #reload({ name }: UsedCollection): Promise<void> {
    await this.admin.insist('ReleaseCollection', ofCollection(name))
    await this.admin.insist('LoadCollection', ofCollection(name))
  }
}
