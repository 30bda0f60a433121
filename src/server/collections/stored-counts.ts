/**
 * Counts the live rows of a shard that is not loaded, or finds their keys. It replays the local replica's records, reduced to their
 * primary keys, into a temporary view. One shard is read at a time, and a count is reused until the shard is written to.
 *
 * Failure model: null means that this node cannot read the shard now. A failed engine read rejects.
 */
import type { ByteString } from '../../base/bytes.ts'
import type { CancelSignal } from '../../base/cancellation.ts'
import {
  type Collection,
  type Collections,
  collectionWithId,
  fieldWithId,
} from '../../collections/catalog/collections.ts'
import { expiredBefore, expiryFieldOf, lifeSecondsOf } from '../../collections/catalog/row-life.ts'
import {
  decodeStoredBatch,
  encodeRecordBatch,
  extractBatch,
  plainBatches,
  REVISION_FIELD,
  SECONDS_FIELD,
} from '../../collections/record-batch.ts'
import { primaryKeyOf } from '../../collections/schema.ts'
import {
  batchKey,
  EMPTY_HEAD,
  HEAD_KEY,
  parseHead,
  parseShardId,
  sequenceOfBatch,
  shardId,
  u64Bytes,
} from '../../collections/shard/shard-records.ts'
import { type Clock, logicalNowMs } from '../../env/clock.ts'
import { shardPrefix } from '../../kv/record-keys.ts'
import type { AnyGroup } from '../../replica/group/group-factory.ts'
import type { FrozenState } from '../../replica/state/frozen-state.ts'
import type { CollectionViews } from './collection-views.ts'
import { isServed } from './shard-scope.ts'
import type { ViewReply, ViewRequest } from './view-messages.ts'

/** The shard id of the temporary view. It cannot collide with a real shard, because no collection has the id 0. */
const TEMPORARY_VIEW = shardId({ collection: 0, number: 0 })
const PAGE = { limit: 1_024, bytesMax: 4 * 1024 * 1024 }
const REMEMBERED_MAX = 4_096

export type StoredCountSources = {
  readonly clock: Clock
  readonly views: CollectionViews
  readonly collections: () => Collections
  /** The local replica of the shard's group. */
  readonly replicaOf: (shard: ByteString) => AnyGroup | null
}

export type StoredQuestion = Extract<ViewRequest, { readonly kind: 'count' | 'query' }>

export type StoredCountRequest = {
  readonly shard: ByteString
  readonly question: StoredQuestion
  /** The replica must have applied every record batch below this sequence number. */
  readonly next: number
  readonly signal: CancelSignal | undefined
}

export class StoredCounts {
  readonly #sources: StoredCountSources
  readonly #remembered = new Map<string, ViewReply>()
  #queue: Promise<unknown> = Promise.resolve()
  #isViewLost = false
  #isStopped = false

  constructor(sources: StoredCountSources) {
    this.#sources = sources
    sources.views.onLost(() => {
      this.#isViewLost = true
    })
  }

  stop(): void {
    this.#isStopped = true
  }

  ask(request: StoredCountRequest): Promise<ViewReply | null> {
    const result = this.#queue.then(() => this.#ask(request))
    this.#queue = Promise.allSettled([result])
    return result
  }

  async #ask(request: StoredCountRequest): Promise<ViewReply | null> {
    const { shard, question, next } = request
    const { collection: id, number } = parseShardId(shard)
    const collection = collectionWithId(this.#sources.collections(), id)
    const store = this.#sources.replicaOf(shard)?.store
    if (this.#isStopped || collection === null || store === undefined || store.applied.position.index === 0)
      return null
    const canExpire = lifeSecondsOf(collection.properties) !== null || expiryFieldOf(collection) !== null
    const name = `${id} ${number} ${next} ${question.choice.partitions?.join()}`
    const isReusable = question.kind === 'count' && !canExpire
    const known = isReusable ? this.#remembered.get(name) : undefined
    if (known !== undefined) return known
    const state = await store.freezeForRead()
    try {
      if (!isServed(state.applied.scope, shard)) return null
      const [stored] = await state.values([shardPrefix(shard) + HEAD_KEY])
      const head = typeof stored?.value === 'string' ? parseHead(stored.value) : EMPTY_HEAD
      if (head.next < next) return null
      const reply = await this.#replay(state, collection, request, head.next)
      if (this.#remembered.size === REMEMBERED_MAX) this.#remembered.clear()
      if (reply !== null && isReusable && head.next === next) this.#remembered.set(name, reply)
      return reply
    } finally {
      await state.close()
    }
  }

  async #replay(
    state: FrozenState,
    collection: Collection,
    { shard, question, signal }: StoredCountRequest,
    end: number,
  ): Promise<ViewReply | null> {
    const { views, clock } = this.#sources
    const { expiredBy } = question
    const expiryField =
      expiredBy === undefined ? expiryFieldOf(collection) : fieldWithId(collection, expiredBy)
    const fields = [primaryKeyOf(collection.schema), ...(expiryField === null ? [] : [expiryField])]
    const kept = [SECONDS_FIELD, REVISION_FIELD, ...fields.map(({ id }) => id)]
    const prefix = shardPrefix(shard)
    this.#isViewLost = false
    views.open(TEMPORARY_VIEW, { schema: { ...collection.schema, fields }, graphs: [], lifeSeconds: null })
    try {
      for (let from = 1, isMore = true; isMore; ) {
        const page = await state.page({ from: prefix + batchKey(from), to: prefix + batchKey(end), ...PAGE })
        await views.settled()
        signal?.throwIfAborted()
        if (this.#isViewLost || this.#isStopped) return null
        const batches = page.records.map(({ key, value }) => {
          from = (sequenceOfBatch(key.slice(prefix.length)) as number) + 1
          return withFields(from - 1, value, kept)
        })
        views.apply(TEMPORARY_VIEW, batches)
        isMore = !page.isLast
      }
      const nowMs = clock.wallMs()
      const expiry =
        expiryField === null || expiredBy !== undefined ? {} : { expiry: { field: expiryField.id, nowMs } }
      const sinceSeconds = expiredBefore(lifeSecondsOf(collection.properties), logicalNowMs(clock))
      return await views.ask(
        TEMPORARY_VIEW,
        { ...question, ...expiry, schemaRevision: collection.schema.revision ?? 0 },
        sinceSeconds,
        signal,
      )
    } finally {
      views.close(TEMPORARY_VIEW)
    }
  }
}

/** Returns a copy of the record whose rows contain only the given fields. */
function withFields(
  sequence: number,
  record: ByteString,
  fields: readonly number[],
): Uint8Array<ArrayBuffer> {
  const { time, batch } = decodeStoredBatch(extractBatch(sequence, record))
  const batches = plainBatches(batch).map((part) => {
    if (part.kind !== 'rows') return part
    const columns = new Map([...part.rows.columns].filter(([id]) => fields.includes(id)))
    return { ...part, rows: { count: part.rows.count, columns } }
  })
  return extractBatch(sequence, u64Bytes(time) + encodeRecordBatch({ kind: 'several', batches }))
}
