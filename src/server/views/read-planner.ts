/** The plans of the library's reads, as the views and the gateway use them, and the planner through which the views get them. */

import type { ByteString } from '../../base/bytes.ts'
import type { Table } from '../../state/tables/catalog/tables.ts'
import type { ShardValues } from '../../state/tables/columns/sharding.ts'
import type { Member } from '../../state/tables/executor/execute-round.ts'
import type { Execution, Program } from '../../state/tables/executor/program.ts'
import type { StatementShape } from './query-shape.ts'
import type { ForwardedRequest, ViewReply, ViewRequest } from './view-messages.ts'

export type TableShard = { readonly table: Table; readonly number: number }

/** The shards of one table that a statement with relations can read. */
export type RelatedAccess = {
  readonly table: Table
  readonly shards: readonly number[]
  readonly shardValues: ShardValues
}
/** What the activity report shows of one step of a plan. Only a read with relations has several. */
export type ReadStep = {
  readonly table: Table
  readonly shards: readonly number[]
  readonly shape: StatementShape
}

/** A read that the executor is ready to run, beside the views or on the gateway. */
export type PlannedRead = {
  /** In the order of the program's drafts. */
  readonly shards: readonly TableShard[]
  /** Set for a read with relations. */
  readonly accesses: readonly RelatedAccess[] | undefined
  readonly steps: readonly ReadStep[]
  /** It ends with the read's operations, after any earlier writes of a transaction. */
  readonly program: Program
  /** Builds the client's reply. Throws if the rows have made the read fail. */
  resultOf(execution: Execution): unknown
}

/** A search or an `aggregate` that one shard can answer without the executor. */
export type PlannedRequest = {
  readonly request: Extract<ViewRequest, { readonly kind: 'search' | 'aggregate' }>
  readonly steps: readonly ReadStep[]
  /** Builds the client's reply from the reply to `request`. */
  resultOf(reply: ViewReply): unknown
}

/** The library's part of a forwarded read or write. Each method returns null to leave its work to the gateway. */
export type ReadPlanner = {
  /** Does the gateway's part for a call of a handle: checks its options, and chooses its shard. */
  route(call: readonly unknown[], table: Table): { read: readonly unknown[]; number: number } | null
  /** `tables` has the read's own table, and then the others of `request.related`. */
  plan(request: ForwardedRequest, tables: readonly Table[]): PlannedRead | PlannedRequest | null
  /** Plans an encoded member. `shards` are those of its frame, in the order of their drafts. */
  planMember(member: Member, shards: readonly (TableShard & { readonly draft: number })[]): Member | null
  encode(result: unknown): ByteString | null
}
