/** The totals of row calls by table and query shape, and by bucket. Adding a call of a known shape allocates nothing. */

import { isBucketed } from '../../../base/buckets.ts'
import type { BucketLoad, QueryTotals } from '../../../dashboard/state.ts'
import { type Table, type Tables, tableWithId } from '../../../state/tables/catalog/tables.ts'
import type { OrderKey } from '../../../state/tables/filter/row-order.ts'
import { missingIndex, shapeNamed, showShape } from '../../views/query-shape.ts'
import { type Caller, NO_ORDER, shardMask, type TrackedCall } from './tracked-call.ts'

/** Further shapes share one entry for each table and operation. */
const SHAPES_MAX = 256
const OTHER_SHAPES = shapeNamed('(other shapes)')
/** An index is advised if a call examines this many rows on average, and `WASTE_RATIO` times as many as it returns. */
const ADVISED_ROWS_MIN = 1_000
const WASTE_RATIO = 50
const COUNTERS = [
  'calls',
  'totalMs',
  'rowsExamined',
  'rowsReturned',
  'conflicts',
  'abandoned',
  'slow',
] as const

type Shape = Pick<TrackedCall, 'operation' | 'filter' | 'order'>
/** `caller` made the slowest call. */
type Entry = Shape & Record<(typeof COUNTERS)[number] | 'maxMs', number> & { caller: Caller | null }
type Load = { calls: number; totalMs: number }
/** `entries` are keyed by the text of their filter. */
type TableTotals = { readonly entries: Map<string, Entry[]>; readonly buckets: Map<number, Load> }

export class CallTotals {
  readonly #tables = new Map<number, TableTotals>()
  #spareShapes: number

  constructor(shapesMax: number = SHAPES_MAX) {
    this.#spareShapes = shapesMax
  }

  add(call: TrackedCall, tookMs: number, isSlow: boolean): void {
    const { commit, table: definition } = call
    if (commit === null) {
      if (definition !== null) this.#count(definition.id, call, call.shards, tookMs, isSlow)
      return
    }
    // Each member of a frame counts once for each of its tables.
    const lastMembers = new Map<number, number>()
    for (let member = 0; member < commit.members.length; member++)
      for (const { table, shards } of commit.members[member] ?? []) {
        const last = lastMembers.get(table.id)
        if (last === member) continue
        lastMembers.set(table.id, member)
        const entry = this.#count(table.id, call, shardMask(shards), tookMs, isSlow)
        if (commit.staleMembers.includes(member)) entry.conflicts += 1
        if (last === undefined) entry.rowsExamined += commit.examined.get(table.id) ?? 0
      }
  }

  merge(other: CallTotals): void {
    for (const [id, { entries, buckets }] of other.#tables) {
      const table = this.#tableOf(id)
      for (const [bucket, { calls, totalMs }] of buckets) addLoad(table, bucket, calls, totalMs)
      for (const entry of [...entries.values()].flat()) {
        const sum = this.#entryOf(table, entry)
        for (const name of COUNTERS) sum[name] += entry[name]
        if (entry.maxMs >= sum.maxMs) [sum.maxMs, sum.caller] = [entry.maxMs, entry.caller]
      }
    }
  }

  /** Uses the current names, because grants refer to those. Omits dropped tables. */
  list(catalog: Tables, node: string, limit: number): { queries: QueryTotals[]; buckets: BucketLoad[] } {
    const queries: (Entry & { readonly table: Table })[] = []
    const buckets: BucketLoad[] = []
    for (const [id, totals] of this.#tables) {
      const definition = tableWithId(catalog, id)
      if (definition === null) continue
      const { database, name: table } = definition
      for (const entry of [...totals.entries.values()].flat()) queries.push({ table: definition, ...entry })
      for (const [bucket, load] of totals.buckets) buckets.push({ node, database, table, bucket, ...load })
    }
    return {
      queries: costliestFirst(queries)
        .slice(0, limit)
        .map(({ table, filter, order, caller, ...counts }) => ({
          node,
          database: table.database,
          table: table.name,
          shape: showShape(table, filter, order),
          ...counts,
          ...showCaller(caller),
          index: isWasteful(counts) ? missingIndex(table, filter, order) : [],
        })),
      buckets: costliestFirst(buckets).slice(0, limit),
    }
  }

  #count(id: number, call: TrackedCall, shards: number, tookMs: number, isSlow: boolean): Entry {
    const table = this.#tableOf(id)
    const entry = this.#entryOf(table, call)
    entry.calls += 1
    entry.totalMs += tookMs
    entry.rowsExamined += call.rowsExamined
    entry.rowsReturned += call.rowsReturned
    entry.conflicts += call.conflicts
    if (call.isAbandoned) entry.abandoned += 1
    if (isSlow) entry.slow += 1
    if (tookMs >= entry.maxMs) {
      entry.maxMs = tookMs
      entry.caller = call.caller
    }
    if (isBucketed(id))
      for (let rest = shards; rest !== 0; rest &= rest - 1)
        addLoad(table, 31 - Math.clz32(rest & -rest), 1, tookMs)
    return entry
  }

  #tableOf(id: number): TableTotals {
    let table = this.#tables.get(id)
    if (table === undefined) {
      table = { entries: new Map(), buckets: new Map() }
      this.#tables.set(id, table)
    }
    return table
  }

  #entryOf(table: TableTotals, { operation, filter, order }: Shape): Entry {
    const similar = table.entries.get(filter.text) ?? []
    for (const entry of similar)
      if (entry.operation === operation && isSameOrder(entry.order, order)) return entry
    if (filter !== OTHER_SHAPES && this.#spareShapes-- <= 0)
      return this.#entryOf(table, { operation, filter: OTHER_SHAPES, order: NO_ORDER })
    const counts = { calls: 0, totalMs: 0, maxMs: 0, rowsExamined: 0, rowsReturned: 0 }
    const entry = { operation, filter, order, caller: null, ...counts, conflicts: 0, abandoned: 0, slow: 0 }
    table.entries.set(filter.text, [...similar, entry])
    return entry
  }
}

export function costliestFirst<Item extends Readonly<Load>>(items: Item[]): Item[] {
  return items.sort((left, right) => right.totalMs - left.totalMs || right.calls - left.calls)
}

export function showCaller(caller: Caller | null): { readonly user: string; readonly client: string } {
  if (caller === null) return { user: '', client: '' }
  const { clientName, address } = caller.origin
  const client = [clientName, address || 'embedded'].filter(Boolean).join('@')
  return { user: caller.principal.name, client }
}

function addLoad({ buckets }: TableTotals, bucket: number, calls: number, totalMs: number): void {
  const load = buckets.get(bucket) ?? { calls: 0, totalMs: 0 }
  load.calls += calls
  load.totalMs += totalMs
  buckets.set(bucket, load)
}

function isSameOrder(left: readonly OrderKey[], right: readonly OrderKey[]): boolean {
  if (left === right || left.length !== right.length) return left === right
  return left.every(({ field, isDescending, path }, at) => {
    const other = right[at] as OrderKey
    return field === other.field && isDescending === other.isDescending && path.join() === other.path.join()
  })
}

/** A read that has not finished reports no rows, so slowness is the only evidence if none has. */
function isWasteful({
  calls,
  abandoned,
  slow,
  rowsExamined,
  rowsReturned,
}: Pick<Entry, (typeof COUNTERS)[number]>): boolean {
  if (rowsExamined === 0) return slow > 0
  return rowsExamined >= Math.max(ADVISED_ROWS_MIN * (calls - abandoned), WASTE_RATIO * rowsReturned)
}
