/**
 * The library's one operation for row writes (docs/internals/design/tables/commit-queue.md). A handle sends the single writes,
 * atomic commits and transactions that end together as the members of one frame. This module checks and converts each member.
 */

import type { ByteString } from '../../base/bytes.ts'
import { isCount } from '../../base/json/json-shape.ts'
import { internalCommand, type ReservedPosition } from '../../redis/data-request.ts'
import { authorized } from '../../server/tables/call/authorize.ts'
import type { Action, OfTable } from '../../server/tables/call/call.ts'
import { authorizeRelated, relatedTables } from '../../server/tables/call/related-tables.ts'
import type { CommitRequest, MemberRequest, Placement } from '../../server/tables/commits/commit-request.ts'
import type { FrameResult, MemberResult } from '../../server/tables/commits/member-results.ts'
import { writeOnce } from '../../server/tables/commits/write-once.ts'
import { leaseFor } from '../../server/tables/queue/holds.ts'
import type { AtomicCommand } from '../../state/keys/command.ts'
import type { Reply } from '../../state/keys/reply.ts'
import type { Priority } from '../../state/tables/executor/execute-round.ts'
import { checkOptions, invalidArgument, STATEMENTS_MAX } from '../arguments.ts'
import type { ErrorFields } from '../holdfast-error.ts'
import { FRAME_MEMBERS_MAX, hasCommitResult } from '../write-arguments.ts'
import type { OperationContext } from './context.ts'
import { fieldsOf } from './error-fields.ts'
import { type Check, type KeysRefused, parseKeyChanges, requestOfCommand } from './key-changes.ts'
import type { ServiceClient } from './service-client.ts'
import { checkStatements, requestsOf, type Statements } from './transaction-statements.ts'
import { sizeOf } from './value-size.ts'
import { type ChangeResult, emptyResultOf, type RowChange, requestOf } from './write-operations.ts'

type Commands = readonly (readonly ByteString[])[]

/** `results` has the keys of each insert and the count of each update of an atomic commit. */
export type CommitResult =
  | { readonly kind: 'committed'; readonly replies: readonly Reply[]; readonly results?: readonly unknown[] }
  | Exclude<MemberResult, { readonly kind: 'committed' | 'failed' | 'again' }>

/** The calls that a handle turns into members. No node has them as operations. */
export type MemberCalls = {
  /** A single write. */
  change(change: RowChange): Promise<ChangeResult>
  /** An atomic commit. It takes its place among the handle's key calls. */
  commit(checks: readonly Check[], commands: Commands, changes: readonly RowChange[]): Promise<CommitResult>
  /** Commits a transaction if every result that its callback has seen still holds. `tenant` is the value of its shard key. */
  transact(
    checks: readonly Check[],
    commands: Commands,
    statements: Statements,
    options: {
      readonly isAborted?: boolean
      readonly priority?: Priority
      readonly tenant?: string | undefined
    },
  ): Promise<CommitResult>
}

export type Member = {
  [Name in keyof MemberCalls]: readonly [Name, ...Parameters<MemberCalls[Name]>]
}[keyof MemberCalls]

/** `again`: the member has had no effect, and must be sent alone. A member that is sent alone is always `done`, or the call rejects. */
export type MemberAnswer =
  readonly ['done', result: unknown] | readonly ['failed', ErrorFields] | readonly ['again']

export type CommitOperations = {
  /** Either all members are atomic commits, or none is. `assumed` is the placement by which the handle has divided its commits. */
  rowCommits(
    members: readonly Member[],
    assumed?: Placement,
  ): Promise<{ readonly answers: readonly MemberAnswer[]; readonly placement?: Placement }>
}

/** The maximum number of row changes per commit. Each may read its table. */
const ROW_CHANGES_MAX = 1_024

export function commitOperations(context: OperationContext): CommitOperations {
  return {
    async rowCommits(members, assumed) {
      checkMembers(members)
      const caller = context.tables
      const [first] = members as [Member]
      if (members.length === 1 && first[0] === 'change')
        return { answers: [['done', await writeAlone(caller, first[1])]] }
      const requests: MemberRequest[] = []
      for (const member of members) {
        const request = requestOfMember(context, caller, member)
        if ('rows' in request) requests.push(request)
        else if (members.length === 1) return { answers: [['done', request]] }
        else throw invalidArgument('a member of the frame has an invalid or denied command')
      }
      // Nothing before this line may await, or a later command would overtake a commit of keys.
      const { results, placement } = await commit(
        context,
        caller,
        { members: requests, tag: context.requestId, assumed },
        () => sizeOf(members),
      )
      const answers = results.map((result, at) => answerOf(members[at] as Member, result))
      return placement === undefined ? { answers } : { answers, placement }
    },
  }
}

/** Runs a single write that has a frame to itself. Only such a write may span Raft groups. */
function writeAlone(caller: ServiceClient, change: RowChange): Promise<unknown> {
  const request = requestOf(caller, change, { kind: 'single' })
  const { method, name, planner, revealsRows, related } = request
  if (planner === undefined) return caller.describe(name).then(() => [])
  const write: Action<OfTable, unknown> = async (call, target) => {
    if (related !== undefined) await authorizeRelated(call, related)
    const written = await writeOnce(call, target, (_, table) =>
      planner(call, table, related && relatedTables(call, related)),
    )
    return request.output?.(written.table, written)
  }
  return caller.run(method, name, revealsRows ? authorized('Query', write) : write, change)
}

function checkMembers(members: readonly Member[]): void {
  const isOrdered = members?.[0]?.[0] === 'commit'
  const isMember = (one: Member): boolean =>
    Array.isArray(one) && (isOrdered ? one[0] === 'commit' : one[0] === 'change' || one[0] === 'transact')
  if (
    !Array.isArray(members as unknown) ||
    members.length === 0 ||
    members.length > FRAME_MEMBERS_MAX ||
    !members.every(isMember)
  )
    throw invalidArgument(
      `a frame has 1 to ${FRAME_MEMBERS_MAX} atomic commits, or as many single writes and transactions`,
    )
  const statements = members.reduce((sum, one) => sum + (one[0] === 'change' ? 1 : (one[3]?.length ?? 0)), 0)
  if (members.length > 1 && statements > STATEMENTS_MAX)
    throw invalidArgument(`a frame has at most ${STATEMENTS_MAX} statements`)
}

function requestOfMember(
  context: OperationContext,
  caller: ServiceClient,
  given: Member,
): MemberRequest | KeysRefused {
  if (given[0] === 'change')
    return {
      kind: 'write',
      rows: [requestOf(caller, given[1], { kind: 'framed' })],
      checks: [],
      commands: [],
    }
  if (given[0] === 'commit') {
    const [, checks, commands, changes] = given
    if (!Array.isArray(changes as unknown)) throw invalidArgument('a commit takes an array of row changes')
    if (changes.length > ROW_CHANGES_MAX)
      throw invalidArgument(
        `an atomic commit has at most ${ROW_CHANGES_MAX} row changes; pass many rows to one change`,
      )
    const keys = parseKeyChanges(context, checks, commands)
    if ('kind' in keys) return keys
    return {
      kind: 'commit',
      rows: changes.map((change) => requestOf(caller, change, { kind: 'commit' })),
      ...keys,
    }
  }
  const [, checks, commands, statements, options] = given
  checkStatements(statements)
  checkOptions('a transaction', options, ['isAborted', 'priority', 'tenant'])
  const { priority } = options
  if (
    priority !== undefined &&
    !(isCount(priority?.owner) && isCount(priority.attemptMs) && isCount(priority.ticket))
  )
    throw invalidArgument('the priority of a transaction has an owner and a duration')
  const isAborted = Boolean(options.isAborted)
  const keys = parseKeyChanges(context, checks, isAborted ? [] : commands)
  if ('kind' in keys) return keys
  const own = priority && { owner: priority.owner, ticket: priority.ticket, attemptMs: priority.attemptMs }
  return {
    kind: 'transaction',
    rows: requestsOf(caller, statements, own !== undefined),
    isAborted,
    priority: own,
    ...keys,
  }
}

function commit(
  context: OperationContext,
  caller: ServiceClient,
  request: CommitRequest,
  sizeOfFrame: () => number,
): Promise<FrameResult> {
  const { keys, keyReservations } = context
  const { members } = request
  const isOrdered = members[0]?.kind === 'commit'
  if (isOrdered && keys.reserve !== undefined && members.every(({ rows }) => rows.length === 0))
    return keys.reserve(
      (position) => caller.commit({ ...request, position: positionOf(position) }, sizeOfFrame),
      sizeOfFrame(),
    )
  const priority = members.length === 1 ? members[0]?.priority : undefined
  const reserved = keyReservations.wait(
    members.flatMap(({ commands }) => commands),
    priority?.owner,
    priority?.ticket,
  )
  const send = (): Promise<FrameResult> => caller.commit(request, sizeOfFrame)
  if (reserved !== null && !isOrdered && members.length > 1)
    return caller.commit({ ...request, mustSplit: true }, sizeOfFrame)
  const sent = reserved?.then(send) ?? send()
  return priority === undefined ? sent : reserveKeys(context, members[0] as MemberRequest, priority, sent)
}

/** A commit of only keys cannot be planned again, so the connection's later commands may follow it into the log at once. */
function positionOf({ reached, execute, release }: ReservedPosition): CommitRequest['position'] {
  const submit = (command: AtomicCommand): Promise<Reply> => {
    const reply = execute(requestOfCommand(command))
    release()
    return reply
  }
  return { reached, submit }
}

/** After a conflict, a transaction with a priority reserves the keys that it has read. Otherwise it releases them. */
async function reserveKeys(
  { keys, keyReservations }: OperationContext,
  { checks }: MemberRequest,
  { owner, attemptMs, ticket }: Priority,
  sent: Promise<FrameResult>,
): Promise<FrameResult> {
  let reserved: typeof checks = []
  try {
    const result = await sent
    // A user who may only read a key must not delay its writers.
    if (result.results.some(({ kind }) => kind === 'stale' || kind === 'checksFailed'))
      reserved = checks.filter(({ key }) => keys.refusalOf(internalCommand(['set', key, ''])) === null)
    return result
  } finally {
    await keyReservations.reserve(owner, reserved, leaseFor(attemptMs), ticket)
  }
}

function answerOf(member: Member, result: MemberResult): MemberAnswer {
  if (result.kind === 'again') return ['again']
  if (result.kind === 'failed') return ['failed', fieldsOf(result.error)]
  if (result.kind !== 'committed') return ['done', result]
  const { outputs, replies } = result
  if (member[0] === 'change') return ['done', outputs[0] ?? emptyResultOf(member[1])]
  const results =
    member[0] === 'commit'
      ? member[3].flatMap((change, at) =>
          hasCommitResult(change) ? [outputs[at] ?? emptyResultOf(change)] : [],
        )
      : []
  return [
    'done',
    results.length === 0 ? { kind: 'committed', replies } : { kind: 'committed', replies, results },
  ]
}
