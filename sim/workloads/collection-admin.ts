/**
 * Creates, alters and drops collections through random nodes. An acknowledged catalog change must be visible
 * on every node.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../src/base/bytes.ts'
import { type Clock, sleep } from '../../src/env/clock.ts'
import { shardId } from '../../src/state/tables/shard/shard-records.ts'
import type { MilvusClient } from '../cluster/milvus-client.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import type { SimRandom } from '../world/random.ts'
import {
  type CollectionShape,
  createRequest,
  indexRequest,
  ofCollection,
  PARTITION_NAMES,
} from './rows/row-messages.ts'

const PAUSE_MS = 50

export type AdminWorld = {
  readonly clock: Clock
  readonly nodes: readonly SimNode[]
  readonly milvus: MilvusClient
  /** Called with each new shard, so that the slot operator can target its slot. */
  readonly onShard: (shard: ByteString) => void
}

export class CollectionAdmin {
  readonly #world: AdminWorld
  readonly #prefix: string
  readonly #random: SimRandom
  #attempts = 0
  #isStopping = false

  /** `prefix` starts the name of each collection. */
  constructor(world: AdminWorld, prefix: string, random: SimRandom) {
    this.#world = world
    this.#prefix = prefix
    this.#random = random
  }

  /** Abandons unanswered requests, because an unrecoverable cluster never answers. */
  stop(): void {
    this.#isStopping = true
  }

  /**
   * Creates and loads a collection, with a second partition unless it has a partition key. Null if the
   * attempt failed.
   */
  async create(
    shape: CollectionShape,
    request: typeof createRequest = createRequest,
  ): Promise<{ readonly name: string; readonly id: number } | null> {
    // Each attempt uses a new name, because an unanswered one may still succeed.
    const name = `${this.#prefix}_${++this.#attempts}`
    if ((await this.#ask('CreateCollection', request(name, shape))) === null) return null
    if (!shape.isKeyed)
      await this.insist('CreatePartition', { ...ofCollection(name), partition_name: PARTITION_NAMES[1] })
    if (shape.isAutoId) await this.insist('CreateIndex', indexRequest(name))
    for (const field_name of shape.indexes ?? [])
      await this.insist('CreateIndex', { ...indexRequest(name, { index_type: 'INVERTED' }), field_name })
    await this.insist('LoadCollection', ofCollection(name))
    const described = await this.insist('DescribeCollection', { ...ofCollection(name), collectionID: '0' })
    if (described === null) return null
    const id = Number((described as { readonly collectionID: string }).collectionID)
    for (let number = 0; number < shape.shardCount; number++)
      this.#world.onShard(shardId({ collection: id, number }))
    return { name, id }
  }

  /** Retries an idempotent request until it succeeds. Null if the workload is stopping. */
  async insist(method: string, request: object): Promise<object | null> {
    while (!this.#isStopping) {
      const reply = await this.#ask(method, request)
      if (reply !== null) return reply
      await sleep(this.#world.clock, PAUSE_MS)
    }
    return null
  }

  async #ask(method: string, request: object): Promise<object | null> {
    const { milvus, nodes } = this.#world
    const answer = await milvus.call<object>(this.#random.pick(nodes), method, request, (reply) => reply)
    assert(answer.kind !== 'notThere', `${method} of an existing collection: ${JSON.stringify(answer)}`)
    return answer.kind === 'done' ? answer.reply : null
  }
}
