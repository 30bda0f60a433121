/**
 * The node keeps no state for a running transaction, yet a statement must see the transaction's earlier writes, and the
 * commit must be able to check its result (docs/internals/design/tables/transactions.md#previews).
 *
 * A preview is therefore a program that first repeats the earlier writes in a draft and then runs the statement. Its
 * reply has a digest of the result. This module builds both. It uses no part of the node, so it also runs beside the
 * views.
 */

import assert from 'node:assert/strict'
import { blockOfKeys, routeRows, rowsInShard } from '../../server/tables/shards/shard-routing.ts'
import { planOrReject } from '../../server/tables/statements/replanning.ts'
import {
  comparedIn,
  type PlanContext,
  type RowPlan,
  type ShapedStatement,
  type StatementResult,
  shardsOfPlan,
} from '../../server/tables/statements/row-plan.ts'
import { resolveSelection } from '../../server/tables/statements/select-rows.ts'
import { encodeGivenRows, writtenPartition } from '../../server/tables/statements/write-rows.ts'
import type { Access } from '../../state/tables/catalog/shard-rule.ts'
import { crossShardError } from '../../state/tables/catalog/shard-rule.ts'
import type { Table } from '../../state/tables/catalog/tables.ts'
import { DataType, type Field } from '../../state/tables/columns/schema.ts'
import { hasCompositeKey, type ShardValues, shardKeyOf } from '../../state/tables/columns/sharding.ts'
import { digestOf } from '../../state/tables/executor/digest.ts'
import type { Effect, Execution, Program, RowOperation } from '../../state/tables/executor/program.ts'
import { Rejection } from '../../state/tables/executor/rejection.ts'
import { tableLayoutOf } from '../../state/tables/executor/table.ts'
import { timeZoneOf } from '../../state/tables/request/property-values.ts'
import type { Watches } from '../../state/tables/shard/watches.ts'
import { invalidArgument, isPlainObject } from '../arguments.ts'
import type { ErrorFields } from '../holdfast-error.ts'
import type { Id, Row } from '../value-types.ts'
import { fieldsOf } from './error-fields.ts'
import { selectionOf } from './reads/read-options.ts'
import { keepingJsonNulls, rowSource, withoutDropped } from './row-encoding.ts'

/** The rows that a transaction has written to a table, and the IDs that it has deleted. */
export type OwnWrites = readonly [rows: readonly Row[], deleted: readonly Id[]]
/** `isPartial` means that there are more. For a statement with relations, `others` has an item for each other table that it names. */
export type EarlierWrites = readonly [
  ...OwnWrites,
  isPartial: boolean,
  others?: readonly OwnWrites[] | undefined,
]

/**
 * What the commit must reproduce: the digest of a statement's result, the first key that it generated, the seed of its sample, and
 * the time by which it has judged expiry.
 */
export type Observed = {
  digest: string
  firstKey?: number
  seed?: number
  nowMs?: number
}

/** The reply to a preview. That of a write has further fields (previews.ts). */
export type PreviewReply = {
  collection: number
  observed: Observed
  result?: unknown
  /** An error that depends on the stored rows. It replaces `result`. */
  error?: ErrorFields
  /** The shard key values that the statement can reach. The client and the node each check that a transaction has only one. */
  shardValues?: ShardValues
  /** The watches of a partial preview, per shard. The result is valid unless an omitted write matches them. */
  watches?: readonly Watches[]
  /** For a statement with relations: the ID of its own table and of each other one that it names, with the watches in that table. */
  related?: readonly (readonly [table: number, watches: readonly Watches[]])[]
}

export type PreviewPlan = {
  /** Builds the program from the statement's operations, which must follow the order of its shards. */
  programOf(operations: readonly RowOperation[]): Program
  /** `summary` is absent if the statement has failed. */
  conclude(execution: Execution): { reply: PreviewReply; summary?: StatementResult }
}

type EarlierPlan = Pick<RowPlan, 'shards' | 'operationIn'>

/** Checks the form of the earlier writes that a client has sent. */
export function earlierWritesOf(
  rows: unknown,
  deleted: unknown,
  isPartial: unknown,
  others?: unknown,
): EarlierWrites {
  const isOwn = (one: unknown): boolean =>
    Array.isArray(one) && Array.isArray(one[0]) && Array.isArray(one[1])
  if (
    !Array.isArray(rows) ||
    !Array.isArray(deleted) ||
    !(others === undefined || (Array.isArray(others) && others.every(isOwn)))
  )
    throw invalidArgument('the earlier changes must be arrays')
  return others === undefined
    ? [rows, deleted, isPartial === true]
    : [rows, deleted, isPartial === true, others as OwnWrites[]]
}

/** The drafts of the program must be in the order of `shardsOfPlan`. */
export function planPreview(
  call: PlanContext,
  statement: ShapedStatement,
  writes: EarlierWrites,
): PreviewPlan {
  const { table, request, plan } = statement
  const { shardValues } = plan
  const isPartial = writes[2]
  const isSharded = shardKeyOf(table.schema) !== null
  const accesses = plan.related ?? [{ table, shardValues }]
  const error = isSharded || accesses.length > 1 ? crossShardError(accesses, { byBucket: true }) : null
  if (error !== null) throw error
  const shards = shardsOfPlan(table, plan)
  const earlier = earlierOperations(call, { table, shardValues }, shards, writes)
  for (let at = 1; at < accesses.length; at++) {
    const own = writes[3]?.[at - 1]
    if (own !== undefined) earlier.push(...earlierOperations(call, accesses[at] as Access, shards, own))
  }
  return {
    programOf: (operations) => ({
      goal: 'read',
      isWatching: isPartial,
      statements: [{ operations: earlier }, { operations }],
    }),
    conclude({ conclusion, watches, nowMs, version }) {
      assert(
        conclusion.kind === 'done' || conclusion.kind === 'rejected',
        'the caller must generate another key',
      )
      const outcome =
        conclusion.kind === 'done'
          ? (conclusion.effects[1] as Effect[])
          : Rejection.from(conclusion.rejection)
      const compared = outcome instanceof Rejection ? undefined : comparedIn(statement, table)
      const digest = digestOf(tableLayoutOf(table), compared, outcome, version)
      const reply: PreviewReply = { collection: table.id, observed: { digest } }
      if (nowMs !== undefined) reply.observed.nowMs = nowMs
      if (isSharded) reply.shardValues = shardValues
      if (plan.related !== undefined)
        reply.related = accesses.map(({ table: { id } }) => [
          id,
          watches.filter((_, at) => shards[at]?.table.id === id),
        ])
      else if (isPartial) reply.watches = watches
      if (outcome instanceof Rejection) return { reply: { error: fieldsOf(outcome), ...reply } }
      const summary = plan.summarize(outcome)
      reply.result = request.output?.(table, summary)
      return { reply, summary }
    },
  }
}

/** Repeats the earlier writes in the shards of the statement. Those in other shards cannot affect it. */
function earlierOperations(
  call: PlanContext,
  { table, shardValues }: Access,
  shards: ReturnType<typeof shardsOfPlan>,
  { 0: rows, 1: deleted }: OwnWrites | EarlierWrites,
): RowOperation[] {
  if (rows.length + deleted.length === 0) return []
  const plans: EarlierPlan[] = []
  if (rows.length > 0) {
    if (!rows.every(isPlainObject)) throw invalidArgument('rows must be an array of objects')
    const kept = withoutDropped(table.schema, rows)
    plans.push(planOrReject(call, table, (_, version) => planWritten(version, kept)))
  }
  if (deleted.length > 0) plans.push(planDeleted(table, deleted, shardValues))
  return plans.flatMap((plan) =>
    shards.flatMap(({ table: { id }, number }, draft) =>
      id === table.id && plan.shards.includes(number) ? plan.operationIn({ table, number, draft }) : [],
    ),
  )
}

function planWritten(table: Table, given: readonly Row[]): EarlierPlan {
  const rules = { autoId: 'required', isPartial: false, timeZone: timeZoneOf(table.properties) } as const
  const rows = encodeGivenRows(
    rowSource(keepingJsonNulls(table.schema, given), undefined),
    table.schema,
    rules,
  )
  const route = routeRows(table, rows)
  return {
    shards: route.shards,
    operationIn: ({ draft, number }) => ({
      kind: 'put',
      draft,
      rows: rowsInShard(route, rows, number),
      positions: undefined,
      partition: writtenPartition(table, ''),
      onConflict: 'replace',
      returned: undefined,
      firstKey: undefined,
      onTakenKey: undefined,
    }),
  }
}

/** The client lists deleted rows by ID. In a sharded table, their shard key has the value that the statement names. */
function planDeleted(table: Table, ids: readonly Id[], shardValues: ShardValues): EarlierPlan {
  const { schema } = table
  const withShardKey = (value: string): Row[] => {
    const { name, type } = shardKeyOf(schema) as Field
    return ids.map((id) => ({ id, [name]: type === DataType.int64 ? BigInt(value) : value }))
  }
  const named = hasCompositeKey(schema) ? (shardValues ?? []).slice(0, 1).flatMap(withShardKey) : ids
  const { keys, route } = resolveSelection(table, selectionOf('delete()', schema, named))
  const rows = blockOfKeys(table, keys)
  return {
    shards: route.shards,
    operationIn: ({ draft, number }) => ({
      kind: 'tombstones',
      draft,
      rows: rowsInShard(route, rows, number),
    }),
  }
}
