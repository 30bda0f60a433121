/**
 * The library's one operation for row writes (docs/internals/design/tables/commit-queue.md). A handle sends the single writes,
 * atomic commits and transactions that end together as the members of one frame. This module checks and converts each member.
 * If all members have a header, it leaves their statements encoded.
 */

import type { ByteString } from '../../base/bytes.ts'
import { isCount, isString } from '../../base/json/json-shape.ts'
import { internalCommand, type ReservedPosition } from '../../redis/data-request.ts'
import {
  type CommitRequest,
  type MemberRequest,
  type Placement,
} from '../../server/tables/commits/commit-request.ts'
import type { FrameResult, MemberResult } from '../../server/tables/commits/member-results.ts'
import type { RowRequest } from '../../server/tables/commits/resolve-statements.ts'
import { leaseFor } from '../../server/tables/queue/holds.ts'
import type { AtomicCommand } from '../../state/keys/command.ts'
import type { Reply } from '../../state/keys/reply.ts'
import type { MemberHeader } from '../../state/tables/executor/encoded-member.ts'
import type { Priority } from '../../state/tables/executor/execute-round.ts'
import { checkOptions, invalidArgument, STATEMENTS_MAX } from '../arguments.ts'
import { bytesOf, decodeMember, type SentMember } from '../encoded-members.ts'
import type { ErrorFields } from '../holdfast-error.ts'
import { FRAME_MEMBERS_MAX, STATEMENT_METHODS } from '../write-arguments.ts'
import type { OperationContext } from './context.ts'
import { fieldsOf } from './error-fields.ts'
import { type KeysRefused, parseKeyChanges, requestOfCommand } from './key-changes.ts'
import type { ServiceClient } from './service-client.ts'
import { requestsOfMember } from './transaction-statements.ts'
import { sizeOf } from './value-size.ts'

export type { CommitResult, Member, MemberCalls } from './members.ts'

/** `again`: the member has had no effect, and must be sent alone. A member that is sent alone is always `done`, or the call rejects. */
export type MemberAnswer =
  readonly ['done', result: unknown] | readonly ['failed', ErrorFields] | readonly ['again']

export type CommitOperations = {
  /** Either all members are atomic commits, or none is. `assumed` is the placement by which the handle has divided its commits. */
  rowCommits(
    members: readonly SentMember[],
    assumed?: Placement,
  ): Promise<{ readonly answers: readonly MemberAnswer[]; readonly placement?: Placement }>
}

const KINDS = { change: 'write', commit: 'commit', transact: 'transaction' } as const
const TRANSACTION_OPTIONS = ['isAborted', 'priority', 'tenant']
const NO_KEYS = { checks: [], commands: [] }
/** Almost every encoded value takes at least this many bytes. */
const VALUE_BYTES_MIN = 5
/** Every encoded statement is longer. That bounds the entries of a header, which the views search for each statement. */
const STATEMENT_BYTES_MIN = 16
/** The members may be decoded before the call has a memory lease, and one byte can describe a value. A handle sends less than half of this. */
const ENCODED_BYTES_MAX = 1024 * 1024

export function commitOperations(context: OperationContext): CommitOperations {
  return {
    async rowCommits(sent, assumed) {
      checkMembers(sent)
      const encodedBytes = sent.reduce((sum, member) => sum + (bytesOf(member)?.length ?? 0), 0)
      if (encodedBytes > ENCODED_BYTES_MAX)
        throw invalidArgument(`the encoded statements of a frame have at most ${ENCODED_BYTES_MAX} bytes`)
      const caller = context.tables
      let decoded: RowRequest[][] | undefined
      const decode = (): RowRequest[][] => (decoded ??= decodeRows(caller, sent))
      const hasHeaders = sent.every(hasHeader)
      const rows = hasHeaders ? sent.map((member) => rowsOfHeader(caller, member)) : decode()
      const members: MemberRequest[] = []
      for (let at = 0; at < sent.length; at++) {
        const member = sent[at] as SentMember
        const bytes = bytesOf(member)
        const request = requestOfMember(context, member, rows[at] as RowRequest[], hasHeaders ? bytes : null)
        if ('rows' in request) members.push(request)
        else if (sent.length === 1) return { answers: [['done', request]] }
        else throw invalidArgument('a member of the frame has an invalid or denied command')
      }
      const request = {
        members,
        tag: context.requestId,
        assumed,
        decode: hasHeaders ? decode : undefined,
        encodedValues: encodedBytes / VALUE_BYTES_MIN,
      }
      // Nothing before this line may await, or a later command would overtake a commit of keys.
      const { results, placement } = await commit(context, caller, request, context.bytes ?? sizeOf(sent))
      const answers = results.map((result, at) => answerOf(sent[at] as SentMember, result))
      return placement === undefined ? { answers } : { answers, placement }
    },
  }
}

function checkMembers(members: readonly SentMember[]): void {
  const isOrdered = members?.[0]?.[0] === 'commit'
  const isMember = (one: SentMember): boolean =>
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
}

/** A member without statements needs no header. */
function hasHeader(member: SentMember): boolean {
  if (bytesOf(member) === null)
    return member[0] !== 'change' && Array.isArray(member[3]) && member[3].length === 0
  return Array.isArray(member.at(-1)) && (member[0] !== 'transact' || member[4]?.priority === undefined)
}

/** Returns a request without a planner for each entry of the member's header. */
function rowsOfHeader(caller: ServiceClient, member: SentMember): RowRequest[] {
  const rows: RowRequest[] = []
  const bytes = bytesOf(member)
  if (bytes === null) return rows
  const header = member.at(-1) as MemberHeader
  const entriesMax = member[0] === 'change' ? 1 : bytes.length / STATEMENT_BYTES_MIN
  for (let at = 0; at === 0 || at < header.length; at += 2) {
    const access = header[at + 1]
    const method = isCount(access) ? STATEMENT_METHODS[Math.floor(access / 2)] : undefined
    if (method === undefined || rows.length >= entriesMax)
      throw invalidArgument('the header of a member is malformed')
    const { database, name } = caller.targetOf(method, header[at])
    rows.push({ database, name, method, revealsRows: (access as number) % 2 === 1 })
  }
  return rows
}

function decodeRows(caller: ServiceClient, sent: readonly SentMember[]): RowRequest[][] {
  const isAlone = sent.length === 1
  let count = 0
  return sent.map(decodeMember).map((member) => {
    const isStarving = member[0] === 'transact' && member[4]?.priority !== undefined
    const statements = member[member[0] === 'change' ? 1 : 3]
    const rows = requestsOfMember(caller, KINDS[member[0]], statements, { isAlone, isStarving })
    if ((count += rows.length) > STATEMENTS_MAX)
      throw invalidArgument(`a frame has at most ${STATEMENTS_MAX} statements`)
    return rows
  })
}

/** `bytes` are the member's statements, if they stay encoded. */
function requestOfMember(
  context: OperationContext,
  given: SentMember,
  rows: readonly RowRequest[],
  bytes: ByteString | null,
): MemberRequest | KeysRefused {
  const options = given[0] === 'transact' ? given[4] : {}
  if (given[0] === 'transact') checkOptions('a transaction', options, TRANSACTION_OPTIONS)
  const { priority, tenant } = options
  if (
    priority !== undefined &&
    !(isCount(priority?.owner) && isCount(priority.attemptMs) && isCount(priority.ticket))
  )
    throw invalidArgument('the priority of a transaction has an owner and a duration')
  const isAborted = Boolean(options.isAborted)
  const keys = given[0] === 'change' ? NO_KEYS : parseKeyChanges(context, given[1], isAborted ? [] : given[2])
  if ('kind' in keys) return keys
  return {
    kind: KINDS[given[0]],
    rows,
    checks: keys.checks,
    commands: keys.commands,
    isAborted,
    priority: priority && { owner: priority.owner, ticket: priority.ticket, attemptMs: priority.attemptMs },
    encoded:
      bytes === null
        ? undefined
        : { bytes, header: given.at(-1) as MemberHeader, tenant: isString(tenant) ? tenant : undefined },
  }
}

function commit(
  context: OperationContext,
  caller: ServiceClient,
  request: CommitRequest,
  bytes: number,
): Promise<FrameResult> {
  const { keys, keyReservations } = context
  const { members } = request
  const isOrdered = members[0]?.kind === 'commit'
  if (isOrdered && keys.reserve !== undefined && members.every(({ rows }) => rows.length === 0))
    return keys.reserve(
      (position) => caller.commit({ ...request, position: positionOf(position) }, bytes),
      bytes,
    )
  const priority = members.length === 1 ? members[0]?.priority : undefined
  const reserved = keyReservations.wait(members, priority?.owner, priority?.ticket)
  if (reserved !== null && !isOrdered && members.length > 1)
    return caller.commit({ ...request, mustSplit: true }, bytes)
  const sent = reserved?.then(() => caller.commit(request, bytes)) ?? caller.commit(request, bytes)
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

function answerOf({ 0: kind }: SentMember, result: MemberResult): MemberAnswer {
  if (result.kind === 'again') return ['again']
  if (result.kind === 'failed') return ['failed', fieldsOf(result.error)]
  if (result.kind !== 'committed') return ['done', result]
  const { outputs, replies } = result
  if (kind === 'change') return ['done', outputs[0]]
  const results = outputs.filter((output) => output !== undefined)
  return [
    'done',
    results.length === 0 ? { kind: 'committed', replies } : { kind: 'committed', replies, results },
  ]
}
