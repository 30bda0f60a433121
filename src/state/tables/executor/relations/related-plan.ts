/**
 * The plan of a statement with relations (docs/internals/design/tables/relations.md). It is a tree of steps, each of which reads
 * one table. It is plain data, because a frame carries it to the commit queue.
 */

import type { ShardValues } from '../../columns/sharding.ts'
import type { OrderKey } from '../../filter/row-order.ts'
import type { Syntax } from '../../filter/syntax/syntax.ts'
import type { Key } from '../../values/cells.ts'
import type { Aggregation } from '../../view/group-table.ts'
import type { Compared, RowFilter } from '../row-selection.ts'

/** A field, or with `key` a member of the dynamic field. */
export type JoinColumn = { readonly field: number; readonly key?: string }

/** Selects the rows of one table that pass `filter` and all `tests`. */
export type Step = {
  /** The position among the steps of the plan, for the activity report. */
  readonly number: number
  readonly table: number
  /** The shards that can have such rows. There is at least one. */
  readonly shards: readonly number[]
  readonly shardValues: ShardValues
  readonly filter: RowFilter
  readonly tests: readonly Test[]
}

/** The rows of a step whose columns `to` equal the columns `from` of a row of the outer step. */
export type Join = Step & {
  readonly from: readonly JoinColumn[]
  readonly to: readonly JoinColumn[]
  readonly guard?: TenantGuard | undefined
}

/** A join that lacks its parent's shard key is correct only while one tenant has each key. `parents` finds the rows with a key. */
export type TenantGuard = { readonly parents: Join; readonly message: string }

/** The templates of an `expression` have their values in the filter of the test's step. */
export type Test =
  | { readonly kind: 'exists'; readonly join: Join }
  | { readonly kind: 'where'; readonly condition: Syntax }
  | { readonly kind: 'not'; readonly tests: readonly Test[] }
  | { readonly kind: 'or'; readonly branches: readonly (readonly Test[])[] }

/** Orders by a value of the row that `parents` lead to: its number of `counted` children, or else its field. */
export type SortKey = OrderKey & { readonly parents?: readonly Join[]; readonly counted?: Join }

/** What a read returns of a step. For a join, `order` and `limit` apply to the children of each parent. */
export type Output = {
  /** The fields that the application sees. */
  readonly compared: Compared
  readonly order: readonly SortKey[]
  readonly limit: number
  readonly attachments: readonly (Join & { readonly output: Output })[]
  readonly counts: readonly Join[]
}

export type RowsGoal = {
  readonly kind: 'rows'
  readonly output: Output
  /** Reads only the rows with these distinct primary keys, in this order. */
  readonly keys?: readonly Key[] | undefined
  readonly offset: number
  /** Set for a page. It has the encoded position after which the page starts, or null for the first page. */
  readonly after?: readonly string[] | null | undefined
}

/** `filter` asks for a filter without tests that selects the same rows, for a search. */
export type Goal =
  | RowsGoal
  | { readonly kind: 'count' | 'filter' }
  | { readonly kind: 'aggregate'; readonly aggregation: Aggregation }

/** The shards of one table that a plan can read, and the revision of the schema for which it was planned. */
export type TableUse = {
  readonly table: number
  readonly revision: number
  readonly shards: readonly number[]
}

export type RelatedSelection = { readonly root: Step; readonly uses: readonly TableUse[] }

export const NO_LIMIT: number = Number.MAX_SAFE_INTEGER

/** Undefined unless the operation has relations. */
export function relationsOf(operation: {
  readonly kind: string
  readonly related?: RelatedSelection
}): RelatedSelection | undefined {
  return operation.related
}

export function isRelatedKey({ parents, counted }: SortKey): boolean {
  return parents !== undefined || counted !== undefined
}

export function fieldsOfColumns(columns: readonly JoinColumn[]): number[] {
  return columns.map(({ field }) => field)
}

/** The fields of a row that the tests read, apart from its primary key. */
export function fieldsOfTests(tests: readonly Test[]): number[] {
  return tests.flatMap((test) => {
    if (test.kind === 'exists') return fieldsOfColumns(test.join.from)
    if (test.kind === 'where') return []
    return fieldsOfTests(test.kind === 'not' ? test.tests : test.branches.flat())
  })
}

/** The fields from which a sort key continues, in the row that its first `depth` parents lead to. */
export function fieldsOfSortKey({ field, parents, counted }: SortKey, depth = 0): number[] {
  const next = parents?.[depth] ?? counted
  return next === undefined ? [field] : fieldsOfColumns(next.from)
}
