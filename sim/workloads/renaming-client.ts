/**
 * Repeatedly renames one collection through random nodes. Names are never reused. Once a rename is
 * acknowledged, no node may accept a write or serve a strong read under the old name, however stale its
 * catalog.
 */
import assert from 'node:assert/strict'
import { sleep } from '../../src/env/clock.ts'
import type { MilvusAnswer } from '../cluster/milvus-client.ts'
import type { SimRandom } from '../world/random.ts'
import type { AdminWorld } from './collection-admin.ts'
import { CollectionWorkload } from './collection-workload.ts'
import { deleteRequest, queryRequest, renameRequest, writeRequest } from './rows/row-messages.ts'

const PAUSE_MS_MAX = 4_000

export class RenamingClient extends CollectionWorkload {
  #name: string | null = null
  #renames = 0
  readonly done: Promise<void>

  constructor(world: AdminWorld, random: SimRandom) {
    super(world, 'unnamed', random)
    this.done = this.#run()
  }

  async #run(): Promise<void> {
    const shape = { shardCount: 1, isKeyed: true, isAutoId: false }
    while (!this.isStopping) {
      if (this.#name === null) this.#name = (await this.admin.create(shape))?.name ?? null
      else await this.#rename(this.#name)
      if (!this.isStopping) await sleep(this.world.clock, this.random.next() * PAUSE_MS_MAX)
    }
  }

  async #rename(before: string): Promise<void> {
    const after = `renamed_${this.#renames}`
    const { kind } = await this.#ask('RenameCollection', renameRequest(before, after))
    // `notThere` means that an earlier attempt has already renamed it.
    if ((kind !== 'done' && kind !== 'notThere') || this.isStopping) return
    this.#name = after
    this.#renames += 1
    const uses = {
      Insert: writeRequest(before, '', [[1, this.#renames]]),
      Delete: deleteRequest(before, [1]),
      Query: queryRequest(before, null),
    }
    await Promise.all(
      Object.entries(uses).map(async ([method, request]) => {
        const answer = await this.#ask(method, request)
        assert(answer.kind !== 'done', `${method} succeeded under the name ${before}, which no longer exists`)
      }),
    )
  }

  #ask(method: string, request: object): Promise<MilvusAnswer<null>> {
    const { milvus, nodes } = this.world
    return milvus.call(this.random.pick(nodes), method, request, () => null)
  }
}
