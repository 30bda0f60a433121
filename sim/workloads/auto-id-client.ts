/**
 * Fills an autoID collection with many small, often concurrent inserts, so that one shard gets hundreds of
 * records, and deletes some rows. It periodically reads all rows from a random node, and checks them with
 * checkers/auto-id-oracle.ts.
 */
import assert from 'node:assert/strict'
import { sleep } from '../../src/env/clock.ts'
import { AutoIdOracle } from '../checkers/auto-id-oracle.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import type { SimRandom } from '../world/random.ts'
import type { AdminWorld } from './collection-admin.ts'
import { CollectionWorkload } from './collection-workload.ts'
import {
  deleteRequest,
  insertRequest,
  queryRequest,
  readKeysReply,
  readQueryReply,
  readSearchReply,
  searchRequest,
} from './rows/row-messages.ts'
import { distanceTo, PARTITIONS, vectorOfSerial } from './rows/row-model.ts'

const READ_SHARE = 0.1
const SEARCH_SHARE = 0.3
/** The number of searches per node at the end of a run, which test the indexes that remain after all faults. */
const LAST_SEARCHES = 10
const HITS_MAX = 8
const DELETE_SHARE = 0.15
const REQUEST_ID_SHARE = 0.3
const ROWS_MAX = 3
const DELETED_MAX = 100
/** The maximum number of rows written. Every read returns all rows, so more rows would cost time and add little coverage. */
const WRITTEN_MAX = 2_000
const PERSISTENT_PAUSE_MS = 50

export type AutoIdWorkload = {
  /** The maximum number of concurrent writes. */
  readonly burstMax: number
  readonly pauseMsMax: number
}

export type AutoIdWorld = AdminWorld & { readonly nextSerial: () => number }

export class AutoIdClient extends CollectionWorkload<AutoIdWorld> {
  readonly #workload: AutoIdWorkload
  readonly #oracle = new AutoIdOracle()
  #name: string | null = null
  #written = 0
  readonly done: Promise<void>

  constructor(world: AutoIdWorld, workload: AutoIdWorkload, random: SimRandom) {
    super(world, 'auto', random)
    this.#workload = workload
    this.done = this.#run()
  }

  get answered(): number {
    return this.#oracle.acknowledged + this.#oracle.reads
  }

  /** Reads all rows from `node`, retrying until it answers. */
  async readAll(node: SimNode): Promise<void> {
    while (this.#name !== null && !(await this.#read(this.#name, node)))
      await sleep(this.world.clock, PERSISTENT_PAUSE_MS)
    for (let count = 0; this.#name !== null && count < LAST_SEARCHES; count++)
      await this.#search(this.#name, node)
  }

  async #run(): Promise<void> {
    const { pauseMsMax, burstMax } = this.#workload
    while (!this.isStopping) {
      this.#name ??=
        (await this.admin.create({ shardCount: 1, isKeyed: false, isAutoId: true }))?.name ?? null
      if (this.#name !== null) await this.#use(this.#name, this.random.between(1, burstMax))
      await sleep(this.world.clock, this.random.next() * pauseMsMax)
    }
  }

  async #use(name: string, burst: number): Promise<void> {
    const { nodes } = this.world
    const node = this.random.pick(nodes)
    if (this.random.chance(READ_SHARE)) await this.#read(name, node)
    else if (this.random.chance(SEARCH_SHARE)) await this.#search(name, node)
    else if (this.random.chance(DELETE_SHARE)) await this.#delete(name, node)
    else if (this.#written < WRITTEN_MAX)
      await Promise.all(Array.from({ length: burst }, () => this.#write(name, this.random.pick(nodes))))
  }

  async #write(name: string, node: SimNode): Promise<void> {
    const count = this.random.between(1, ROWS_MAX)
    // Multiples of `PARTITIONS` put all rows in the first partition.
    const serials = Array.from({ length: count }, () => this.world.nextSerial() * PARTITIONS)
    this.#written += count
    this.#oracle.write(serials)
    const request = insertRequest(name, serials)
    const { milvus, nodes } = this.world
    const answer = await (this.random.chance(REQUEST_ID_SHARE)
      ? milvus.callWithId(nodes, serials.join(), 'Insert', request, readKeysReply)
      : milvus.call(node, 'Insert', request, readKeysReply))
    if (answer.kind === 'done') this.#oracle.written(serials, answer.reply)
    else if (answer.kind !== 'unknown') this.#oracle.refused(serials)
  }

  async #delete(name: string, node: SimNode): Promise<void> {
    const keys = this.random.shuffle([...this.#oracle.keys]).slice(0, this.random.between(1, DELETED_MAX))
    if (keys.length === 0) return
    this.#oracle.delete(keys)
    const answer = await this.world.milvus.call(node, 'Delete', deleteRequest(name, keys), () => null)
    if (answer.kind === 'done') this.#oracle.deleted(keys)
  }

  /** Runs a search, and checks that no row nearer than the last hit is missing, whichever indexes exist. */
  async #search(name: string, node: SimNode): Promise<void> {
    const near = vectorOfSerial(this.random.below(1_000))
    const limit = this.random.between(1, HITS_MAX)
    const answered = this.#oracle.read()
    const request = searchRequest(name, null, near, limit)
    const answer = await this.world.milvus.call(node, 'Search', request, readSearchReply)
    if (answer.kind !== 'done') return
    const { rows, scores } = answer.reply
    for (const [at, [, serial]] of rows.entries()) {
      assert.equal(scores[at], distanceTo(near, serial), `the score of row ${serial}`)
      assert(
        at === 0 || (scores[at] as number) >= (scores[at - 1] as number),
        'hits must be sorted by distance',
      )
    }
    const bound = rows.length < limit ? Number.POSITIVE_INFINITY : (scores.at(-1) as number)
    answered(rows, (serial) => distanceTo(near, serial) < bound)
  }

  /** False when there was no answer. */
  async #read(name: string, node: SimNode): Promise<boolean> {
    const answered = this.#oracle.read()
    const answer = await this.world.milvus.call(node, 'Query', queryRequest(name, null), readQueryReply)
    if (answer.kind !== 'done') return false
    answered(answer.reply)
    return true
  }
}
