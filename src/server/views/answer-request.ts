/** Translates a request into a read of one view, and its result into a reply. view-host.ts maps the errors. */

import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import { unreachable } from '../../base/unreachable.ts'
import type { Column, Rows } from '../../state/tables/columns/column.ts'
import { type Field, primaryKeyOf, type Schema } from '../../state/tables/columns/schema.ts'
import type { Task } from '../../state/tables/common/task.ts'
import { BoundFilter } from '../../state/tables/filter/bound-filter.ts'
import { type Expiry, unexpiredRows, withoutExpired } from '../../state/tables/filter/expired-rows.ts'
import type { ReadTrace } from '../../state/tables/view/read-plan.ts'
import { searchGroups } from '../../state/tables/view/search/group-hits.ts'
import { type SearchResult, ShardSearch } from '../../state/tables/view/search/search.ts'
import {
  defaultExpansion,
  type Proposer,
  type SearchedSegment,
  type SearchRequest,
} from '../../state/tables/view/search/search-segment.ts'
import { shardStatistics } from '../../state/tables/view/search/search-sparse.ts'
import type { PinnedChoice, ShardRead } from '../../state/tables/view/shard-read.ts'
import type { ShardView } from '../../state/tables/view/shard-view.ts'
import { aggregateRows } from './aggregate-rows.ts'
import { countGroups } from './count-groups.ts'
import type { KnownFilters } from './known-filters.ts'
import type { ProposedBatches } from './proposed-batches.ts'
import type { SegmentIndexes } from './vector-indexes/segment-indexes.ts'
import {
  type ExecutorRequest,
  PARTITION_FIELD,
  type RowChoice,
  type ShardDefinition,
  UNKNOWN_FIELD,
  type ViewReply,
  type ViewRequest,
} from './view-messages.ts'

type Search = Extract<ViewRequest, { readonly kind: 'search' }>
export type Hosted = {
  readonly shard: ByteString
  readonly view: ShardView
  schema: Schema
  definition: ShardDefinition
  readonly filters: KnownFilters
  readonly proposed: ProposedBatches
}

export type Prepared = { readonly allowed: SearchRequest['allowed']; readonly proposer: Proposer }

export type Asked = Hosted & {
  readonly indexes: SegmentIndexes | null
  readonly sinceSeconds: number
  readonly expiry: Expiry | undefined
  readonly resultBytesMax: number | undefined
  readonly pinned: PinnedChoice['pinned']
  readonly trace: ReadTrace
  readonly checkCancelled: () => void
}

export function* searchedSegments(
  read: ShardRead,
  request: SearchRequest,
  proposer: Proposer,
): Task<SearchedSegment[]> {
  const shardSearch = new ShardSearch(read, request, proposer)
  const searched: SearchedSegment[] = []
  for (const number of read.segments.keys()) searched.push(yield* shardSearch.segment(number))
  return searched
}

export function* answer(
  hosted: Asked,
  request: Exclude<ViewRequest, ExecutorRequest | { readonly kind: 'deleted' }>,
  prepared: Prepared | undefined,
): Task<ViewReply> {
  const { view, indexes } = hosted
  const { nextFieldId, schemaRevision = 0 } = request
  if (nextFieldId !== undefined && (view.lastFieldId >= nextFieldId || view.lastRevision > schemaRevision))
    return { kind: 'refused', ...UNKNOWN_FIELD }
  switch (request.kind) {
    case 'count':
      return { kind: 'count', count: yield* view.count(choiceOf(hosted, request.choice)) }
    case 'aggregate':
      return yield* view.read(choiceOf(hosted, request.choice), (read) => aggregateRows(read, request))
    case 'groups': {
      const [field] = fieldsOf(hosted, [request.field], false)
      if (field === undefined)
        return { kind: 'refused', message: 'the replica does not have the new field yet; retry' }
      return yield* view.read(choiceOf(hosted, request.choice), (read) =>
        countGroups(read, field, request.path),
      )
    }
    case 'query': {
      const { choice, fields, limit, orderBy, after } = request
      const query = { fields: fieldsOf(hosted, fields), limit, orderBy, after, ...choiceOf(hosted, choice) }
      return { kind: 'rows', rows: yield* view.query(query) }
    }
    case 'keys':
      return { kind: 'rows', rows: rowsWithKeys(hosted, request.keys, request.fields) }
    case 'living':
      return { kind: 'living', bits: view.livingRows(request.keys, request.last) }
    case 'termStatistics': {
      const all = { filter: null, partitions: null }
      const statistics = yield* view.read(all, (read) => shardStatistics(read, request))
      return { kind: 'termStatistics', statistics }
    }
    case 'search': {
      const proposer = prepared?.proposer ?? indexes?.proposerOf(hosted.shard) ?? null
      const { counts, scores, rows } = yield* search(hosted, request, proposer, prepared?.allowed)
      return { kind: 'hits', counts: [...counts], scores, rows }
    }
    default:
      return unreachable(request)
  }
}

function rowsWithKeys(hosted: Asked, keys: Column, ids: readonly number[]): Rows {
  const { view, expiry, sinceSeconds } = hosted
  const fields = fieldsOf(hosted, expiry === undefined ? ids : [...ids, expiry.field])
  const found = view.rowsWithKeys(keys, fields, sinceSeconds, hosted.resultBytesMax)
  hosted.trace.indexes.push(view.keyField.name)
  hosted.trace.rowsExamined += found.count
  if (expiry === undefined && !ids.includes(PARTITION_FIELD)) return found
  const live = expiry === undefined ? found : unexpiredRows(found, expiry)
  const columns = new Map([...live.columns].filter(([id]) => id === view.keyField.id || ids.includes(id)))
  if (ids.includes(PARTITION_FIELD))
    columns.set(PARTITION_FIELD, view.partitionsOf(columns.get(view.keyField.id) as Column))
  return { count: live.count, columns }
}

export function searchRequestOf(
  hosted: Asked,
  request: Search,
  allowed?: SearchRequest['allowed'],
): SearchRequest {
  const { metric, queries, queryCount, limit, expansion, bounds } = request
  const [field] = fieldsOf(hosted, [request.field], false)
  assert(field !== undefined)
  const calibratedCandidates = hosted.indexes?.candidatesOf(hosted.shard, field) ?? 0
  const graph = hosted.definition.graphs.find((one) => one.field.id === field.id && one.metric === metric)
  return {
    allowed,
    codeBuilder: graph?.isAutomatic ? hosted.view.codeBuilder : undefined,
    field,
    metric,
    queries,
    queryCount,
    sparse: request.sparse,
    limit,
    expansion: expansion ?? defaultExpansion(calibratedCandidates, limit),
    isDefaultExpansion: expansion === null,
    calibratedCandidates,
    bounds,
    fields: fieldsOf(hosted, request.fields),
    // Keep the spread last: properties that follow a leading spread take V8's slow path.
    ...choiceOf(hosted, request.choice),
  }
}

function search(
  hosted: Asked,
  request: Search,
  proposer: Proposer | null,
  allowed: SearchRequest['allowed'],
): Task<SearchResult> {
  const { groupBy } = request
  const wanted = searchRequestOf(hosted, request, allowed)
  if (groupBy === null) return hosted.view.search(wanted, proposer)
  const [group] = fieldsOf(hosted, [groupBy.field], false)
  assert(group !== undefined)
  return searchGroups(hosted.view, wanted, { ...groupBy, field: group }, proposer)
}

function choiceOf(hosted: Asked, choice: RowChoice): PinnedChoice {
  const { expression, partitions } = choice
  const filter = expression === '' ? null : hosted.filters.compile(new BoundFilter(hosted.schema, choice))
  return {
    filter: hosted.expiry === undefined ? filter : withoutExpired(filter, hosted.expiry),
    partitions: partitions === null ? null : new Set(partitions),
    sinceSeconds: hosted.sinceSeconds,
    resultBytesMax: hosted.resultBytesMax,
    checkCancelled: hosted.checkCancelled,
    trace: hosted.trace,
    pinned: hosted.pinned,
  }
}

/** Skips fields that were dropped after the request was made. */
function fieldsOf({ schema }: Hosted, ids: readonly number[], withKey = true): readonly Field[] {
  const key = primaryKeyOf(schema)
  return schema.fields.filter((field) => ids.includes(field.id) || (withKey && field === key))
}
