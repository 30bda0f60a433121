/**
 * Holds the in-memory views of loaded shards and serves requests on them. Runs in a worker thread
 * (runtime/collections-worker.ts), or inline in the simulator.
 *
 * Failure model: an invalid request gets an error reply, and so does one that reads a corrupt vector file. Any other
 * exception is a bug or undetected corruption; if it occurs while rows are being applied, the view is no longer valid.
 */

import assert from 'node:assert/strict'
import type { ByteString } from '../../../../base/bytes.ts'
import { isCorruption } from '../../../../base/errors/errors.ts'
import { unreachable } from '../../../../base/unreachable.ts'
import type { Column, Rows } from '../../../../vector/column.ts'
import type { ScanPool } from '../../../../vector/distance/parallel-scan.ts'
import { VectorArena } from '../../../../vector/distance/vector-arena.ts'
import { FilterError } from '../../../../vector/filter/filter-error.ts'
import { decodeStoredBatch } from '../../../../vector/record-batch.ts'
import { type Field, primaryKeyOf, type Schema } from '../../../../vector/schema.ts'
import type { Choice } from '../../../../vector/view/choice.ts'
import { searchGroups } from '../../../../vector/view/group-hits.ts'
import { AnswerTooLarge } from '../../../../vector/view/result-size.ts'
import { allowedIn } from '../../../../vector/view/search.ts'
import { isSampled } from '../../../../vector/view/search-sampled.ts'
import { firstLookups, type Proposer, type SearchRequest } from '../../../../vector/view/search-segment.ts'
import { shardStatistics } from '../../../../vector/view/search-sparse.ts'
import { ShardView } from '../../../../vector/view/shard-view.ts'
import {
  type Expiry,
  PARTITION_FIELD,
  type RowChoice,
  type ShardDefinition,
  type ViewReply,
  type ViewRequest,
} from '../view-messages.ts'
import { unexpiredRows, withoutExpired } from './expired-rows.ts'
import { KnownFilters } from './known-filters.ts'
import { lookUpTogether, type PlannedSearch } from './parallel-lookups.ts'
import type { SegmentIndexes } from './segment-indexes.ts'
import type { VectorFiles } from './vector-files.ts'

type Search = Extract<ViewRequest, { readonly kind: 'search' }>
type Hosted = {
  readonly shard: ByteString
  readonly view: ShardView
  schema: Schema
  readonly filters: KnownFilters
}

export type Read = {
  readonly shard: ByteString
  readonly request: ViewRequest
  readonly sinceSeconds: number
  readonly checkCancelled: () => void
}
export type Prepared = { readonly allowed: SearchRequest['allowed']; readonly proposer: Proposer }

export type ShardStatus = {
  readonly shard: ByteString
  readonly rowCount: number
  readonly memoryBytes: number
  /** `ShardView.isCorrupt`. */
  readonly isCorrupt: boolean
  /** `ShardView.wasteCount`. */
  readonly wasteCount: number
  /** `ShardView.oldestSeconds`. */
  readonly oldestSeconds: number
  /** Per field, the number of rows that are being indexed or soon will be. */
  readonly pending: readonly { readonly field: number; readonly rows: number }[]
  /** `rowCount` includes deleted rows. */
  readonly segments: readonly {
    readonly rowCount: number
    readonly aliveCount: number
    readonly memoryBytes: number
  }[]
}

export class ViewHost {
  readonly #arena: VectorArena
  readonly #shards = new Map<ByteString, Hosted>()
  readonly #indexes: SegmentIndexes | null
  readonly #files: VectorFiles | null

  /** With null `indexes`, all searches are exact. With null `files`, all vectors stay in memory. */
  constructor(
    indexes: SegmentIndexes | null = null,
    scanPool: ScanPool | null = null,
    files: VectorFiles | null = null,
  ) {
    this.#files = files
    this.#arena = new VectorArena(scanPool)
    this.#indexes = indexes
  }

  /** Opens an empty view, replacing any existing view of the shard. */
  open(shard: ByteString, { schema, graphs, diskFields }: ShardDefinition): void {
    this.close(shard)
    const storage = diskFields === undefined ? null : this.#files?.storageOf(shard, diskFields)
    const view = new ShardView(schema, this.#arena, undefined, storage)
    this.#shards.set(shard, { shard, view, schema, filters: new KnownFilters() })
    this.#indexes?.open(shard, view, graphs)
  }

  change(shard: ByteString, { schema, graphs }: ShardDefinition): void {
    const hosted = this.#hosted(shard)
    this.#indexes?.change(shard, graphs)
    hosted.schema = schema
    hosted.view.changeSchema(schema)
    hosted.filters.clear()
  }

  /** Applies record batches in order, in the form that `extractBatch` returns. */
  apply(shard: ByteString, batches: readonly Uint8Array[]): void {
    const { view } = this.#hosted(shard)
    for (const batch of batches) {
      view.apply(decodeStoredBatch(batch))
      this.#indexes?.applied(shard)
    }
  }

  close(shard: ByteString): void {
    this.#indexes?.close(shard)
    this.#shards.get(shard)?.view.free()
    this.#shards.delete(shard)
  }

  /**
   * Evaluates the filters of several searches, and runs their first index lookups on up to `threads` threads. Pass each result
   * to `ask` before any view changes.
   */
  prepare(reads: readonly Read[], threads: number): (Prepared | undefined)[] {
    const plans = reads.map((read) => this.#plan(read))
    const proposers = lookUpTogether(
      plans.filter((plan) => plan !== null),
      threads,
    )
    return plans.map((plan) =>
      plan === null ? undefined : { allowed: plan.allowed, proposer: proposers.shift() as Proposer },
    )
  }

  /** Returns null if the read uses no index, tests its filter only on candidates, or is invalid or cancelled. */
  #plan({ shard, request, sinceSeconds, checkCancelled }: Read): (PlannedSearch & Prepared) | null {
    if (request.kind !== 'search' || request.sparse !== undefined) return null
    if (request.groupBy !== null || request.bounds !== null) return null
    const proposer = this.#indexes?.proposerOf(shard, request.expansion) ?? null
    if (proposer === null) return null
    try {
      const asked = this.#asked(shard, request, sinceSeconds, checkCancelled)
      const wanted = searchRequestOf(asked, request)
      const { segments } = asked.view
      if (segments.some((segment) => isSampled(segment, wanted))) return null
      const allowed = segments.map((segment) => allowedIn(segment, wanted))
      const lookups = segments.flatMap((segment, number) =>
        firstLookups({ segment, number, allowed: allowed[number] ?? null }, wanted, proposer),
      )
      return { proposerKey: `${request.expansion}/${shard}`, proposer, lookups, allowed }
    } catch {
      // Ignore the error here. `ask` hits it again and fails only this read.
      return null
    }
  }

  #asked(
    shard: ByteString,
    { expiry }: ViewRequest,
    sinceSeconds: number,
    checkCancelled: () => void,
  ): Asked {
    checkCancelled()
    const { view, schema, filters } = this.#hosted(shard)
    return { shard, view, schema, filters, sinceSeconds, expiry, checkCancelled }
  }

  /** Omits rows written before `sinceSeconds`. Long reads call `checkCancelled` regularly; it throws to stop them. */
  ask(
    shard: ByteString,
    request: ViewRequest,
    sinceSeconds: number,
    checkCancelled: () => void = () => {},
    prepared?: Prepared,
  ): ViewReply {
    const hosted = this.#asked(shard, request, sinceSeconds, checkCancelled)
    try {
      if (prepared !== undefined && request.kind === 'search')
        return hitsOf(
          hosted.view.search(searchRequestOf(hosted, request, prepared.allowed), prepared.proposer),
        )
      return answer(hosted, request, this.#indexes)
    } catch (error) {
      if (hosted.view.isCorrupt && isCorruption(error))
        return { kind: 'failed', message: 'a vector file is corrupt' }
      if (error instanceof AnswerTooLarge) return { kind: 'refused', message: error.message }
      if (error instanceof FilterError)
        return { kind: 'refused', message: `cannot parse expression: ${error.message}` }
      throw error
    }
  }

  /** Call periodically. Moves the vectors that stayed in memory after a failed write to their files. */
  retryWrites(): void {
    if (this.#files?.resume() !== true) return
    for (const { view } of this.#shards.values()) for (const segment of view.segments) segment.spill()
  }

  status(): readonly ShardStatus[] {
    return [...this.#shards].map(([shard, { view }]) => ({
      shard,
      rowCount: view.rowCount,
      memoryBytes: view.memoryBytes,
      isCorrupt: view.isCorrupt,
      wasteCount: view.wasteCount,
      oldestSeconds: view.oldestSeconds,
      pending: this.#indexes?.pendingRows(shard) ?? [],
      segments: view.segments.map(({ count, aliveCount, memoryBytes }) => ({
        rowCount: count,
        aliveCount,
        memoryBytes,
      })),
    }))
  }

  #hosted(shard: ByteString): Hosted {
    return this.#shards.get(shard) ?? assert.fail('the shard is not loaded on this node')
  }
}

type Asked = Hosted & {
  readonly sinceSeconds: number
  readonly expiry: Expiry | undefined
  readonly checkCancelled: () => void
}

function answer(hosted: Asked, request: ViewRequest, indexes: SegmentIndexes | null): ViewReply {
  const { view } = hosted
  switch (request.kind) {
    case 'count':
      return { kind: 'count', count: view.count(choiceOf(hosted, request.choice)) }
    case 'query': {
      const { choice, fields, limit, orderBy } = request
      const query = { ...choiceOf(hosted, choice), fields: fieldsOf(hosted, fields), limit }
      return {
        kind: 'rows',
        rows: orderBy === undefined ? view.query(query) : view.queryInOrder(query, orderBy),
      }
    }
    case 'keys':
      return { kind: 'rows', rows: rowsWithKeys(hosted, request.keys, request.fields) }
    case 'living':
      return { kind: 'living', bits: view.livingRows(request.keys, request.last) }
    case 'termStatistics':
      return { kind: 'termStatistics', statistics: shardStatistics(view.segments, request) }
    case 'search':
      return search(hosted, request, indexes?.proposerOf(hosted.shard, request.expansion) ?? null)
    default:
      return unreachable(request)
  }
}

function rowsWithKeys(hosted: Asked, keys: Column, ids: readonly number[]): Rows {
  const { view, expiry, sinceSeconds } = hosted
  const fields = fieldsOf(hosted, expiry === undefined ? ids : [...ids, expiry.field])
  const found = view.rowsWithKeys(keys, fields, sinceSeconds)
  const live = expiry === undefined ? found : unexpiredRows(found, expiry)
  const columns = new Map([...live.columns].filter(([id]) => id === view.keyField.id || ids.includes(id)))
  if (ids.includes(PARTITION_FIELD))
    columns.set(PARTITION_FIELD, view.partitionsOf(columns.get(view.keyField.id) as Column))
  return { count: live.count, columns }
}

function searchRequestOf(hosted: Asked, request: Search, allowed?: SearchRequest['allowed']): SearchRequest {
  const { metric, queries, queryCount, limit, expansion, bounds } = request
  const [field] = fieldsOf(hosted, [request.field], false)
  assert(field !== undefined)
  return {
    allowed,
    field,
    metric,
    queries,
    queryCount,
    sparse: request.sparse,
    limit,
    expansion,
    bounds,
    fields: fieldsOf(hosted, request.fields),
    // Keep the spread last: properties that follow a leading spread take V8's slow path.
    ...choiceOf(hosted, request.choice),
  }
}

function search(hosted: Asked, request: Search, proposer: Proposer | null): ViewReply {
  const { groupBy } = request
  const wanted = searchRequestOf(hosted, request)
  if (groupBy === null) return hitsOf(hosted.view.search(wanted, proposer))
  const [group] = fieldsOf(hosted, [groupBy.field], false)
  assert(group !== undefined)
  return hitsOf(searchGroups(hosted.view, wanted, { ...groupBy, field: group }, proposer))
}

function hitsOf({ counts, scores, rows }: ReturnType<ShardView['search']>): ViewReply {
  return { kind: 'hits', counts: [...counts], scores, rows }
}

function choiceOf(hosted: Asked, { expression, values, partitions }: RowChoice): Choice {
  const filter = expression === '' ? null : hosted.filters.compile(expression, hosted.schema, values)
  return {
    filter: hosted.expiry === undefined ? filter : withoutExpired(filter, hosted.expiry),
    partitions: partitions === null ? null : new Set(partitions),
    sinceSeconds: hosted.sinceSeconds,
    checkCancelled: hosted.checkCancelled,
  }
}

/** Skips fields that were dropped after the request was made. */
function fieldsOf({ schema }: Hosted, ids: readonly number[], withKey = true): readonly Field[] {
  const key = primaryKeyOf(schema)
  return schema.fields.filter((field) => ids.includes(field.id) || (withKey && field === key))
}
