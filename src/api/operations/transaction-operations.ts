/**
 * The node's side of `db.transaction()` (docs/internals/design/collections/transactions.md). It keeps no state between calls: `preview` runs
 * one statement without writing, and `transact` commits if every result that the callback has seen still holds.
 */

import type { ByteString } from '../../base/bytes.ts'
import { isCount } from '../../base/json/json-shape.ts'
import { internalCommand } from '../../redis/data-request.ts'
import type { CommitResult } from '../../server/collections/commits/atomic-commit.ts'
import {
  type CommitRequest,
  type MemberTargets,
  type Priority,
  priorityOf,
} from '../../server/collections/commits/commit-request.ts'
import type { RowRequest } from '../../server/collections/commits/resolve-statements.ts'
import { claimFor } from '../../server/collections/conflict-loop.ts'
import { checkOptions, invalidArgument, STATEMENTS_MAX } from '../arguments.ts'
import { type Check, parseKeyChanges } from './atomic-operations.ts'
import type { OperationContext } from './context.ts'
import type { ServiceClient } from './service-client.ts'
import {
  type Drawn,
  expectationOf,
  type Observed,
  type Statement,
  statementRequest,
} from './transaction-statements.ts'
import { sizeOf } from './value-size.ts'

/** A write that the client has answered without a preview is `'staged'`. */
export type Statements = readonly (readonly [Statement, Observed | 'staged'])[]
type Commands = readonly (readonly ByteString[])[]

export type TransactionOperations = {
  transact(
    checks: readonly Check[],
    commands: Commands,
    statements: Statements,
    options: { readonly isAborted?: boolean; readonly priority?: Priority },
  ): Promise<CommitResult>
  /** Commits transactions in turn in one log entry, except the `staleMembers`. If the result `isStale`, none was committed. */
  transactGroup(
    members: readonly (readonly [Commands, Statements, isAborted?: boolean])[],
  ): Promise<CommitResult>
}

export function transactionOperations(context: OperationContext): TransactionOperations {
  const caller = context.collections
  return {
    async transact(checks, commands, statements, transaction) {
      checkStatements(statements)
      checkOptions('a transaction', transaction, ['isAborted', 'priority'])
      const { priority } = transaction
      if (
        priority !== undefined &&
        !(isCount(priority?.owner) && isCount(priority.attemptMs) && isCount(priority.ticket))
      )
        throw invalidArgument('the priority of a transaction has an owner and a duration')
      const keys = parseKeyChanges(context, checks, commands)
      if ('kind' in keys) return keys
      // A reservation needs the watches of the current results.
      const rows = requestsOf(caller, statements, 0, priority === undefined)
      const mode = { kind: 'transaction', isAborted: Boolean(transaction.isAborted), priority } as const
      const commit = { rows, hasFilter: true, tag: context.requestId, mode, ...keys }
      return withKeyReservations(context, commit, () =>
        caller.commit(commit, () => sizeOf([commands, statements])),
      )
    },
    transactGroup: (members) => transactGroup(context, caller, members),
  }
}

async function transactGroup(
  context: OperationContext,
  caller: ServiceClient,
  given: Parameters<TransactionOperations['transactGroup']>[0],
): Promise<CommitResult> {
  if (
    !Array.isArray(given as unknown) ||
    !given.every((one): boolean => Array.isArray(one?.[1]) && one[1].length > 0)
  )
    throw invalidArgument('a group is an array of transactions with their commands and statements')
  checkStatements(given.flatMap(([, statements]) => statements))
  const byMember: CommitRequest['commands'][] = []
  for (const [commands, , isAborted] of given) {
    const keys = parseKeyChanges(context, [], isAborted === true ? [] : commands)
    if ('kind' in keys) return keys
    byMember.push(keys.commands)
  }
  const commands = byMember.flat()
  const members = byMember.map((own, at) => ({ commands: own, isAborted: given[at]?.[2] === true }))
  const meetsReservation = context.keyReservations.wait(commands) !== null
  const rows = given.flatMap(([, statements], at) => requestsOf(caller, statements, at, true))
  const listMembers = (): MemberTargets[] =>
    given.map(([, statements], at) => ({
      commands: byMember[at] ?? [],
      names: statements.map(([[, name]]) => name),
    }))
  return caller.commit(
    {
      checks: [],
      commands,
      rows,
      hasFilter: true,
      tag: context.requestId,
      mode: { kind: 'transactionGroup', members, listMembers, meetsReservation },
    },
    () => sizeOf(given),
  )
}

export function checkStatements(statements: Statements): void {
  if (
    !Array.isArray(statements) ||
    statements.length > STATEMENTS_MAX ||
    !statements.every((one): boolean => Array.isArray(one))
  )
    throw invalidArgument(`a transaction has an array of at most ${STATEMENTS_MAX} statements`)
}

export function requestsOf(
  caller: ServiceClient,
  statements: Statements,
  member: number,
  usesGuards: boolean,
): RowRequest[] {
  return statements.map(([statement, observed]) => {
    const drawn: Drawn = (observed === 'staged' ? null : observed) ?? {}
    const expectation = expectationOf(statement, observed, usesGuards)
    return statementRequest(caller, statement, drawn, {
      kind: 'transaction',
      firstKey: drawn.firstKey,
      expectation,
      member,
    })
  })
}

/** Waits for the reservations of other transactions. After a conflict, one with a priority reserves the keys that it has read. */
async function withKeyReservations(
  { keys, keyReservations }: OperationContext,
  { checks, commands, mode }: CommitRequest,
  commit: () => Promise<CommitResult>,
): Promise<CommitResult> {
  const priority = priorityOf(mode)
  await keyReservations.wait(commands, priority?.owner, priority?.ticket)
  if (priority === undefined) return commit()
  let reserved: typeof checks = []
  try {
    const result = await commit()
    // A user who may only read a key must not delay its writers.
    if (result.isStale || result.kind === 'checksFailed')
      reserved = checks.filter(({ key }) => keys.refusalOf(internalCommand(['set', key, ''])) === null)
    return result
  } finally {
    await keyReservations.reserve(priority.owner, reserved, claimFor(priority.attemptMs), priority.ticket)
  }
}
