/** The four kinds of commit, and the rules that a request must obey before it is planned. */

import assert from 'node:assert/strict'
import { isBucketed } from '../../../base/buckets.ts'
import type { Collection } from '../../../collections/catalog/collections.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import { type Access, accessByRows, crossShardError } from '../../../collections/shard-rule.ts'
import { shardKeyOf } from '../../../collections/sharding.ts'
import type { ShardStep } from '../../../kv/command.ts'
import type { CommandInfo } from '../../../kv/command-info.ts'
import { isJobCommand } from '../../../kv/outbox/outbox-command.ts'
import { isAboutAllKeys, isScan } from '../../../kv/slots/command-slots.ts'
import { TRANSACTION_COMMANDS_MAX, WATCHED_KEYS_MAX } from '../../../kv/transactions/transaction-limits.ts'
import { TRANSACTION_BYTES_MAX } from '../../../redis/transactions/client-transaction.ts'
import type { Commit } from '../commit-router.ts'
import type { Call } from '../service/call.ts'
import { bytesOfCommand } from '../shard-router.ts'
import type { Resolved, RowRequest } from './resolve-statements.ts'

/**
 * A transaction sends this after repeated conflicts. If the attempt is stale, the shards reserve its rows for the next
 * one. `ticket` is the time at which the transaction began.
 */
export type Priority = { readonly owner: number; readonly attemptMs: number; readonly ticket: number }

/** The commands and the collection names of one commit in a group, and the rows or keys of the change to each name. */
export type MemberTargets = {
  readonly commands: Commit['commands']
  readonly names: readonly string[]
  readonly rows?: readonly (readonly unknown[])[]
}

/** The tables and commands of a commit, or of one member of a group. */
export type MemberAccess = { readonly accesses: readonly Access[]; readonly commands: Commit['commands'] }

/**
 * Where the rows of sharded tables are, so that a handle can group only the commits that share a Raft group. `routes`
 * has the Raft group of each bucket, or 0 for the group of the keys.
 */
export type Placement = {
  readonly routes: readonly number[]
  /** The shard key of each table in the request, sorted by name. */
  readonly shardKeys: readonly (readonly [table: string, field: string | null])[]
}

/** The kind of a commit. A transaction `isAborted` if its callback has thrown; only its reads are validated then. */
export type CommitMode =
  | { readonly kind: 'commit' }
  /** Several commits of one handle, whose statements are joined. It is refused if the `assumed` placement is outdated. */
  | {
      readonly kind: 'commitGroup'
      readonly assumed?: Placement | undefined
      readonly listMembers: () => readonly MemberTargets[]
    }
  | { readonly kind: 'transaction'; readonly isAborted: boolean; readonly priority: Priority | undefined }
  /**
   * Several transactions of one handle. `meetsReservation` means that one of their keys is reserved, which declines the
   * group at once.
   */
  | {
      readonly kind: 'transactionGroup'
      readonly members: readonly { readonly commands: Commit['commands']; readonly isAborted: boolean }[]
      readonly listMembers: () => readonly MemberTargets[]
      readonly meetsReservation: boolean
    }

export type CommitRequest = Pick<Commit, 'checks' | 'commands' | 'tag' | 'position'> & {
  readonly mode: CommitMode
  readonly rows: readonly RowRequest[]
  /** A change has a filter, or checks whether its keys are taken, so the commit may have to be planned again. */
  readonly hasFilter?: boolean
}

export function isGroup(mode: CommitMode): mode is Extract<CommitMode, { readonly listMembers: unknown }> {
  return mode.kind === 'commitGroup' || mode.kind === 'transactionGroup'
}

export function isTransaction({ kind }: CommitMode): boolean {
  return kind === 'transaction' || kind === 'transactionGroup'
}

export function priorityOf(mode: CommitMode): Priority | undefined {
  return mode.kind === 'transaction' ? mode.priority : undefined
}

/**
 * Whether every attempt must guard all of its reads. A commit of only upserts and deletes need not: it can fall back to
 * guarding the rows that it writes.
 */
export function mustWatch({ mode, rows }: CommitRequest): boolean {
  return isTransaction(mode) || rows.some(({ output }) => output !== undefined)
}

export function validateCommit(request: CommitRequest): void {
  const { checks, commands, mode, position } = request
  assert(position === undefined || !isTransaction(mode), 'a transaction is outside the call order')
  requireAtMost(checks.length, WATCHED_KEYS_MAX, 'checks')
  requireAtMost(commands.length, TRANSACTION_COMMANDS_MAX, 'commands')
  for (const { info } of commands) {
    const reason = reasonToExclude(info)
    if (reason !== null)
      throw new RequestError(
        'parameterInvalid',
        `'${info.name}' cannot be part of an atomic commit: ${reason}`,
      )
  }
}

/** Lists the tables and commands of each member, for the shard rule. Returns no members if no table is sharded. */
export function shardedMembers(
  { commands, mode }: CommitRequest,
  { statements }: Resolved,
): readonly MemberAccess[] {
  if (!statements.some(({ collection }) => isBucketed(collection.id))) return []
  if (mode.kind === 'transactionGroup') {
    const byMember = Map.groupBy(statements, ({ request }) => request.member ?? 0)
    return mode.members.map((one, at) => ({ accesses: byMember.get(at) ?? [], commands: one.commands }))
  }
  const commits = mode.kind === 'commitGroup' ? mode.listMembers() : []
  if (commits.length === 0) return [{ accesses: statements, commands }]
  const collections = collectionsOf(statements)
  // The statements of a group of commits are joined, so the values come from each member's own rows.
  return commits.map(({ commands: own, names, rows = [] }) => ({
    accesses: names.map((name, at) => accessByRows(collections.get(name) as Collection, rows[at] ?? [])),
    commands: own,
  }))
}

/**
 * Whether each member that uses a sharded table stays within one tenant. A single commit that does not throws
 * `crossShard`. A group gets false and is split, so that only the member at fault receives the error.
 */
export function obeysShardRule({ checks, mode }: CommitRequest, members: readonly MemberAccess[]): boolean {
  return members.every(({ accesses, commands }) => {
    const hasKeys = checks.length > 0 || !commands.every(isJobCommand)
    const error = crossShardError(accesses, { hasKeys })
    if (error !== null && !isGroup(mode)) throw error
    return error === null
  })
}

export function placementOf({ router }: Call, { statements }: Resolved): Placement {
  const collections = collectionsOf(statements)
  const keyOf = (name: string): string | null =>
    shardKeyOf((collections.get(name) as Collection).schema)?.name ?? null
  return {
    routes: router.bucketRoutes(),
    shardKeys: [...collections.keys()].sort().map((name) => [name, keyOf(name)]),
  }
}

function collectionsOf(statements: Resolved['statements']): ReadonlyMap<string, Collection> {
  return new Map(statements.map(({ request, collection }) => [request.collection_name, collection]))
}

function reasonToExclude(info: CommandInfo): string | null {
  // The leader replaces a command that contains a script with the script's effects, which would lose the rows.
  if (info.docs.group === 'scripting') return 'use plain commands and checks instead of a script'
  return isAboutAllKeys(info) || isScan(info) ? 'it spans all groups; send it separately' : null
}

function requireAtMost(count: number, max: number, what: string): void {
  if (count > max) throw new RequestError('parameterInvalid', `an atomic commit has at most ${max} ${what}`)
}

export function requireWithinLimit({ checks, commands }: CommitRequest, shards: readonly ShardStep[]): void {
  const bytes = bytesOfCommand(checks, [...commands, ...shards])
  requireAtMost(bytes, TRANSACTION_BYTES_MAX, 'bytes; split it')
}
