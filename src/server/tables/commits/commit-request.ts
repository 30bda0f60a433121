/** A frame as the library sends it, and the rules that it must obey before it is planned. */

import { isBucketed } from '../../../base/buckets.ts'
import type { ParsedCommand } from '../../../redis/data-request.ts'
import type { DedupTag, WatchedKey } from '../../../state/keys/command.ts'
import type { CommandInfo } from '../../../state/keys/command-info.ts'
import { isJobCommand } from '../../../state/keys/outbox/outbox-command.ts'
import { isAboutAllKeys, isScan } from '../../../state/keys/slots/command-slots.ts'
import {
  TRANSACTION_COMMANDS_MAX,
  WATCHED_KEYS_MAX,
} from '../../../state/keys/transactions/transaction-limits.ts'
import { type Access, crossShardError } from '../../../state/tables/catalog/shard-rule.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import { shardKeyOf } from '../../../state/tables/columns/sharding.ts'
import type { EncodedMember } from '../../../state/tables/executor/encoded-member.ts'
import type { Priority } from '../../../state/tables/executor/execute-round.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import type { Call } from '../call/call.ts'
import type { KeyCommand } from '../frames/frame.ts'
import type { AtomicRequest } from '../frames/send-atomic.ts'
import type { PlannedStatement, RowRequest } from './resolve-statements.ts'

/** A single write, an atomic commit or a transaction. The caller has authorized its checks and commands. */
export type MemberRequest = {
  readonly kind: 'write' | 'commit' | 'transaction'
  /** While the statements are `encoded`, these are the entries of their header, and have no planner. */
  readonly rows: readonly RowRequest[]
  readonly encoded?: Pick<EncodedMember, 'bytes' | 'header' | 'tenant'> | undefined
  readonly checks: readonly WatchedKey[]
  readonly commands: readonly Pick<ParsedCommand, 'info' | 'args' | 'database'>[]
  /** The callback of the transaction has thrown, so only its reads are validated. */
  readonly isAborted?: boolean
  /** A transaction sends this after repeated conflicts. If the attempt is stale, the queue holds its reads for the next one. */
  readonly priority?: Priority | undefined
}

/**
 * Where the rows of sharded tables are, so that a handle can put only the members that share a Raft group into one frame.
 * `routes` has the Raft group of each bucket, or 0 for the group of the keys.
 */
export type Placement = {
  readonly routes: readonly number[]
  /** The shard key of each table in the request, sorted by name. */
  readonly shardKeys: readonly (readonly [table: string, field: string | null])[]
}

export type CommitRequest = {
  /** Either all are atomic commits, which take effect in this order, or none is. */
  readonly members: readonly MemberRequest[]
  readonly tag: DedupTag | null
  /** Set while the members are `encoded`. Returns the statements of each, or throws if one is malformed. */
  readonly decode?: (() => readonly (readonly RowRequest[])[]) | undefined
  /** The estimated number of values in the encoded statements, for the call's memory lease. */
  readonly encodedValues?: number
  /** The placement by which the handle has divided its commits. The frame is split if that is outdated. */
  readonly assumed?: Placement | undefined
  /** Returns the members to the handle unexecuted, because one of them would make the others wait. */
  readonly mustSplit?: boolean
  /** The place of a frame without rows in the order of its connection. */
  readonly position?:
    | (Required<Pick<AtomicRequest, 'submit'>> & { readonly reached: Promise<void> })
    | undefined
}

/** Returns the statement of a single write that has a frame to itself. Only such a write may span Raft groups. */
export function loneWriteOf(members: readonly MemberRequest[]): RowRequest | undefined {
  return members.length === 1 && members[0]?.kind === 'write' ? members[0].rows[0] : undefined
}

/** Checks the limits on keys, and returns the commands of all members in their order. */
export function validCommandsOf(members: readonly MemberRequest[]): KeyCommand[] {
  const all: KeyCommand[] = []
  let checkCount = 0
  for (let member = 0; member < members.length; member++) {
    const { checks, commands } = members[member] as MemberRequest
    checkCount += checks.length
    for (const { info, args, database = 0 } of commands) {
      requireAtomic(info)
      all.push({ args, database, member })
    }
  }
  requireAtMost(checkCount, WATCHED_KEYS_MAX, 'checks')
  requireAtMost(all.length, TRANSACTION_COMMANDS_MAX, 'commands')
  return all
}

/** Throws `crossShard` if a commit or transaction uses a sharded table, and does not stay within one tenant. */
export function requireOneTenant(
  { kind, checks, commands }: MemberRequest,
  statements: readonly PlannedStatement[],
): void {
  if (kind === 'write') return
  const accesses = statements.some(({ plan }) => plan.related)
    ? statements.flatMap((one): readonly Access[] => one.plan.related ?? [one])
    : statements
  if (!accesses.some(({ table }) => isBucketed(table.id))) return
  const error = crossShardError(accesses, { hasKeys: checks.length > 0 || !commands.every(isJobCommand) })
  if (error !== null) throw error
}

export function placementOf({ router }: Call, statements: readonly PlannedStatement[]): Placement {
  const tables = new Map(statements.map(({ request, table }) => [request.name, table]))
  const keyOf = (name: string): string | null => shardKeyOf((tables.get(name) as Table).schema)?.name ?? null
  return {
    routes: router.bucketRoutes(),
    shardKeys: [...tables.keys()].sort().map((name) => [name, keyOf(name)]),
  }
}

function requireAtomic(info: CommandInfo): void {
  // The leader replaces a command that contains a script with the script's effects, which would lose the rows.
  const isScript = info.docs.group === 'scripting'
  if (!isScript && !isAboutAllKeys(info) && !isScan(info)) return
  const reason = isScript
    ? 'use plain commands and checks instead of a script'
    : 'it spans all groups; send it separately'
  throw new RequestError('parameterInvalid', `'${info.name}' cannot be part of an atomic commit: ${reason}`)
}

function requireAtMost(count: number, max: number, what: string): void {
  if (count > max) throw new RequestError('parameterInvalid', `an atomic commit has at most ${max} ${what}`)
}
