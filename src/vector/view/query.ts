/**
 * Plans and runs a query. It either walks the index of the first ordering field until it has enough matches, or finds all
 * matches by a lookup or a scan. Every plan passes its rows through the same sort, so plans differ only in cost.
 */
import { countBits, rowsOfBits } from '../bitmap.ts'
import type { Column, Rows } from '../column.ts'
import { BLOCK_ROWS } from '../filter/blocks.ts'
import { compilePath } from '../filter/compile-operands.ts'
import { consecutiveRows } from '../gather-rows.ts'
import { type KeyRange, nullRange, valueRange } from '../scalar-index/key-ranges.ts'
import type { ScalarIndex } from '../scalar-index/scalar-index.ts'
import type { Field } from '../schema.ts'
import type { Task } from '../task.ts'
import { rangesOn } from './access-paths.ts'
import type { Choice } from './choice.ts'
import { IndexCursor } from './index-cursor.ts'
import { hasRow, type IndexLookup, liveRowsOf, lookupIn } from './index-lookup.ts'
import { lowestKeys } from './key-order.ts'
import { bytesPerRow, checkResultSize, gatherResult } from './result-size.ts'
import { firstRows, type OrderKey, rowComparator, withKeyOrder } from './row-order.ts'
import { gatherPlaces, partsOf, placeOf } from './row-places.ts'
import { FEW_ROWS, type ShardRead } from './shard-read.ts'

export type QueryRequest = Choice & {
  /** The output fields. */
  readonly fields: readonly Field[]
  readonly limit: number
  /** The ascending primary key breaks ties, and is the default order. */
  readonly orderBy?: readonly OrderKey[] | undefined
}

/** The share of the rows that a walk may visit before it gives way to a scan, which costs less per row. */
const WALKED_SHARE_MAX = 1 / 32
/** The rows that a walk may visit to avoid sorting a set of ties, as a share of those ties. */
const TIE_WALK_SHARE_MAX = 1 / 4

type Walk = {
  readonly index: ScalarIndex
  /** `index` serves the first key. */
  readonly order: readonly OrderKey[]
  /** The number of rows that the walk may visit to reach the limit. */
  readonly budget: number
  /** The number of rows that the caller examines if the walk is abandoned. */
  readonly fallbackRows: number
  /** The ties in each earlier ordering field. The walk keeps only rows that are in all of them. */
  readonly within: readonly IndexLookup[]
}

export function* queryRows(read: ShardRead, request: QueryRequest): Task<Rows> {
  const order = withKeyOrder(request.orderBy ?? [], read.keyField.id)
  const index = leadingIndex(read, order)
  const lookup = yield* read.selectiveLookup()
  const budget = index === null ? 0 : walkBudget(read, index, lookup, request.limit)
  if (index !== null && budget > 0) {
    const fallbackRows = lookup?.count ?? read.rowCount
    const walked = yield* walk(read, request, { index, order, budget, fallbackRows, within: [] })
    if (walked !== null) return walked.finish()
  }
  const top = new TopRows(read, request, order)
  for (const [number, snapshot] of read.snapshots.entries()) {
    if (read.isUnrestricted(snapshot)) read.recordScan(snapshot.count)
    const rows =
      lookup === null
        ? rowsIn(yield* read.scan(number), snapshot.count)
        : yield* read.listRows(lookup, number)
    if (lookup === null && index === null) read.trace.unindexedRows += rows.length
    for (let from = 0; from < rows.length; from += BLOCK_ROWS) {
      if (from > 0) yield
      top.offer(number, rows.subarray(from, from + BLOCK_ROWS))
    }
  }
  return top.finish()
}

function leadingIndex(read: ShardRead, [key]: readonly OrderKey[]): ScalarIndex | null {
  return key === undefined ? null : read.indexOn({ field: key.field, path: compilePath(key.path) })
}

function rowsIn(bits: Uint8Array | null, count: number): Uint32Array {
  return bits === null ? consecutiveRows(0, count) : rowsOfBits(bits, count)
}

/** The number of rows that a walk of `index` may visit; 0 if finding all matches is estimated to cost less. */
function walkBudget(read: ShardRead, index: ScalarIndex, lookup: IndexLookup | null, limit: number): number {
  const { path, rowCount, choice } = read
  const matches = lookup?.count ?? cachedMatches(read)
  if (path?.kind === 'keys' || (choice.filter !== null && limit >= matches)) return 0
  // The walk visits a subset of the lookup's entries.
  if (lookup?.indexNames.every((name) => name === index.name) === true && rangesOn(path, index) !== null)
    return Number.POSITIVE_INFINITY
  if (path === null && choice.filter !== null && rowCount <= FEW_ROWS) return 0
  // Assume that the matches are spread evenly over the index. The budget bounds the cost if they are not.
  if (matches < rowCount && (limit * rowCount) / matches >= matches) return 0
  return lookup?.count ?? Math.max(FEW_ROWS, 4 * limit, rowCount * WALKED_SHARE_MAX)
}

/** An upper bound on the number of matches, from the cached results of earlier scans. */
function cachedMatches({ choice: { filter }, segments }: ShardRead): number {
  return segments.reduce((sum, segment) => {
    const cached = filter === null ? undefined : segment.resultOf(filter)
    return (
      sum + segment.count - (cached === undefined ? 0 : cached.count - countBits(cached.bitmap, cached.count))
    )
  }, 0)
}

/** Collects rows in index order until no later row can be in the result. Null if the walk is abandoned. */
function* walk(read: ShardRead, request: QueryRequest, plan: Walk): Task<TopRows | null> {
  const { index, order, budget, within } = plan
  const { path, snapshots, trace } = read
  const parts = yield* index.partsFor(snapshots)
  if (parts === null) return null
  const key = order[0] as OrderKey
  const ranges = rangesOn(path, index)
  const isMatched = read.choice.filter === null || (ranges !== null && path?.isExact === true)
  const cursor = new IndexCursor(parts, snapshots, inWalkOrder(ranges, index, key), key.isDescending)
  const top = new TopRows(read, request, order)
  const offer = (segment: number, rows: Uint32Array): void => {
    const kept = within.reduce((rest, ties) => rest.filter((row) => hasRow(ties, segment, row)), rows)
    top.offer(segment, read.select(segment, kept, isMatched))
  }
  let visited = 0
  while (top.missing > 0 && visited <= budget) {
    if (visited > 0) yield
    const places = cursor.take(Math.min(BLOCK_ROWS, Math.max(top.missing, visited >>> 1)))
    if (places.length === 0) break
    visited += places.length
    for (const { segment, rows } of partsOf(places)) offer(segment, rows)
  }
  trace.rowsExamined += visited + cursor.skipped
  if (top.missing > 0 && visited > budget) return null
  const ties = cursor.ties()
  if (ties.count > 0) {
    const areEqual = index.keyType !== 'json' || !cursor.isKeyRounded
    const firstTies = areEqual ? yield* walkTies(read, request, plan, ties) : null
    if (firstTies !== null) top.merge(firstTies)
    else if (ties.count > plan.fallbackRows) return null
    else yield* visitAll(read, ties, offer)
  }
  trace.indexes.push(index.name)
  return top
}

/** Finds the first of `ties` through the index of the next ordering field. Null if sorting them all costs less. */
function* walkTies(
  read: ShardRead,
  request: QueryRequest,
  outer: Walk,
  ties: IndexLookup,
): Task<TopRows | null> {
  const fallbackRows = Math.min(ties.count, outer.fallbackRows)
  const budget = fallbackRows * TIE_WALK_SHARE_MAX
  if ((request.limit * read.rowCount) / fallbackRows >= budget) return null
  const order = outer.order.slice(1)
  const index = leadingIndex(read, order)
  return (
    index &&
    (yield* walk(read, request, { index, order, budget, fallbackRows, within: [...outer.within, ties] }))
  )
}

function* visitAll(
  read: ShardRead,
  lookup: IndexLookup,
  visit: (segment: number, rows: Uint32Array) => void,
): Task<void> {
  read.trace.rowsExamined += lookup.count
  for (const [number, snapshot] of read.snapshots.entries()) {
    const rows = liveRowsOf(lookupIn(lookup, number), snapshot)
    for (let from = 0; from < rows.length; from += BLOCK_ROWS) {
      if (from > 0) yield
      visit(number, rows.subarray(from, from + BLOCK_ROWS))
    }
  }
}

function inWalkOrder(
  ranges: readonly KeyRange[] | null,
  { keyType }: ScalarIndex,
  key: OrderKey,
): readonly KeyRange[] {
  if (ranges !== null) return key.isDescending ? ranges.toReversed() : ranges
  const all = [nullRange(keyType), valueRange(keyType)]
  return key.isNullFirst ? all : all.toReversed()
}

/** Keeps the first `limit` of the offered rows, in memory proportional to the limit. */
class TopRows {
  readonly #read: ShardRead
  readonly #request: QueryRequest
  readonly #order: readonly OrderKey[]
  #places: number[] = []

  constructor(read: ShardRead, request: QueryRequest, order: readonly OrderKey[]) {
    this.#read = read
    this.#request = request
    this.#order = order
  }

  get missing(): number {
    return Math.max(0, this.#request.limit - this.#places.length)
  }

  offer(segment: number, rows: Uint32Array): void {
    for (const row of rows) this.#places.push(placeOf(segment, row))
    if (this.#places.length >= Math.max(BLOCK_ROWS, 8 * this.#request.limit))
      this.#places = [...this.#first()]
  }

  merge(other: TopRows): void {
    this.#places = this.#places.concat(other.#places)
  }

  finish(): Rows {
    const { segments } = this.#read
    const { fields, limit } = this.#request
    checkResultSize(Math.min(limit, this.#places.length), bytesPerRow(segments, fields))
    return gatherResult(segments, fields, this.#first(), this.#request.resultBytesMax)
  }

  #first(): Uint32Array {
    const { segments, schema, keyField } = this.#read
    const { limit } = this.#request
    const places = new Uint32Array(this.#places)
    if (places.length <= Math.min(1, limit)) return places
    const fields = schema.fields.filter(({ id }) => this.#order.some(({ field }) => field === id))
    const rows = gatherPlaces(segments, fields, places)
    const first =
      this.#order.length === 1
        ? lowestKeys(rows.columns.get(keyField.id) as Column, limit)
        : firstRows(rows.count, limit, rowComparator(rows, this.#order))
    return first.map((at) => places[at] as number)
  }
}
