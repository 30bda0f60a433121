/**
 * Turns the members of a request into those of a frame, and finds the shards that they use. If the headers name those shards, the
 * statements stay encoded, and the views plan them. Otherwise the gateway does (docs/internals/design/tables/commit-queue.md#planning).
 */

import { isLinked } from '../../../state/tables/catalog/references.ts'
import { type Table, type Tables, tableNamed } from '../../../state/tables/catalog/tables.ts'
import { idFieldOf, shardKeyOf } from '../../../state/tables/columns/sharding.ts'
import type { ProgramStatement } from '../../../state/tables/executor/program.ts'
import type { RequestTag } from '../../../state/tables/shard/request-receipts.ts'
import { type Call, databaseOf } from '../call/call.ts'
import type { FrameMember } from '../frames/frame.ts'
import { type Route, routeValues } from '../shards/shard-routing.ts'
import { programStatementOf } from '../statements/row-plan.ts'
import { ShardAttempts } from '../statements/run-statements.ts'
import type { ShardAttempt } from '../store/shard-attempt.ts'
import type { MemberRequest } from './commit-request.ts'
import { formerTargets } from './former-targets.ts'
import { missingPrivilege, NO_ROWS, type PlannedStatement, type RowRequest } from './resolve-statements.ts'

/** The statements of each member, and the shards that they use. */
export type Routed = {
  readonly statements: readonly (readonly PlannedStatement[])[]
  readonly attempts: ShardAttempts
  /** Set for a part of a single write (split-write.ts): its planned member, and the request's tags that each shard records. */
  readonly members?: readonly FrameMember[]
  readonly receiptsOf?: (attempt: ShardAttempt, tags: readonly RequestTag[]) => readonly RequestTag[]
}

/**
 * Authorizes and routes encoded members by their headers. Returns null if the gateway must decode them instead, which includes every
 * case that ends in an error. The statements of the result stand for the entries of the headers, and have no plan.
 */
export function routeByHeaders(
  call: Call,
  catalog: Tables,
  members: readonly MemberRequest[],
): Routed | null {
  const attempts = new ShardAttempts()
  const statements: PlannedStatement[][] = []
  for (const member of members) {
    const own: PlannedStatement[] = []
    for (const request of member.rows) {
      const table = settledTable(call, catalog, request)
      if (table === null || missingPrivilege(call, catalog, request) !== null) return null
      const route = routeOf(table, request, member)
      if (route === null) return null
      const { shards, shardValues } = route
      attempts.on(call, table, shards[0] as number).isRead = true
      own.push({ request, call, table, plan: NO_ROWS, shards, shardValues })
    }
    statements.push(own)
  }
  return attempts.all.every(isServedHere) ? { statements, attempts } : null
}

/** Null if there is no such table, or if the name has just moved, so that a retry must first fence its former tables. */
function settledTable(call: Call, catalog: Tables, request: RowRequest): Table | null {
  if (formerTargets(call, catalog, request).length > 0) return null
  return tableNamed(catalog, databaseOf(call, request), request.name)
}

/** Returns the only shard of an entry, or null if the gateway would need the statement's values to find its shards or its keys. */
function routeOf(table: Table, { method }: RowRequest, { kind, encoded }: MemberRequest): Route | null {
  if (table.hasDroppedPartitions || (method !== 'Query' && isLinked(table))) return null
  // A transaction's insert repeats the keys that its preview has generated.
  const mayNeedKeys = method === 'Upsert' || (method === 'Insert' && kind !== 'transaction')
  if (mayNeedKeys && idFieldOf(table.schema).isAutoId) return null
  if (table.shardCount === 1) return routeValues(table, null)
  const tenant = encoded?.tenant
  return tenant === undefined || shardKeyOf(table.schema) === null ? null : routeValues(table, [tenant])
}

/** Whether this node's queue and views will execute the frame. */
function isServedHere({ call: { feeds, queues }, shard }: ShardAttempt): boolean {
  const feed = feeds.feedOf(shard)
  return feed !== null && feed.isLoaded && !feed.isIndexing && !queues.forwards(shard)
}

/** The member of a frame for statements that need no operations: they stay encoded, or return to their handle unexecuted. */
export function unplannedMember(
  attempts: ShardAttempts,
  { kind, isAborted, encoded }: MemberRequest,
  all: readonly PlannedStatement[],
): FrameMember {
  const drafts: number[] = []
  for (const { call, table, shards } of all)
    for (const number of shards) drafts.push(attempts.on(call, table, number).draft)
  const goal = isAborted ? 'read' : 'write'
  if (encoded === undefined) return { goal, statements: [] }
  const { bytes, header, tenant } = encoded
  return { goal, statements: [], encoded: { kind, bytes, header, drafts, tenant } }
}

/** Keeps each member's statements in call order, and omits those that name no row. Adds the shards that they use to `attempts`. */
export async function planMembers(
  attempts: ShardAttempts,
  requests: readonly MemberRequest[],
  planned: Routed['statements'],
): Promise<FrameMember[]> {
  const members: FrameMember[] = []
  for (const { kind, isAborted, priority } of requests) {
    const all = planned[members.length] as PlannedStatement[]
    const routed = all.filter(({ shards }) => shards.length > 0)
    const statements: ProgramStatement[] = []
    for (const one of routed) {
      const operations = attempts.operationsOf(one.call, one.table, one.plan)
      statements.push(programStatementOf(one, Array.isArray(operations) ? operations : await operations))
    }
    let member: FrameMember = { goal: isAborted ? 'read' : 'write', statements }
    if (priority !== undefined) member = { ...member, priority, isWatching: true }
    else if (kind !== 'transaction' && routed.some((one, at) => one !== all[at]))
      member = { ...member, positions: routed.map((one) => all.indexOf(one)) }
    members.push(attempts.link(member))
  }
  return members
}
