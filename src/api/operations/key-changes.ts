/** The checks and key commands of atomic commits and transactions (docs/internals/design/tables/atomic-commits.md). */

import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import { inDatabase } from '../../redis/acl/authorize-request.ts'
import { internalCommand, type ParsedCommand, type ParsedTransaction } from '../../redis/data-request.ts'
import type { MemberRequest } from '../../server/tables/commits/commit-request.ts'
import type { AtomicCommand, WatchedKey } from '../../state/keys/command.ts'
import type { ErrorReply, Reply } from '../../state/keys/reply.ts'
import { ABSENT_REVISION, type AtomicOutcome } from '../../state/keys/transactions/atomic-outcome.ts'
import { invalidArgument } from '../arguments.ts'
import type { OperationContext } from './context.ts'
import { parseCommand, resolveCommand } from './key-operations.ts'
import { readRevision } from './read-revision.ts'

export type Check = readonly [key: ByteString, revision: number | null]

/** The result of a commit that has an unknown or a denied command. */
export type KeysRefused = Extract<AtomicOutcome, { readonly kind: 'commandFailed' }> | ErrorReply

export type RevisionOperations = {
  /** `isUnordered`: the transport sends it as it does `unorderedCommand`. */
  revision(key: ByteString, isUnordered?: boolean): Promise<Reply>
}

export function revisionOperations({ keys, requestId }: OperationContext): RevisionOperations {
  return {
    async revision(key) {
      if (typeof key !== 'string') throw invalidArgument('a key must be a string')
      return readRevision(keys, key, requestId)
    },
  }
}

function watchOf(check: Check): WatchedKey {
  const [key, revision]: Check | readonly [] = Array.isArray(check) ? check : []
  if (
    typeof key !== 'string' ||
    (revision !== null && !(Number.isSafeInteger(revision) && Number(revision) > 0))
  )
    throw invalidArgument(
      'check() takes a key and the result of keys.revision(): a positive integer, or null',
    )
  return { key, revision: revision ?? ABSENT_REVISION }
}

/** A `keys.revision()` joins a frame as `holdfast.watch`, which is not in the table of the Redis port. It needs the privilege for WATCH. */
function parseCommandOfCommit(args: readonly ByteString[]): ParsedCommand | ErrorReply {
  const entry = resolveCommand(args)
  if (entry.kind !== 'error') return parseCommand(entry, args)
  return args[0] === 'holdfast.watch' && args.length === 2 ? internalCommand(args) : entry
}

/** Parses and authorizes the checks and commands of a commit, or returns the result that refuses it. */
export function parseKeyChanges(
  { keys }: OperationContext,
  checks: readonly Check[],
  given: readonly (readonly ByteString[])[],
): Pick<MemberRequest, 'checks' | 'commands'> | KeysRefused {
  if (!Array.isArray(checks as unknown) || !Array.isArray(given as unknown))
    throw invalidArgument('a commit takes arrays of checks and commands')
  if (checks.length + given.length === 0) return { checks: [], commands: [] }
  const commands: ParsedCommand[] = []
  for (const args of given) {
    const command = parseCommandOfCommit(args)
    if (command.kind === 'error') return { kind: 'commandFailed', position: commands.length, error: command }
    commands.push(command)
  }
  const request: ParsedTransaction = { kind: 'transaction', watches: checks.map(watchOf), commands }
  const refusal = keys.refusalOf(request)
  if (refusal !== null) return refusal
  const placed = inDatabase(request, keys.database) as ParsedTransaction
  return { checks: placed.watches, commands: placed.commands }
}

/** Converts an atomic commit whose commands `parseKeyChanges` has accepted into a request of a connection. */
export function requestOfCommand({
  watches,
  commands,
  databases,
  session,
  atomic,
}: AtomicCommand): ParsedTransaction {
  const parsed = commands.map((args, at): ParsedCommand => {
    const command = parseCommandOfCommit(args)
    assert(command.kind !== 'error', 'the command was resolved before')
    return { ...command, database: databases?.[at] ?? 0 }
  })
  return {
    kind: 'transaction',
    watches,
    commands: parsed,
    atomic,
    ...(session === null ? {} : { tag: session }),
  }
}
