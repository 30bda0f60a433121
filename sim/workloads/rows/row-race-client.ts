/**
 * Races upserts, partial upserts and conditional deletes of one row through different nodes, then reads the row. Each race uses a new
 * key, so a write of unknown outcome cannot disturb a later one. Every write has a request id, and some are sent twice.
 */
import assert from 'node:assert/strict'
import { sleep } from '../../../src/env/clock.ts'
import { isSerializable, type RaceOutcome, type RaceWrite } from '../../checkers/row-race-oracle.ts'
import type { SimRandom } from '../../world/random.ts'
import type { AdminWorld } from '../collection-admin.ts'
import { CollectionWorkload } from '../collection-workload.ts'
import {
  createRequest,
  deleteWhereRequest,
  longsOf,
  ofCollection,
  queryRequest,
  updateRequest,
} from './row-messages.ts'

const SIDES = ['left', 'right'] as const
/** Serves the deletes by `right`. */
const COMPOUND_INDEX = { key: 'compound_index.[["right"],["left"]]', value: 'true' }
const INITIAL = 1
const WRITES_MAX = 5
const STAGGER_MS_MAX = 10
const PAUSE_MS_MAX = 500
/** The probability of a compaction in each race. Compaction rewrites the records that conflict detection reads. */
const COMPACTION_SHARE = 0.2

export class RowRaceClient extends CollectionWorkload {
  #serial = 0
  readonly done: Promise<void>

  constructor(world: AdminWorld, random: SimRandom) {
    super(world, 'races', random)
    this.done = this.#run()
  }

  async #run(): Promise<void> {
    const { clock, milvus, nodes } = this.world
    const shape = {
      shardCount: this.random.between(1, 2),
      isKeyed: false,
      isAutoId: false,
      counters: SIDES,
      indexes: ['left'],
    }
    let collection: { readonly name: string; readonly id: number } | null = null
    for (let key = 0; !this.isStopping; key++) {
      await sleep(clock, this.random.next() * PAUSE_MS_MAX)
      collection ??= await this.admin.create(shape, (name) => ({
        ...createRequest(name, shape),
        properties: [COMPOUND_INDEX],
      }))
      if (collection === null) continue
      const compaction = { ...ofCollection(collection.name), collectionID: String(collection.id) }
      if (this.random.chance(COMPACTION_SHARE))
        await milvus.call(this.random.pick(nodes), 'ManualCompaction', compaction, () => null)
      if (!this.isStopping) await this.#race(collection.name, key)
    }
  }

  async #race(name: string, key: number): Promise<void> {
    const [created] = await this.#send(name, key, { kind: 'upsert', value: INITIAL })
    if (created?.count !== 1) return
    const writes = Array.from({ length: this.random.between(2, WRITES_MAX) }, (_, at): RaceWrite => {
      const kind = this.random.pick(['upsert', 'partialUpsert', 'partialUpsert', 'deleteIf'] as const)
      return { kind, side: this.random.pick(SIDES), value: kind === 'deleteIf' ? INITIAL : INITIAL + 1 + at }
    })
    const outcomes = (await Promise.all(writes.map((write) => this.#send(name, key, write)))).flat()
    const { milvus, nodes } = this.world
    const request = { ...queryRequest(name, null), expr: `id == ${key}`, output_fields: SIDES }
    const answer = await milvus.call(this.random.pick(nodes), 'Query', request, ({ fields_data }) =>
      SIDES.flatMap((side) => longsOf(fields_data, side)),
    )
    if (answer.kind !== 'done') return
    const [left, right] = answer.reply
    const after = left === undefined || right === undefined ? null : { left, right }
    assert(
      isSerializable({ left: INITIAL, right: INITIAL }, outcomes, after),
      `no order of the writes to row ${key} leaves ${JSON.stringify(after)}: ${JSON.stringify(outcomes)}`,
    )
  }

  /** Sends one write and returns its outcome, or an empty array if the write was refused. */
  async #send(name: string, key: number, write: RaceWrite): Promise<readonly RaceOutcome[]> {
    const { clock, milvus, nodes } = this.world
    await sleep(clock, this.random.next() * STAGGER_MS_MAX)
    const serial = ++this.#serial
    const { kind, value } = write
    const counters = kind === 'upsert' ? { left: value, right: value } : { [write.side]: value }
    // The arithmetic hides the primary key from the planner, so the read uses the counter's index.
    const id = key % 2 === 0 ? 'id' : 'id + 0'
    const [method, request] =
      kind === 'deleteIf'
        ? ['Delete', deleteWhereRequest(name, `${id} == ${key} and ${write.side} == ${value}`)]
        : ['Upsert', updateRequest(name, [key, serial], counters, kind === 'partialUpsert')]
    const answer = await milvus.callWithId(nodes, String(serial), method, request, ({ delete_cnt }) =>
      Number(delete_cnt),
    )
    if (answer.kind === 'done') return [{ write, count: answer.reply }]
    return answer.kind === 'unknown' ? [{ write, count: null }] : []
  }
}
