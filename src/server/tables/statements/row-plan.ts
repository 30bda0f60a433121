/**
 * Single calls, commits and transactions run the same statements. They share one form, the `RowPlan`: a statement that has been
 * validated and routed for one version of its table, and that yields an executor operation for each shard.
 *
 * Planning is pure and synchronous, so it runs on the thread that executes the statement. Whatever needs the node, such as the
 * generation of keys, the plan only describes, and its caller supplies (run-statements.ts).
 */

import type { Table } from '../../../state/tables/catalog/tables.ts'
import type { HybridTime } from '../../../state/tables/common/hybrid-time.ts'
import type {
  Effect,
  OperationOf,
  ProgramStatement,
  RowOperation,
} from '../../../state/tables/executor/program.ts'
import type { RelatedEffect } from '../../../state/tables/executor/relations/related-effect.ts'
import type { Compared } from '../../../state/tables/executor/row-selection.ts'
import type { OrderKey } from '../../../state/tables/filter/row-order.ts'
import { type RowBlock, toBlock, toRows } from '../../../state/tables/values/row-block.ts'
import type { AggregateGroup } from '../../../state/tables/view/group-table.ts'
import type { RelatedAccess } from '../../views/read-planner.ts'
import type { Call } from '../call/call.ts'
import type { RequestContent } from '../call/request-tags.ts'
import { mergeRows } from '../reader/merge-replies.ts'
import type { Route } from '../shards/shard-routing.ts'
import type { PlannedShard } from '../store/shard-attempt.ts'

export type StatementResult = {
  /** The number of rows that were read or written. Null if rows were deleted without a view to count them. */
  readonly count: number | null
  /** The inserted rows in the order of the request, or else the rows of the effects, merged. */
  readonly rows: RowBlock | null
  readonly skipped?: readonly number[]
  /** The groups of an aggregate, one shard after another. */
  readonly groups?: readonly AggregateGroup[]
  readonly related?: RelatedEffect | undefined
  /** The time of a write that had a frame to itself. */
  readonly time?: HybridTime
}

/** The first of some consecutive generated keys. `onTakenKey` is set if no guard covers them, so that the executor must look them up. */
export type GeneratedKeys = {
  readonly firstKey: number
  readonly onTakenKey: OperationOf<'put'>['onTakenKey']
}

/** The generated keys decide which shard gets each row, so all shards must use one range of `count` keys. */
export type SharedKeys = {
  readonly count: number
  /** The first key that the transaction's preview has reported. */
  readonly preferred: number | undefined
  /** The shards that get a row if the keys begin at `firstKey`. It is never empty. */
  readonly shardsFrom: (firstKey: number) => readonly number[]
}

/** A validated statement and its shards, which are the same in every attempt. */
export type RowPlan = Route & {
  /** What the request tag of a Milvus write covers. */
  readonly content?: (() => RequestContent) | undefined
  /**
   * Set if applying the write twice would change its result. The gateway then tries to recognise a retry even without a
   * request ID.
   */
  readonly infersTag?: boolean
  /** The keys that the caller has chosen, and that could also be generated. */
  readonly givenKeys?: readonly number[]
  /** Set if each shard needs its own range of generated keys. Returns the length of that range. */
  readonly countNewKeys?: ((number: number) => number) | undefined
  readonly sharedKeys?: SharedKeys | undefined
  /** The rows have keys from `reserveIds`, which a client may have chosen since. */
  readonly hasReservedKeys?: boolean
  /** Set for a statement with relations: the shards that it reads in its own table, and in each other table that it names. */
  readonly related?: readonly RelatedAccess[]
  /** Set for a delete by key that reads its rows only to count them. If they are not in memory, its handle sends it again alone. */
  readonly countsByReading?: boolean
  /**
   * Set if the statement preserves the fields that it does not name. It must then be planned again after a field was
   * added.
   */
  readonly keepsNewFields?: boolean
  /** Builds the operation for one shard. A plan with `countNewKeys` or `sharedKeys` needs `keys`. */
  operationIn(shard: PlannedShard, keys?: GeneratedKeys): RowOperation
  /** Combines the effects of all shards, given in the order of `shards`, into the statement's result. */
  summarize(effects: readonly Effect[]): StatementResult
  /** Counts the rows of a single delete by key after it was applied. The shards must return their sequences. */
  readonly countDeleted?: (reader: Call['reader'], effects: readonly Effect[]) => Promise<number | null>
}

/**
 * Validates a request against a table. `related` has the other tables that the request names. It has no side effect, and throws
 * only for an invalid request.
 */
export type Planner = (call: PlanContext, table: Table, related?: readonly Table[]) => RowPlan

/** What planning uses of its call. The views' thread can supply it too. */
export type PlanContext = {
  readonly random: Pick<Call['random'], 'u32'>
  /** Absent for a forwarded read, whose plan never reaches another node. */
  readonly clusterVersion?: Call['clusterVersion']
  /** Absent on the views' thread, which therefore cannot check the constraints that a handle declares. */
  readonly catalog?: Pick<Call['catalog'], 'known'>
}

/** How a client sees the result of a statement. */
export type ResultShape = {
  /** The result as plain data. An atomic commit returns it. */
  readonly output?: ((table: Table, result: StatementResult) => unknown) | undefined
  /** The part of the result's rows that `output` reveals. */
  readonly compared?: ((table: Table) => Compared | undefined) | undefined
}
export type ShapedStatement = {
  readonly table: Table
  readonly request: ResultShape
  readonly plan: RowPlan
}

/**
 * The part of a statement's rows that its digest covers. With several shards it skips no rows, because the offset
 * applies only after their rows are merged.
 */
export function comparedIn(
  { request, plan: { shards } }: ShapedStatement,
  table: Table,
): Compared | undefined {
  const compared = request.compared?.(table)
  return compared === undefined || shards.length === 1 ? compared : { ...compared, offset: 0 }
}

/** Adds to the operations of a statement what its transaction expects of their result. */
export function programStatementOf(
  statement: ShapedStatement & { readonly request: Pick<ProgramStatement, 'expected' | 'previewedMs'> },
  operations: readonly RowOperation[],
): ProgramStatement {
  const { expected, previewedMs } = statement.request
  if (typeof expected !== 'string' || operations[0]?.kind === 'reject') return { operations, expected }
  return { operations, expected, compared: comparedIn(statement, statement.table), previewedMs }
}

/** The distinct shards of a statement: its own, and then those that its relations read. */
export function shardsOfPlan(
  table: Table,
  { shards, related }: Pick<RowPlan, 'shards' | 'related'>,
): { readonly table: Table; readonly number: number }[] {
  const all = shards.map((number) => ({ table, number }))
  if (related === undefined || shards.length === 0) return all
  for (const access of related)
    for (const number of access.shards)
      if (!all.some((one) => one.table.id === access.table.id && one.number === number))
        all.push({ table: access.table, number })
  return all
}

/** The sum of the counts, and the first `limit` rows of all shards. */
export function mergeEffects(
  { schema }: Table,
  effects: readonly Effect[],
  limit: number = Number.MAX_SAFE_INTEGER,
  orderBy?: readonly OrderKey[],
): StatementResult {
  const first = effects[0]
  if (effects.length < 2) return { count: first?.result ?? 0, rows: first?.rows ?? null }
  const parts = effects.flatMap(({ rows }) => (rows === undefined ? [] : toRows(schema, rows)))
  return {
    count: effects.reduce((sum, { result }) => sum + result, 0),
    rows: parts.length < effects.length ? null : toBlock(mergeRows(schema, parts, limit, orderBy)),
  }
}
