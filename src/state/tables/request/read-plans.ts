/** Validated queries and searches, as the Milvus decoders and the library pass them to the table service. */

import type { Column } from '../columns/column.ts'
import type { Field, ScalarValue } from '../columns/schema.ts'
import { type Expression, textOf } from '../filter/expression.ts'
import type { Filter as CompiledFilter } from '../filter/plan.ts'
import type { OrderKey } from '../filter/row-order.ts'
import { TIME_ZONE_TEMPLATE } from '../filter/syntax/parse-syntax.ts'
import { RequestError } from '../refusals/request-error.ts'
import { UTC } from '../values/time-zone.ts'
import type { OutputFields } from './output-fields.ts'

export const RESULTS_MAX = 16_384
export const QUERY_TEXTS_BYTES_MAX = 1024 * 1024
/** The limit on the query vectors or texts of one search. */
export const QUERIES_MAX = 16_384
export const RRF_K_DEFAULT = 60

export const ConsistencyLevel = { strong: 0, session: 1, bounded: 2, eventually: 3, customized: 4 } as const
export type ConsistencyLevel = (typeof ConsistencyLevel)[keyof typeof ConsistencyLevel]

export const SCORE_MODES = ['max', 'sum', 'avg'] as const

export type ScoreMode = (typeof SCORE_MODES)[number]

/** A curve whose value is 1 within `offset` of `origin`, and falls to `decay` at a further distance of `scale`. */
export type DecayCurve = {
  readonly shape: 'gauss' | 'exp' | 'linear'
  readonly origin: number
  readonly scale: number
  readonly offset: number
  readonly decay: number
}

export type Ranker =
  /**
   * Combines a hit's similarities from all searches by `scoreMode`, and multiplies the result by the decay curve at the
   * value of `field`.
   */
  | {
      readonly kind: 'decay'
      readonly field: number
      readonly curve: DecayCurve
      readonly scoreMode: ScoreMode
      readonly isNormalized: boolean
    }
  /** Reciprocal rank fusion: the sum of 1 / (k + rank). */
  | { readonly kind: 'rrf'; readonly k: number }
  /** The weighted sum of the scores, which are first mapped to 0…1 if `isNormalized`. */
  | { readonly kind: 'weighted'; readonly weights: readonly number[]; readonly isNormalized: boolean }

export type Boost = {
  /** Null: applies to every hit. */
  readonly filter: CompiledFilter | null
  readonly weight: number
  /**
   * If set, the weight is multiplied by a hash of the field in [0, 1). If `seed` is null, each request uses a new random
   * seed.
   */
  readonly random: { readonly field: number; readonly seed: number | null } | null
}

export type Boosts = {
  readonly functions: readonly Boost[]
  /** How the weights of the functions that match a hit combine. */
  readonly functionMode: 'multiply' | 'sum'
  /** How the combined weight changes the score. */
  readonly boostMode: 'multiply' | 'sum'
}

export type FilterValue =
  ScalarValue | null | readonly FilterValue[] | { readonly [key: string]: FilterValue }

export type Filter = {
  /** An empty expression matches all rows. */
  readonly expression: Expression
  readonly values: ReadonlyMap<string, FilterValue>
}

export type QueryRequest = {
  readonly partitions: readonly string[]
  readonly filter: Filter
  /** Null for `count(*)`. */
  readonly output: OutputFields | null
  /** Rows are ordered by these, and then by ascending primary key. */
  readonly orderBy: readonly OrderKey[]
  /** The encoded position after which the rows start. */
  readonly after?: readonly string[]
  /** The maximum number of rows after `offset`. Null means no limit. */
  readonly limit: number | null
  readonly offset: number
  /** Null means the table's default. */
  readonly consistency: ConsistencyLevel | null
}

/** A nearest-neighbour search on one field. */
export type VectorSearch = {
  readonly field: Field
  /** One row per query: a vector, or the key of the row whose vector to use. */
  readonly queries: { readonly kind: 'vectors' | 'keys'; readonly column: Column }
  readonly filter: Filter
  /** The maximum number of hits per query, after `offset`. */
  readonly limit: number
  readonly offset: number
  /** In upper case. Null means the index's metric. */
  readonly metric: string | null
  /** HNSW's `ef`; null: the default. */
  readonly expansion: number | null
  /** The bounds of a range search. The metric determines which bound is the lower one. */
  readonly radius: number | null
  readonly rangeFilter: number | null
  readonly groupBy: { readonly field: Field; readonly size: number; readonly isStrict: boolean } | null
  readonly iterator: SearchIterator | null
  /** Whether this search is a page of a legacy iterator, which the client implements with successive range searches. */
  readonly isLegacyPage: boolean
  readonly boosts: Boosts | null
}

/** The position of a search iterator, which pages through one list of hits. */
export type SearchIterator = {
  readonly batchSize: number
  /** Null on the first page. */
  readonly token: string | null
  /** The last score of the previous page. */
  readonly lastBound: number | null
}

export type SearchPlan = {
  readonly partitions: readonly string[]
  readonly output: OutputFields
  /** Null means the table's default. */
  readonly consistency: ConsistencyLevel | null
  /** The number of decimal places in scores. Null means no rounding. */
  readonly roundDecimal: number | null
  /** Reorders the best `offset` plus `limit` hits. */
  readonly orderBy: readonly OrderKey[]
}

export type SearchRequest = SearchPlan & { readonly search: VectorSearch; readonly ranker: Ranker | null }

/** Several searches whose hits are fused into one list. */
export type HybridSearchRequest = SearchPlan & {
  readonly searches: readonly VectorSearch[]
  readonly ranker: Ranker
  /** The grouping, which all the searches share. */
  readonly groupBy: VectorSearch['groupBy']
  /** How the scores of a group's hits are combined to rank the group. */
  readonly groupScorer: ScoreMode
  readonly limit: number
  readonly offset: number
}

export type SearchInputs = Pick<VectorSearch, 'queries' | 'filter'>

/** Makes the filter interpret timestamps that have no offset in `timeZone`. */
export function withTimeZone(filter: Filter, timeZone: string): Filter {
  if (timeZone === UTC || !/\biso\s*["']/i.test(textOf(filter.expression))) return filter
  return { ...filter, values: new Map([...filter.values, [TIME_ZONE_TEMPLATE, timeZone]]) }
}

/** Names that start with `$` are reserved for the values that the gateway adds. */
export function checkValueName(name: string): void {
  if (name.startsWith('$'))
    throw new RequestError('parameterInvalid', `the name of the filter's value '${name}' cannot start with $`)
}
