/**
 * Races array operations on one row through different nodes, and renews rows whose `ttl_field` has passed while the leader deletes
 * them. Some rounds also delete by key while the collection is released, and index a JSON path. Each round uses new keys, so a
 * write of unknown outcome cannot disturb a later round.
 */
import assert from 'node:assert/strict'
import { sleep } from '../../../src/env/clock.ts'
import type { FieldDataMessage } from '../../../src/milvus/messages.ts'
import { unpackLongs } from '../../../src/milvus/packed.ts'
import { type ArrayWrite, arrayViolation } from '../../checkers/array-oracle.ts'
import type { MilvusAnswer } from '../../cluster/milvus-client.ts'
import type { SimRandom } from '../../world/random.ts'
import type { AdminWorld } from '../collection-admin.ts'
import { CollectionWorkload } from '../collection-workload.ts'
import {
  deleteWhereRequest,
  expiryRequest,
  itemsRequest,
  jsonIndexRequest,
  longsOf,
  ofCollection,
  PARTITION_NAMES,
  queryRequest,
} from './row-messages.ts'
import type { Row } from './row-model.ts'

const INITIAL = [1, 2, 3]
const WRITES_MAX = 4
const STAGGER_MS_MAX = 10
const PAUSE_MS_MAX = 1_000
/** Expiry times in microseconds since 1970, so far in the past or future that no simulated clock error matters. */
const PAST = 1n
const FUTURE = 200_000_000_000_000_000n
const RENEW_SHARE = 0.7
const RELEASE_SHARE = 0.2

type Columns = { readonly fields_data: readonly FieldDataMessage[] }

export class RowUpdateClient extends CollectionWorkload {
  /** Whether each key must be visible. A key whose renewal had an unknown outcome has no entry. */
  readonly #isVisible = new Map<number, boolean>()
  #serial = 0
  readonly done: Promise<void>

  constructor(world: AdminWorld, random: SimRandom) {
    super(world, 'updates', random)
    this.done = this.#run()
  }

  async #run(): Promise<void> {
    const shape = {
      shardCount: this.random.between(1, 2),
      isKeyed: false,
      isAutoId: false,
      hasItemsAndExpiry: true,
    }
    let name: string | undefined
    for (let key = 0; !this.isStopping; key += 3) {
      await sleep(this.world.clock, this.random.next() * PAUSE_MS_MAX)
      name ??= (await this.admin.create(shape))?.name
      if (name === undefined) continue
      await Promise.all([this.#raceArray(name, key), this.#expire(name, key + 1)])
      if (!this.random.chance(RELEASE_SHARE)) continue
      if (!this.isStopping) await this.#deleteWhileReleased(name, key + 2)
      if (!this.isStopping) await this.#indexJsonPaths(name)
    }
  }

  /**
   * Deletes a row while the collection is released. The delete names a random partition, and must remove the row only if
   * that is the row's partition. The next round checks the result.
   */
  async #deleteWhileReleased(name: string, key: number): Promise<void> {
    const { milvus, nodes } = this.world
    const [, partition] = PARTITION_NAMES
    if ((await this.#upsert(itemsRequest(name, partition, this.#row(key), 'replace', INITIAL))) !== 'done')
      return
    await this.admin.insist('ReleaseCollection', ofCollection(name))
    // Without a quorum, the release, the delete and its resend would each wait for their refusal, and outlast the run.
    if (this.isStopping) return
    const named = this.random.pick(PARTITION_NAMES)
    const request = { ...deleteWhereRequest(name, `id in [${key}]`), partition_name: named }
    const { kind } = await milvus.callWithId(nodes, String(++this.#serial), 'Delete', request, () => null)
    if (named !== partition || kind !== 'unknown')
      this.#isVisible.set(key, named !== partition || kind !== 'done')
    await this.admin.insist('LoadCollection', ofCollection(name))
  }

  /**
   * Creates indexes on two JSON paths. The second may be refused only because the cluster version is too low; the Milvus
   * client fails the run on other errors.
   */
  async #indexJsonPaths(name: string): Promise<void> {
    const { milvus, nodes } = this.world
    if ((await this.admin.insist('CreateIndex', jsonIndexRequest(name, 'a'))) === null) return
    const request = jsonIndexRequest(name, this.random.pick(['b', 'c']))
    await milvus.call(this.random.pick(nodes), 'CreateIndex', request, () => null)
  }

  async #raceArray(name: string, key: number): Promise<void> {
    const [, partition] = PARTITION_NAMES
    if ((await this.#upsert(itemsRequest(name, partition, this.#row(key), 'replace', INITIAL))) !== 'done')
      return
    const writes = await Promise.all(
      Array.from({ length: this.random.between(2, WRITES_MAX) }, async (_, at): Promise<ArrayWrite> => {
        const operation = this.random.pick(['append', 'append', 'remove'] as const)
        const item = operation === 'append' ? INITIAL.length + 1 + at : this.random.pick(INITIAL)
        await sleep(this.world.clock, this.random.next() * STAGGER_MS_MAX)
        return {
          operation,
          item,
          outcome: await this.#upsert(itemsRequest(name, '', this.#row(key), operation, [item])),
        }
      }),
    )
    const request = { ...queryRequest(name, partition), expr: `id == ${key}`, output_fields: ['items'] }
    const answer = await this.#query(request, ({ fields_data }) => {
      const [row] =
        fields_data.find(({ field_name }) => field_name === 'items')?.scalars?.array_data?.data ?? []
      return row === undefined
        ? null
        : Array.from(unpackLongs(row.long_data?.data ?? new Uint8Array()), Number)
    })
    if (answer.kind !== 'done') return
    assert(answer.reply !== null, `row ${key} left its partition: ${JSON.stringify(writes)}`)
    assert.equal(
      arrayViolation(INITIAL, writes, answer.reply),
      null,
      `row ${key} has ${answer.reply.join()} after ${JSON.stringify(writes)}`,
    )
  }

  async #expire(name: string, key: number): Promise<void> {
    if ((await this.#upsert(expiryRequest(name, this.#row(key), PAST))) !== 'done') return
    this.#isVisible.set(key, false)
    if (this.random.chance(RENEW_SHARE)) {
      await sleep(this.world.clock, this.random.next() * PAUSE_MS_MAX)
      const outcome = await this.#upsert(expiryRequest(name, this.#row(key), FUTURE))
      if (outcome === 'unknown') this.#isVisible.delete(key)
      else this.#isVisible.set(key, outcome === 'done')
    }
    const answer = await this.#query(
      queryRequest(name, null),
      ({ fields_data }) => new Set(longsOf(fields_data, 'id')),
    )
    if (answer.kind !== 'done') return
    for (const [one, isVisible] of this.#isVisible)
      assert.equal(
        answer.reply.has(one),
        isVisible,
        `row ${one} ${isVisible ? 'was renewed but is gone' : 'has expired but is visible'}`,
      )
  }

  /** Returns a row with a unique serial, so that the check of the stored rows can detect a write that was applied twice. */
  #row(key: number): Row {
    return [key, ++this.#serial]
  }

  async #upsert(request: object): Promise<ArrayWrite['outcome']> {
    // Without a quorum each write takes up to 20 s, so the rest of a round would outlast the run.
    if (this.isStopping) return 'refused'
    const { milvus, nodes } = this.world
    const { kind } = await milvus.callWithId(nodes, String(++this.#serial), 'Upsert', request, () => null)
    return kind === 'notThere' ? 'refused' : kind
  }

  #query<Reply>(request: object, read: (reply: Columns) => Reply): Promise<MilvusAnswer<Reply>> {
    return this.world.milvus.call(this.random.pick(this.world.nodes), 'Query', request, read)
  }
}
