/** The snapshot workload of a whole-cluster seed: snapshots, restores, cancels and drops in a loop, under every fault. */
import { sleep } from '../../src/env/clock.ts'
import type { SimObjectStore } from '../object-store/object-store.ts'
import type { SimRandom } from '../world/random.ts'
import type { AdminWorld } from './collection-admin.ts'
import { ofCollection } from './rows/row-messages.ts'
import { hasEnded, SnapshotUser, UserStopped } from './snapshot-user.ts'

const TIMEOUT_MS = 8_000
const PAUSE_MS_MAX = 6_000
const CANCEL_SHARE = 0.2

export class SnapshotClient {
  readonly #world: AdminWorld
  readonly #random: SimRandom
  readonly #user: SnapshotUser
  #hasSnapshots = false
  readonly done: Promise<void>

  constructor(world: AdminWorld, random: SimRandom) {
    this.#world = world
    this.#random = random
    this.#user = new SnapshotUser(world, random, TIMEOUT_MS)
    this.done = this.#run().catch((error: unknown) => {
      if (!(error instanceof UserStopped)) throw error
    })
  }

  stop(): void {
    this.#user.stop()
  }

  /** For a healed cluster: ends every job, drops every snapshot, and resolves when garbage collection has emptied the store. */
  async cleanUp(bucket: SimObjectStore): Promise<void> {
    // Skip the cleanup if the cluster stayed at version 1, which refuses every snapshot operation.
    if (!this.#hasSnapshots) return
    const user = new SnapshotUser(this.#world, this.#random, TIMEOUT_MS)
    await user.until(async () => {
      await user.insist(async (api) => {
        for (const job of await api.jobs()) if (!hasEnded(job)) await api.cancel(job.id)
        for (const snapshot of await api.list(null)) await api.drop(snapshot)
        await api.collectGarbage(false)
      })
      return bucket.names().length === 0 ? true : null
    })
  }

  async #run(): Promise<void> {
    const user = this.#user
    const random = this.#random
    await user.createCollection(random.between(1, 3))
    for (;;) {
      for (let writes = random.below(5); writes > 0; writes--) await user.insert()
      const snapshot = await user.snapshot()
      this.#hasSnapshots = true
      await user.deleteSome()
      if (random.chance(0.5)) await user.compact()
      const id = await user.restore(snapshot)
      if (random.chance(CANCEL_SHARE)) await user.attempt((api) => api.cancel(id))
      await user.insert()
      const { collection } = await user.checkRestore(id, snapshot)
      await user.admin.insist('DropCollection', ofCollection(collection))
      await user.insist((api) => api.drop(snapshot.ref))
      await sleep(this.#world.clock, random.next() * PAUSE_MS_MAX)
    }
  }
}
