/**
 * What the state of a shard in memory is asked, and what it answers: plain data, so that it can go to another thread or
 * another node.
 */

import type { IndexMetric } from '../../../env/nearest-index.ts'
import type { Column, Rows } from '../../../vector/column.ts'
import type { Bounds, Metric } from '../../../vector/distance/metric.ts'
import type { FilterTemplates } from '../../../vector/filter/parse-filter.ts'
import type { Field, Schema } from '../../../vector/schema.ts'
import type { TermStatistics } from '../../../vector/text/bm25.ts'
import type { OrderKey } from '../../../vector/view/row-order.ts'
import type { SparseSearch } from '../../../vector/view/search-segment.ts'

/** What a shard holds, and where its searches may be approximate. */
export type ShardDefinition = {
  readonly schema: Schema
  readonly graphs: readonly Graph[]
  /** After so long rows expire; null: never. */
  readonly lifeSeconds: number | null
  /** Holds the expiry time of each row. */
  readonly expiryField?: Field
}
export type Graph = { readonly field: Field; readonly metric: IndexMetric }

/** Which rows. */
export type RowChoice = {
  /** In Milvus' expression language; empty: all. */
  readonly expression: string
  /** For the names in it. */
  readonly values: FilterTemplates
  /** Null: all. */
  readonly partitions: readonly number[] | null
}

export type GroupBy = { readonly field: number; readonly size: number; readonly isStrict: boolean }

/** Rows whose time in `field` is not after `nowMs` have expired. */
export type Expiry = { readonly field: number; readonly nowMs: number }

/** Among the fields of a `keys` request, asks for the partition of each row. Nodes before release 0.3 omit it from the reply. */
export const PARTITION_FIELD = 2

/** The node that serves a request adds `expiry`, by its own catalog and clock. */
export type ViewRequest = RowsQuestion & { readonly expiry?: Expiry }

/** Fields are named by their ids; the primary key comes with all rows and hits. */
type RowsQuestion =
  /** The first rows by `orderBy`, and then by ascending key. */
  | {
      readonly kind: 'query'
      readonly choice: RowChoice
      readonly fields: readonly number[]
      readonly limit: number
      readonly orderBy?: readonly OrderKey[]
    }
  /** `isStored`: the shard is not loaded, so its records are counted (stored-counts.ts). The choice has no expression. */
  | { readonly kind: 'count'; readonly choice: RowChoice; readonly isStored?: true }
  /** Rows with these keys, as far as there are any. */
  | { readonly kind: 'keys'; readonly keys: Column; readonly fields: readonly number[] }
  /** Which rows of consecutive records live, by their keys: `ShardView.livingRows`. */
  | { readonly kind: 'living'; readonly keys: Column; readonly last: number }
  /** The shard's BM25 statistics for the queries of a search. */
  | { readonly kind: 'termStatistics'; readonly queries: Uint8Array; readonly sparse: SparseSearch }
  | {
      readonly kind: 'search'
      readonly choice: RowChoice
      readonly field: number
      readonly metric: Metric
      readonly queries: Uint8Array
      readonly queryCount: number
      readonly sparse?: SparseSearch
      readonly limit: number
      /** Candidates that an index looks at. */
      readonly expansion: number
      readonly bounds: Bounds | null
      readonly groupBy: GroupBy | null
      readonly fields: readonly number[]
    }

export type Hits = { readonly counts: readonly number[]; readonly scores: Float32Array; readonly rows: Rows }

export type ViewReply =
  | { readonly kind: 'rows'; readonly rows: Rows }
  | { readonly kind: 'count'; readonly count: number }
  | ({ readonly kind: 'hits' } & Hits)
  | { readonly kind: 'termStatistics'; readonly statistics: TermStatistics }
  /** A bit for each key that was asked about. */
  | { readonly kind: 'living'; readonly bits: Uint8Array }
  /** The request is wrong; the message says how. */
  | { readonly kind: 'refused'; readonly message: string }
  /** Between nodes: whoever was asked has a fault, which it has logged. */
  | { readonly kind: 'failed'; readonly message: string }
