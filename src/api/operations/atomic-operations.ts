/** Atomic commits and the revisions that they check (docs/internals/design/collections/atomic-commits.md). */

import type { ByteString } from '../../base/bytes.ts'
import type { WatchedKey } from '../../kv/command.ts'
import type { Reply } from '../../kv/reply.ts'
import { ABSENT_REVISION } from '../../kv/transactions/atomic-outcome.ts'
import { inDatabase } from '../../redis/acl/authorize-request.ts'
import type { ParsedCommand, ParsedTransaction, ReservedPosition } from '../../redis/data-request.ts'
import type { CommitResult } from '../../server/collections/commits/atomic-commit.ts'
import type {
  CommitMode,
  CommitRequest,
  MemberTargets,
  Placement,
} from '../../server/collections/commits/commit-request.ts'
import { invalidArgument } from '../arguments.ts'
import type { OperationContext } from './context.ts'
import { joinChanges } from './join-changes.ts'
import { parseCommand, resolveCommand } from './key-operations.ts'
import { readRevision } from './read-revision.ts'
import { sizeOf } from './value-size.ts'
import { type RowChange, requestOf } from './write-operations.ts'

export type Check = readonly [key: ByteString, revision: number | null]

type MemberSize = readonly [commands: number, changes: number]

/** The maximum number of row changes per commit. Each may read its collection. */
const ROW_CHANGES_MAX = 1_024

export type AtomicOperations = {
  /** `isUnordered`: the transport sends it as it does `unorderedCommand`. */
  revision(key: ByteString, isUnordered?: boolean): Promise<Reply>
  /**
   * `isOrdered`: the commit takes its position among the caller's key commands. `isGroup`: it consists of several commits, and is
   * refused unless it has the same effect as they would have in turn.
   */
  commit(
    checks: readonly Check[],
    commands: readonly (readonly ByteString[])[],
    changes: readonly RowChange[],
    isOrdered?: boolean,
    isGroup?: boolean,
    sizes?: readonly MemberSize[],
    assumed?: Placement,
  ): Promise<CommitResult>
}

export function atomicOperations(context: OperationContext): AtomicOperations {
  const { keys, requestId } = context
  return {
    async revision(key) {
      if (typeof key !== 'string') throw invalidArgument('a key must be a string')
      return readRevision(keys, key, requestId)
    },
    async commit(checks, given, changes, isOrdered, isGroup, sizes = [], assumed?) {
      if (!Array.isArray(sizes) || !sizes.every(isMemberSize))
        throw invalidArgument('each member of a group has a number of commands and of row changes')
      if (!Array.isArray(changes)) throw invalidArgument('a commit takes an array of row changes')
      if (changes.length > ROW_CHANGES_MAX)
        throw invalidArgument(
          `an atomic commit has at most ${ROW_CHANGES_MAX} row changes; pass many rows to one change`,
        )
      const parsed = parseKeyChanges(context, checks, given)
      if ('kind' in parsed) return parsed
      const { collections } = context
      const joined = isGroup === true ? joinChanges(changes) : null
      const rows = (joined?.changes ?? changes).map((change) =>
        requestOf(collections, change, { kind: 'commit' }),
      )
      const hasFilter = changes.some(
        ([method, , selection, , options]) =>
          (method === 'Insert' && options?.onConflict !== 'replace') ||
          options?.by !== undefined ||
          !Array.isArray(selection),
      )
      const bytes = sizeOf([given, changes])
      const mode: CommitMode =
        joined === null
          ? { kind: 'commit' }
          : { kind: 'commitGroup', assumed, listMembers: () => membersOf(parsed.commands, changes, sizes) }
      const send = (position?: ReservedPosition): Promise<CommitResult> => {
        const commit = {
          rows,
          hasFilter,
          mode,
          tag: requestId,
          position,
          ...parsed,
        }
        const result = collections.commit(commit, () => bytes)
        return joined === null ? result : result.then(joined.divide)
      }
      // Nothing before this line may await, or a later command would take the position.
      return isOrdered === true && keys.reserve !== undefined ? keys.reserve(send, bytes) : send()
    },
  }
}

function isMemberSize(size: unknown): boolean {
  return Array.isArray(size) && size.length === 2 && size.every(Number.isSafeInteger)
}

function membersOf(
  commands: CommitRequest['commands'],
  changes: readonly RowChange[],
  sizes: readonly MemberSize[],
): readonly MemberTargets[] {
  const [commandsLeft, namesLeft] = [[...commands], changes.map(([, name]) => name)]
  const rowsLeft = changes.map(([, , rows]) => rows as readonly unknown[])
  return sizes.map(([commandCount, changeCount]) => ({
    commands: commandsLeft.splice(0, commandCount),
    names: namesLeft.splice(0, changeCount),
    rows: rowsLeft.splice(0, changeCount),
  }))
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

/** Parses and authorizes the checks and commands of a commit, or returns the result that refuses it. */
export function parseKeyChanges(
  { keys }: OperationContext,
  checks: readonly Check[],
  given: readonly (readonly ByteString[])[],
): Pick<CommitRequest, 'checks' | 'commands'> | CommitResult {
  if (![checks, given].every(Array.isArray))
    throw invalidArgument('a commit takes arrays of checks and commands')
  const commands: ParsedCommand[] = []
  for (const args of given) {
    const entry = resolveCommand(args)
    if (entry.kind === 'error') return { kind: 'commandFailed', position: commands.length, error: entry }
    commands.push(parseCommand(entry, args))
  }
  const request: ParsedTransaction = { kind: 'transaction', watches: checks.map(watchOf), commands }
  const refusal = keys.refusalOf(request)
  if (refusal !== null) return refusal
  const placed = inDatabase(request, keys.database) as ParsedTransaction
  return { checks: placed.watches, commands: placed.commands }
}
