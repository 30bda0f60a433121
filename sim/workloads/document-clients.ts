/**
 * Writers replace documents with atomic commits through random nodes, and a reader compares keys, rows and jobs
 * (checkers/document-oracle.ts). Some commits carry a request ID and are sent again, and some end with a command that fails.
 *
 * Some seeds create the collection without a hash tag, so that slot moves separate its rows from the keys.
 */
import assert from 'node:assert/strict'
import { type Clock, sleep } from '../../src/env/clock.ts'
import { randomHex } from '../../src/env/random.ts'
import { internalCommand } from '../../src/redis/data-request.ts'
import type { MemberResult } from '../../src/server/tables/commits/member-results.ts'
import type { Reply } from '../../src/state/keys/reply.ts'
import { ABSENT_REVISION } from '../../src/state/keys/transactions/atomic-outcome.ts'
import { ConsistencyLevel } from '../../src/state/tables/request/read-plans.ts'
import {
  DOCUMENTS,
  DocumentOracle,
  type Job,
  type KeyState,
  NO_VERSION,
} from '../checkers/document-oracle.ts'
import type { AtomicCommit } from '../cluster/milvus-client.ts'
import { type MilvusAnswer, MilvusClient } from '../cluster/milvus-client.ts'
import type { SimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import { createSimClock } from '../world/clock.ts'
import type { SimRandom } from '../world/random.ts'
import { CollectionAdmin } from './collection-admin.ts'
import {
  commandsOnly,
  createTaggedRequest,
  documentKey,
  JOBS_KEY,
  keyStateOf,
  READ_KEYS,
  replaceRequest,
} from './document-messages.ts'
import { createRequest, readSearchReply, searchRequest } from './rows/row-messages.ts'

const WRITERS = 3
const TIMEOUT_MS = 4_000
const WRITE_PAUSE_MS_MAX = 1_500
const SEARCH_PAUSE_MS_MAX = 500
const AUDIT_PAUSE_MS_MAX = 4_000
const RETRY_MS = 50
const UNTAGGED_SHARE = 0.3
const FAILING_SHARE = 0.1
const REQUEST_ID_SHARE = 0.5
/** The share of answered commits with a request ID that are sent again, as if the reply had been lost. */
const RESEND_SHARE = 0.3
const SENDS_MAX = 5
/** The search limit. It exceeds the number of rows, so a search returns all of them. */
const SEARCH_LIMIT = 64

export class DocumentClients {
  readonly done: Promise<unknown>
  readonly oracle = new DocumentOracle()
  readonly #nodes: readonly SimNode[]
  readonly #clock: Clock
  readonly #random: SimRandom
  readonly #milvus: MilvusClient
  readonly #admin: CollectionAdmin
  readonly #pace: number
  #collection: string | null = null
  #serial = NO_VERSION
  #isStopping = false

  /** `onKey` receives the keys and shards whose slots the operator should move. `pace` scales all pauses between requests. */
  constructor({ nodes, scheduler, random }: SimCluster, onKey: (key: string) => void = () => {}, pace = 1) {
    this.#pace = pace
    this.#nodes = nodes
    this.#clock = createSimClock(scheduler)
    this.#random = random.fork('document clients')
    this.#milvus = new MilvusClient(this.#clock, this.#random.fork('latency'), TIMEOUT_MS)
    const world = { clock: this.#clock, nodes, milvus: this.#milvus, onShard: onKey }
    this.#admin = new CollectionAdmin(world, 'documents', this.#random.fork('admin'))
    onKey(JOBS_KEY)
    this.done = this.#run()
  }

  stop(): void {
    this.#isStopping = true
    this.#admin.stop()
  }

  /** Checks the documents through every node of a healed cluster. */
  async verify(): Promise<void> {
    for (const node of this.#collection === null ? [] : this.#nodes)
      while (!(await this.#audit(() => node))) await sleep(this.#clock, RETRY_MS)
  }

  async #run(): Promise<void> {
    const shape = { shardCount: 1, isKeyed: this.#random.chance(0.5), isAutoId: false }
    const request = this.#random.chance(UNTAGGED_SHARE) ? createRequest : createTaggedRequest
    while (this.#collection === null && !this.#isStopping) {
      await sleep(this.#clock, this.#random.next() * WRITE_PAUSE_MS_MAX * this.#pace)
      this.#collection = (await this.#admin.create(shape, request))?.name ?? null
    }
    await Promise.all([
      ...Array.from({ length: WRITERS }, () => this.#repeat(WRITE_PAUSE_MS_MAX, () => this.#replace())),
      this.#repeat(SEARCH_PAUSE_MS_MAX, () => this.#search(this.#anyNode(), this.#random.chance(0.5))),
      this.#repeat(AUDIT_PAUSE_MS_MAX, () => this.#audit(() => this.#anyNode())),
    ])
  }

  async #repeat(pauseMsMax: number, step: () => Promise<unknown>): Promise<void> {
    while (!this.#isStopping) {
      await step()
      if (!this.#isStopping) await sleep(this.#clock, this.#random.next() * pauseMsMax * this.#pace)
    }
  }

  async #replace(): Promise<void> {
    const document = this.#random.below(DOCUMENTS)
    const key = documentKey(document)
    const read = await this.#read(this.#anyNode(), commandsOnly(['get', key], ['holdfast.revisions', key]))
    if (read === null || this.#isStopping) return
    const [value, [revision]] = read as [string | null, [number | null]]
    const job = { document, serial: ++this.#serial, previous: Number(value ?? NO_VERSION) }
    const request = replaceRequest(this.#collection as string, job, revision ?? ABSENT_REVISION)
    if (this.#random.chance(FAILING_SHARE)) {
      this.oracle.onDiscarded(job)
      await this.#send({ ...request, commands: [...request.commands, internalCommand(['lpush', key, ''])] })
    } else this.#record(job, await this.#send(request))
  }

  #record(job: Job, answer: MilvusAnswer<MemberResult>): void {
    if (answer.kind === 'unknown') return
    const kind = answer.kind === 'done' ? answer.reply.kind : 'refused'
    assert(kind !== 'commandFailed' && kind !== 'error', `a commit failed: ${JSON.stringify(answer)}`)
    if (kind === 'committed') this.oracle.onCommitted(job)
    else this.oracle.onDiscarded(job)
  }

  /**
   * Sends a commit, sometimes with a request ID and retries. All replies to one request ID must agree. Only a commit result
   * resolves an unknown outcome; a refused retry does not.
   */
  async #send(request: AtomicCommit): Promise<MilvusAnswer<MemberResult>> {
    if (!this.#random.chance(REQUEST_ID_SHARE)) return this.#milvus.commit(this.#anyNode(), request)
    const id = randomHex(this.#random, 8)
    const tag = { id, startedMs: Math.floor(this.#clock.wallMs()), sequence: 1, lowestUnacknowledged: 1 }
    const send = (): Promise<MilvusAnswer<MemberResult>> =>
      this.#milvus.commit(this.#anyNode(), { ...request, tag })
    let answer = await send()
    for (let sends = 1; answer.kind === 'unknown' && sends < SENDS_MAX && !this.#isStopping; sends++) {
      const next = await send()
      if (next.kind === 'done') answer = next
    }
    if (answer.kind !== 'done' || this.#isStopping || !this.#random.chance(RESEND_SHARE)) return answer
    const again = await send()
    if (again.kind === 'done')
      assert.deepEqual(again.reply, answer.reply, 'a retried commit got another reply')
    return answer
  }

  /** Reads the keys, rows and jobs, and checks that they agree. Returns false if a read got no answer. */
  async #audit(nodeOf: () => SimNode): Promise<boolean> {
    const before = await this.#readKeys(nodeOf())
    const serials = before === null ? null : await this.#search(nodeOf(), true)
    const after = serials === null ? null : await this.#readKeys(nodeOf())
    if (before === null || serials === null || after === null) return false
    this.oracle.checkAgreement(before, serials, after)
    return true
  }

  async #readKeys(node: SimNode): Promise<KeyState | null> {
    const { committed } = this.oracle
    const replies = await this.#read(node, READ_KEYS)
    if (replies === null) return null
    const state = keyStateOf(replies)
    this.oracle.checkKeys(state, committed)
    return state
  }

  async #search(node: SimNode, isStrong: boolean): Promise<readonly number[] | null> {
    const required = isStrong ? this.oracle.existing : new Set<number>()
    const consistency_level = isStrong ? ConsistencyLevel.strong : ConsistencyLevel.eventually
    const request = {
      ...searchRequest(this.#collection as string, null, [0, 0], SEARCH_LIMIT),
      consistency_level,
    }
    const answer = await this.#milvus.call(node, 'Search', request, readSearchReply)
    return answer.kind === 'done' ? this.oracle.checkRows(answer.reply.rows, required) : null
  }

  async #read(node: SimNode, request: AtomicCommit): Promise<readonly Reply[] | null> {
    const answer = await this.#milvus.commit(node, request)
    if (answer.kind !== 'done') return null
    assert(answer.reply.kind === 'committed', `a read failed: ${JSON.stringify(answer)}`)
    return answer.reply.replies
  }

  #anyNode(): SimNode {
    return this.#random.pick(this.#nodes)
  }
}
