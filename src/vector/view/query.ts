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
import type { IndexLookup } from './index-lookup.ts'
import { lowestKeys } from './key-order.ts'
import { bytesPerRow, checkResultSize } from './result-size.ts'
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

export function* queryRows(read: ShardRead, request: QueryRequest): Task<Rows> {
  const order = withKeyOrder(request.orderBy ?? [], read.keyField.id)
  const leading = order[0] as OrderKey
  const index = read.indexOn({ field: leading.field, path: compilePath(leading.path) })
  const lookup = yield* read.selectiveLookup()
  const budget = index === null ? 0 : walkBudget(read, index, lookup, request.limit)
  if (index !== null && budget > 0) {
    const walked = new TopRows(read, request, order)
    if (yield* walk(read, index, leading, walked, budget)) return walked.finish()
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

/** Offers rows in index order until no later row can be in the result. False if that exceeds the budget. */
function* walk(
  read: ShardRead,
  index: ScalarIndex,
  key: OrderKey,
  top: TopRows,
  budget: number,
): Task<boolean> {
  const { path, snapshots, trace } = read
  const parts = yield* index.partsFor(snapshots)
  if (parts === null) return false
  const ranges = rangesOn(path, index)
  const isMatched = read.choice.filter === null || (ranges !== null && path?.isExact === true)
  const cursor = new IndexCursor(parts, snapshots, inWalkOrder(ranges, index, key), key.isDescending)
  let visited = 0
  while (visited <= budget) {
    const places = cursor.take(
      Math.min(BLOCK_ROWS, Math.max(top.missing, visited >>> 1, 1)),
      top.missing === 0,
    )
    if (places.length === 0) break
    visited += places.length
    for (const { segment, rows } of partsOf(places)) top.offer(segment, read.select(segment, rows, isMatched))
    yield
  }
  trace.rowsExamined += visited + cursor.skipped
  if (visited <= budget) trace.indexes.push(index.name)
  return visited <= budget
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

  finish(): Rows {
    const { segments } = this.#read
    const { fields, limit } = this.#request
    checkResultSize(Math.min(limit, this.#places.length), bytesPerRow(segments, fields))
    return gatherPlaces(segments, fields, this.#first())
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
