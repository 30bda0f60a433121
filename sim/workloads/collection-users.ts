/**
 * The collection workloads of one run: the manager of the collections, and the clients that read and write
 * their rows.
 */

import type { ByteString } from '../../src/base/bytes.ts'
import type { Clock } from '../../src/env/clock.ts'
import { MilvusClient } from '../cluster/milvus-client.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import type { SimRandom } from '../world/random.ts'
import { AutoIdClient, type AutoIdWorkload } from './auto-id-client.ts'
import { CollectionClient, type CollectionWorkload } from './collection-client.ts'
import { CollectionManager } from './collection-manager.ts'
import { LongValueClient } from './long-value-client.ts'
import { RenamingClient } from './renaming-client.ts'
import { RowRaceClient } from './rows/row-race-client.ts'
import { RowUpdateClient } from './rows/row-update-client.ts'
import { SnapshotClient } from './snapshot-client.ts'
import { TextClient } from './text-client.ts'

export type CollectionUsersWorld = {
  /** Creates the clock of a new client host. */
  readonly clock: () => Clock
  readonly nodes: readonly SimNode[]
  readonly nowMs: () => number
  readonly onShard: (shard: ByteString) => void
}

export type CollectionUsersWorkload = CollectionWorkload & { readonly autoIds: AutoIdWorkload }

export class CollectionUsers {
  readonly #manager: CollectionManager
  readonly #clients: readonly CollectionClient[]
  readonly #autoIds: AutoIdClient
  readonly #renaming: RenamingClient
  readonly #races: RowRaceClient
  readonly #updates: RowUpdateClient
  readonly #texts: TextClient
  readonly #longValues: LongValueClient
  readonly snapshots: SnapshotClient
  readonly done: Promise<unknown>

  constructor(world: CollectionUsersWorld, workload: CollectionUsersWorkload, random: SimRandom) {
    const { nodes, nowMs, onShard } = world
    const { clients, pauseMsMax, requestTimeoutMs, unknownWritesMax } = workload
    const place = (name: string): { readonly clock: Clock; readonly milvus: MilvusClient } => {
      const clock = world.clock()
      return { clock, milvus: new MilvusClient(clock, random.fork(`${name}-latency`), requestTimeoutMs) }
    }
    this.#manager = new CollectionManager(
      { ...place('keeper'), nodes, nowMs, onShard },
      unknownWritesMax,
      random.fork('keeper'),
    )
    let serial = 0
    const nextSerial = (): number => ++serial
    this.#clients = Array.from({ length: clients }, (_, at) => {
      const name = `v${at + 1}`
      const own = { ...place(name), nodes, manager: this.#manager, nextSerial }
      return new CollectionClient(name, own, pauseMsMax, random.fork(name))
    })
    const autoIds = { ...place('auto-ids'), nodes, onShard, nextSerial }
    this.#autoIds = new AutoIdClient(autoIds, workload.autoIds, random.fork('auto-ids'))
    this.#renaming = new RenamingClient({ ...place('renaming'), nodes, onShard }, random.fork('renaming'))
    this.#races = new RowRaceClient({ ...place('races'), nodes, onShard }, random.fork('races'))
    this.snapshots = new SnapshotClient({ ...place('snapshots'), nodes, onShard }, random.fork('snapshots'))
    this.#updates = new RowUpdateClient({ ...place('updates'), nodes, onShard }, random.fork('updates'))
    this.#texts = new TextClient({ ...place('texts'), nodes, onShard }, random.fork('texts'))
    this.#longValues = new LongValueClient(
      { ...place('long-values'), nodes, onShard },
      random.fork('long-values'),
    )
    const all = [
      this.#longValues,
      this.snapshots,
      this.#races,
      this.#updates,
      this.#texts,
      this.#manager,
      this.#autoIds,
      this.#renaming,
      ...this.#clients,
    ]
    this.done = Promise.all(all.map(({ done }) => done))
  }

  get answered(): number {
    const { collections } = this.#manager
    return collections.reduce((sum, { history }) => sum + history.answered, this.#autoIds.answered)
  }

  stop(): void {
    this.#manager.stop()
    this.#autoIds.stop()
    this.#renaming.stop()
    this.snapshots.stop()
    this.#races.stop()
    this.#updates.stop()
    this.#texts.stop()
    this.#longValues.stop()
    for (const client of this.#clients) client.stop()
  }

  /** Resolves once each of the nodes has returned all rows. */
  async readAll(nodes: readonly SimNode[]): Promise<void> {
    const readers = this.#clients
    await Promise.all([
      ...nodes.map((node, at) => readers[at % readers.length]?.readAll(node)),
      ...nodes.map((node) => this.#autoIds.readAll(node)),
    ])
  }

  check(): void {
    for (const { name, history } of this.#manager.collections) history.check(name)
  }

  timeline(lines: number): string {
    return this.#manager.collections
      .map(({ name, id, history }) => `-- collection ${id}, ${name}\n${history.timeline(lines)}`)
      .join('\n')
  }
}
