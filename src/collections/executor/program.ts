/**
 * The input and the output of the executor (docs/internals/design/collections/transactions.md). Both are plain data, because they cross threads.
 * The gateway builds a program from statements that it has authorized and validated, so the executor resolves no name.
 */

import type { Filter } from '../filter/plan.ts'
import type { TemplateValue } from '../filter/syntax/parse-syntax.ts'
import type { EncodedBatch, RecordBatch } from '../record-batch.ts'
import type { Reads } from '../shard/predicates.ts'
import type { Watches } from '../shard/watches.ts'
import type { Task } from '../task.ts'
import type { Key } from '../values/cells.ts'
import type { RowBlock } from '../values/row-block.ts'
import type { AggregateGroup, Aggregation } from '../view/group-table.ts'
import type { OrderKey } from '../view/row-order.ts'
import type { RejectionFields } from './rejection.ts'
import type { CellChanges, RowVersion } from './row-version.ts'
import type { Table } from './table.ts'

/** A filter expression with its template values. Null `partitions` selects all. */
export type RowFilter = {
  readonly expression: string
  readonly values: readonly (readonly [name: string, value: TemplateValue])[]
  readonly partitions: readonly number[] | null
}
/** Keys ascend and are distinct. */
export type RowSelection = readonly Key[] | RowFilter

/** `fields` include the primary key and those of `orderBy`. */
export type RowQuery = {
  readonly filter: RowFilter
  readonly fields: readonly number[]
  readonly limit: number
  readonly orderBy?: readonly OrderKey[] | undefined
  /** A hint that usually no row matches. */
  readonly isProbe?: true
}

export type FieldIncrement = { readonly field: number; readonly name: string; readonly by: number | bigint }
export type ArrayOperation = 'append' | 'remove'

/** `returned`: the fields of the effect's rows, including the primary key. */
type Returning = { readonly returned: readonly number[] | undefined }
/** `positions`: those of the rows in the request, if the shard has only some of them. */
type GivenRows = Returning & { readonly rows: RowBlock; readonly positions: Uint32Array | undefined }
/** Only the `limit` rows with the lowest keys change. */
type SelectedRows = Returning & { readonly selection: RowSelection; readonly limit: number | undefined }
/** With `keepsPartitions`, a stored row moves to `partition` only if its own was dropped. */
export type Placement = { readonly partition: number; readonly keepsPartitions: boolean }

/** The part of a statement in one shard. `draft` is the position of that shard among those of the program. */
export type RowOperation = { readonly draft: number } & (
  | { readonly kind: 'get'; readonly keys: readonly Key[]; readonly fields: readonly number[] }
  | ({ readonly kind: 'query' } & RowQuery)
  | { readonly kind: 'count'; readonly filter: RowFilter }
  | ({ readonly kind: 'aggregate'; readonly filter: RowFilter } & Aggregation)
  /** Writes whole rows. `onTakenKey` applies to generated keys that a client may have chosen too. */
  | (GivenRows & {
      readonly kind: 'put'
      readonly partition: number
      readonly onConflict: 'replace' | 'error' | 'ignore'
      readonly firstKey: number | undefined
      readonly onTakenKey: 'omit' | 'replan' | undefined
    })
  /** A partial upsert: omitted fields keep their stored values, and a new row takes defaults. */
  | (GivenRows &
      Placement & {
        readonly kind: 'merge'
        readonly arrays: readonly (readonly [field: number, operation: ArrayOperation])[]
      })
  /** A stored row that equals a given one in the fields `by` takes that row's `assigned` fields. The other given rows are inserted. */
  | (GivenRows &
      Placement & {
        readonly kind: 'upsertBy'
        readonly by: readonly number[]
        /** For each row, the timestamps in `by` that match any stored time within their millisecond. */
        readonly truncated?: readonly (readonly number[])[] | undefined
        readonly assigned: readonly (readonly number[])[]
        readonly firstKey: number | undefined
      })
  | (SelectedRows &
      Placement & {
        readonly kind: 'update'
        readonly changes: CellChanges
        readonly increments: readonly FieldIncrement[]
      })
  | (SelectedRows & { readonly kind: 'delete' })
  /** Deletes keys without reading their rows. */
  | { readonly kind: 'tombstones'; readonly rows: RowBlock }
  /** A schema change has made the statement invalid. */
  | { readonly kind: 'reject'; readonly message: string }
)
export type OperationOf<Kind> = Extract<RowOperation, { readonly kind: Kind }>

/** The part of a statement's rows that the application sees. */
export type Compared = {
  readonly fields: readonly number[]
  readonly dynamicKeys: readonly string[] | null
  readonly offset: number
}

export type ProgramStatement = {
  readonly operations: readonly RowOperation[]
  /** In a transaction: the digest of the result that the callback has seen, or the row count that the client has predicted. */
  readonly expected?: string | number | undefined
  readonly compared?: Compared | undefined
  /** What a read has watched in its preview, if no stored write has affected that since. */
  readonly unchanged?: Watches | undefined
}

/** A commit, a transaction or a single call. If it `isAborted`, its results are compared and its rows discarded. */
export type ProgramMember = { readonly statements: readonly ProgramStatement[]; readonly isAborted: boolean }

export type Program = {
  /**
   * - `read`: returns the results of the statements, and writes nothing. It checks no unique constraint.
   * - `write`: also returns record batches. The constraints must hold at the end.
   * - `group`: as `write`, but the constraints must hold after each statement.
   */
  readonly goal: 'read' | 'write' | 'group'
  /** Whether the drafts watch all their reads, or only those of constraints. `ifCostly` is for reads that want a guard. */
  readonly watches: 'all' | 'ifCostly' | 'constraints'
  /** They run in turn. Each sees the rows of the earlier ones that were not stale. */
  readonly members: readonly ProgramMember[]
}

/** What a statement has done in one shard. The receipt of the request keeps it for retries. */
export type Effect = {
  /** The first generated key, or else the number of rows or groups. */
  readonly result: number
  /** The positions in the request of the rows that were not inserted. */
  readonly skipped?: readonly number[] | undefined
  readonly rows?: RowBlock | undefined
  readonly groups?: readonly AggregateGroup[]
}

export type Conclusion =
  /** `effects` has an item for each statement that expects no result. Stale members have written nothing. */
  | {
      readonly kind: 'done'
      readonly effects: readonly (readonly Effect[])[]
      readonly staleMembers: readonly number[]
    }
  | { readonly kind: 'rejected'; readonly rejection: RejectionFields }
  /** A generated key is in use, so the gateway must generate others. */
  | { readonly kind: 'keyTaken' }

/** What a program has read and written in one shard. `claimed` is set for a stale transaction. */
export type ShardOutput = {
  readonly watches: Watches
  readonly narrowed: Reads | null
  readonly claimed: Reads | null
  readonly batches: readonly (RecordBatch | EncodedBatch)[]
}

/** `shards` is empty for a read that has watched nothing. */
export type Execution = { readonly conclusion: Conclusion; readonly shards: readonly ShardOutput[] }

/** The stored rows of a shard, without expired ones. Writes may arrive between two calls; the guards of the commit detect them. */
export interface RowStore {
  readonly table: Table
  readonly nowMs: number
  /** Repeating the reads so far would cost more than checking a guard. */
  readonly isCostly: boolean
  /** In the order of `keys`, without the absent ones. `fields` include the primary key. */
  get(keys: readonly Key[], fields: readonly number[], needsPartitions: boolean): Task<RowVersion[]>
  /** `compiled` is the filter of the query, if the caller has compiled it. */
  query(query: RowQuery, compiled?: Filter): Task<RowBlock>
  count(filter: RowFilter): Task<number>
  /** Obtains the memory for record batches of this size. */
  admit(bytes: number): Task<void>
}

/** A program without such an operation needs no view. A preview checks no constraints. */
export function readsRows(operation: RowOperation, { unique }: Table, goal: Program['goal']): boolean {
  if (operation.kind !== 'put') return operation.kind !== 'tombstones' && operation.kind !== 'reject'
  return (
    (goal !== 'read' && unique.length > 0) ||
    operation.onConflict !== 'replace' ||
    operation.onTakenKey !== undefined
  )
}
