/**
 * The gateway's part of every row write. It authorizes and routes the statements of all members against one version of the
 * catalog, hands them to the commit queue of their Raft group, and builds each member's result from its outcome
 * (docs/internals/design/tables/commit-queue.md).
 *
 * Failure model: rejects with a `StorageError`, a `RequestError` or `PermissionDenied`. Nothing was written unless the error is
 * `outcomeUnknown`, or `partlyWritten` for a single write that is alone. Otherwise the handle sends the members separately, so
 * that only the one at fault receives the error.
 */

import { isDeepStrictEqual } from 'node:util'
import { storageError } from '../../../base/errors/errors.ts'
import type { DedupTag } from '../../../state/keys/command.ts'
import { isJobCommand } from '../../../state/keys/outbox/outbox-command.ts'
import { slotOf } from '../../../state/keys/slot.ts'
import { slotsOfCommand } from '../../../state/keys/slots/command-slots.ts'
import { isLinked } from '../../../state/tables/catalog/references.ts'
import type { Tables } from '../../../state/tables/catalog/tables.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import { parseGuardedOutcome } from '../../../state/tables/shard/guarded-write.ts'
import type { RequestTag } from '../../../state/tables/shard/request-receipts.ts'
import { shardId } from '../../../state/tables/shard/shard-records.ts'
import type { Activity } from '../activity/activity.ts'
import { type Call, callerRights } from '../call/call.ts'
import { changeReceipt } from '../call/request-tags.ts'
import { bindReferences } from '../constraints/define-references.ts'
import type {
  Deferred,
  Frame,
  FrameKeys,
  FrameMember,
  FrameReply,
  KeyCommand,
  Sending,
} from '../frames/frame.ts'
import { SPLIT_NOTE } from '../frames/notes.ts'
import { type AtomicResult, sendAtomic } from '../frames/send-atomic.ts'
import { receiptOf, recordOutcome } from '../frames/shard-steps.ts'
import { checkJobs } from '../queue/commit-jobs.ts'
import { keysOfCommand, requireWithinLimit } from '../queue/round-command.ts'
import { declareGivenKeys } from '../statements/auto-ids.ts'
import { receiptIn, tagOf } from '../statements/replanning.ts'
import { givenBytesOf, ShardAttempts } from '../statements/run-statements.ts'
import type { ShardAttempt } from '../store/shard-attempt.ts'
import { awaitReplacement } from './await-replacement.ts'
import {
  type CommitRequest,
  loneWriteOf,
  type MemberRequest,
  placementOf,
  requireOneTenant,
  validCommandsOf,
} from './commit-request.ts'
import { breaksCallOrder, deferredCommands, fenceDirectAttempts } from './deferred-commands.ts'
import type { ReceiptIn } from './former-targets.ts'
import { type EndedFrame, type FrameResult, resultsOf, trackWrite } from './member-results.ts'
import { observeCommit } from './observe-commit.ts'
import { planAgain } from './plan-again.ts'
import { planMembers, type Routed, routeByHeaders, unplannedMember } from './plan-members.ts'
import { type PlannedStatement, resolveStatements, statementOf } from './resolve-statements.ts'
import { SplitWrite, type WriteOutput } from './split-write.ts'

type Ended = EndedFrame['reply']
/** A single write that the gateway has planned ends with its output (split-write.ts). */
type Attempted = EndedFrame | WriteOutput

export async function commitFrame(
  call: Call,
  request: CommitRequest,
  activity: Activity | null = null,
): Promise<FrameResult> {
  const committer = new Committer(call, request)
  let ended: Attempted
  try {
    ended = await planAgain(call, (_, isRetry) => committer.attempt(isRetry), committer.sending)
  } catch (error) {
    throw committer.split?.explain(error, committer.sending) ?? error
  } finally {
    committer.end()
  }
  if ('output' in ended) return { results: [{ kind: 'committed', outputs: [ended.output], replies: [] }] }
  const results = await resultsOf(call, committer.request, ended, activity)
  if (request.members.length > 1 || request.assumed !== undefined)
    return results === null
      ? {
          results: request.members.map(() => ({ kind: 'again' })),
          placement: placementOf(call, ended.statements.flat()),
        }
      : { results }
  const result = results?.[0]
  if (result === undefined) throw storageError('crossGroup')
  if (result.kind === 'failed') throw result.error
  return { results: [result] }
}

/** The attempts of one request. */
class Committer {
  /** Its members are decoded once the gateway has to plan them. */
  request: CommitRequest
  readonly sending: Sending = { mayHaveApplied: false }
  /** Set for a single write that the gateway has planned. */
  split: SplitWrite | null = null
  readonly #call: Call
  readonly #kind: Frame['kind']
  /** The commands of all members, in their order. */
  readonly #commands: readonly KeyCommand[]
  /**
   * A frame without keys has only its receipts. The session of a commit without keys is in the slot of its first shard, and a
   * retry misses it if the table's name now refers to another table. The same holds for a commit with jobs, if this attempt
   * or an earlier one finds its table sharded.
   */
  readonly #needsReceipt: boolean
  /** Whether the outcome belongs in a session. All nodes must agree on that, so it depends only on the request. */
  readonly #usesSession: boolean
  #tag: DedupTag | null
  #receipt: string | null = null
  /** The tag of a Milvus write without an ID. It cannot recognise a frame that the gateway itself forwards again. */
  #inferredTag: RequestTag | null = null
  /** The version of the catalog in which the names were resolved last. */
  #catalogVersion = 0
  #isObserved = false
  #hadStaleLease = false

  constructor(call: Call, request: CommitRequest) {
    const { members, tag } = request
    this.#call = call
    this.request = request
    this.#kind = loneWriteOf(members) ? 'write' : members[0]?.kind === 'commit' ? 'ordered' : 'unordered'
    const commands = (this.#commands = validCommandsOf(members))
    const hasChecks = members.some(({ checks }) => checks.length > 0)
    this.#needsReceipt =
      !hasChecks && (commands.length === 0 ? members.some(writesRows) : commands.some(isJobCommand))
    this.#usesSession = this.#kind === 'ordered' || commands.length > 0 || hasChecks
    this.#tag = tag
    if (this.#needsReceipt && (tag ?? call.requestId) !== undefined) this.#receipt = changeReceipt(call)
  }

  end(): void {
    if (this.#tag !== null && this.request.tag === null) this.#call.queues.session.release(this.#tag)
  }

  /** Until a shard has applied a part, every attempt resolves the tables and checks the grants again. Returns null if another must follow. */
  async attempt(isRetry: boolean): Promise<Attempted | null> {
    const call = this.#call
    const { members, decode } = this.request
    const catalog = members.some(({ rows }) => rows.length > 0)
      ? await call.catalog.read()
      : call.catalog.known
    if (this.split?.hasBegun === true) return this.split.resume(catalog)
    this.#catalogVersion = catalog.version
    const routed = decode === undefined || isRetry ? null : routeByHeaders(call, catalog, members)
    if (routed !== null) return this.#run(routed)
    if (decode !== undefined) {
      const rows = decode()
      const decoded = members.map((one, at) => ({ ...one, rows: rows[at] ?? [], encoded: undefined }))
      this.request = { ...this.request, members: decoded, decode: undefined }
    }
    return this.#planAndRun(catalog)
  }

  async #planAndRun(catalog: Tables): Promise<Attempted | null> {
    const call = this.#call
    const { members } = this.request
    const requests = members.flatMap(({ rows }) => rows)
    const resolved = await resolveStatements(call, catalog, requests, this.#receiptIn())
    if (resolved === null) return null
    const alone = loneWriteOf(members)
    const { applied } = resolved
    // A single write may have reached only some shards of its former table, so it completes there.
    const all = alone && applied ? [statementOf(call, applied.table, alone)] : resolved.statements
    for (const { table, plan } of all) {
      if (plan.givenKeys?.length) await declareGivenKeys(call, table, plan)
      if (isLinked(table)) await bindReferences(call, table)
    }
    if (alone !== undefined) return this.#writeByGroup(all[0] as PlannedStatement)
    let next = 0
    const statements = members.map(({ rows }) => all.slice(next, (next += rows.length)))
    if (applied === undefined) return this.#run({ statements, attempts: new ShardAttempts() })
    const receipts = [{ time: 0n, result: 0, note: applied.note }]
    const reply = { kind: 'repeated', receipts, replies: [] } as const
    return { reply, statements, commands: this.#commands, frame: null, attempts: [] }
  }

  async #writeByGroup(planned: PlannedStatement): Promise<WriteOutput | null> {
    const { call, table, request, plan } = planned
    if (this.split?.table.id !== table.id) {
      const tag = (request.planner && (await tagOf(call, table, request.planner, plan))) ?? null
      if (tag?.delivery === null) this.#receipt = tag.id
      else this.#inferredTag = tag
      this.split = new SplitWrite(planned, tag?.id ?? this.#receipt, (part) => this.#run(part))
    }
    return this.split.attempt(planned)
  }

  /** Null if the request leaves no receipt that a retry could find. */
  #receiptIn(): ReceiptIn | null {
    const [call, id] = [this.#call, this.#receipt]
    const planner = loneWriteOf(this.request.members)?.planner
    if (planner !== undefined && call.writeId !== undefined) return (table) => receiptIn(call, table, planner)
    return id === null ? null : async () => id
  }

  /** Sends the members as one frame. */
  async #run(routed: Routed): Promise<EndedFrame | null> {
    const { statements, attempts } = routed
    const call = this.#call
    const commands = this.#commands
    const { request, sending } = this
    const isEncoded = request.decode !== undefined
    this.#checkMembers(statements)
    const deferred = deferredCommands(request.members, statements, commands)
    const { assumed } = request
    const mustSplit =
      request.mustSplit === true ||
      (!isEncoded && statements.some((own) => own.some(mustRunAlone))) ||
      (this.#kind === 'ordered' && request.members.length > 1 && breaksCallOrder(commands, deferred)) ||
      (assumed !== undefined && !isDeepStrictEqual(assumed, placementOf(call, statements.flat())))
    const members =
      routed.members ??
      (isEncoded || mustSplit
        ? request.members.map((one, at) =>
            unplannedMember(attempts, one, statements[at] as PlannedStatement[]),
          )
        : await planMembers(attempts, request.members, statements))
    if (this.#kind === 'write' && call.tracked) trackWrite(call.tracked, request, statements, members, 0)
    const jobs =
      deferred.length === 0 || mustSplit
        ? []
        : await call.lease.lendTo(checkJobs(call.outbox, deferred, this.#hadStaleLease))
    const frame = this.#frameOf(routed, members, deferred, jobs)

    const earlier = deferred[0] && (await fenceDirectAttempts(call, request, commands[0] as KeyCommand))
    let reply: FrameReply = earlier ? replyOfAtomic(earlier) : { kind: 'split' }
    if (!earlier && !mustSplit)
      reply = await (frame.shards.length > 0
        ? call.queues.submit(frame, call, sending)
        : this.#sendKeys(frame))
    // A single write does not return to its handle. The gateway splits it.
    if (reply.kind === 'split' && this.#kind !== 'write') reply = await this.#recordSplit(frame)
    if (reply.kind === 'applied' && call.tracked !== undefined) call.tracked.conflicts += reply.refusals
    if (
      reply.kind === 'keysFailed' &&
      reply.failure.kind === 'error' &&
      (sending.mayHaveApplied || members.length > 1)
    )
      // The session may not have stored this error, so a delayed attempt could still apply.
      throw new RequestError('parameterInvalid', reply.failure.text)
    if (reply.kind === 'frozen') return awaitReplacement(call, attempts.all)
    this.#hadStaleLease ||= reply.kind === 'staleLease'
    if (reply.kind === 'outdated' || reply.kind === 'staleLease') return null
    // The results of an earlier attempt are built from its note and from plans, so the next attempt plans and finds that note again.
    if (isEncoded && reply.kind === 'repeated' && request.members.some(hasOutputs)) {
      sending.mayHaveApplied = true
      return null
    }
    // An earlier attempt on an unsharded table has bypassed the outbox, so its replies include those of the jobs.
    const ended = earlier ? { ...frame, keys: this.#keysOf([], []) } : frame
    return { reply: reply as Ended, statements, commands, frame: ended, attempts: attempts.all }
  }

  /** Throws if a member spans tenants, and records what the members use. */
  #checkMembers(statements: readonly (readonly PlannedStatement[])[]): void {
    if (this.#kind === 'write') return
    const { members } = this.request
    members.forEach((member, at) => {
      if (!this.#isObserved) observeCommit(this.#call, member, statements[at] as PlannedStatement[])
      requireOneTenant(member, statements[at] as PlannedStatement[])
    })
    this.#isObserved = true
    this.#call.tracked?.onCommit(statements.map((own, at) => (members[at]?.kind === 'write' ? [] : own)))
  }

  #frameOf(
    { statements, attempts, receiptsOf }: Routed,
    members: readonly FrameMember[],
    deferred: readonly Deferred[],
    jobs: FrameKeys['jobs'],
  ): Frame {
    const catalogVersion = this.#catalogVersion
    const { queues, catalog } = this.#call
    const first = attempts.all[0]
    // The gateway may have to send a forwarded frame again, even if its client never does.
    if (first !== undefined && this.#tag === null && queues.forwards(first.shard)) {
      if (this.#needsReceipt) this.#receipt ??= changeReceipt(this.#call)
      if (this.#usesSession && queues.session.hasCapacity) this.#tag = queues.session.open()
    }
    // A retry must get the replies of the frame's key commands. Their session stores those replies, but a receipt does not, and a
    // retry that finds a receipt stops there. So the frame leaves no receipt if it has commands and none goes through the outbox.
    const id = this.#commands.length > 0 && deferred.length === 0 ? null : this.#receipt
    const tags: RequestTag[] = id === null ? [] : [{ id, delivery: null, catalogVersion }]
    if (this.#inferredTag !== null) tags.push({ ...this.#inferredTag, catalogVersion })
    const hasPriority = members.some(({ priority }) => priority !== undefined)
    return {
      kind: this.#kind,
      catalogVersion: catalog.known.version,
      shards: attempts.frameShards(members, (attempt) => ({
        receipts: receiptsOf?.(attempt, tags) ?? tags,
        mayHold: hasPriority && mayDelayWrites(attempt),
      })),
      members,
      keys: this.#usesSession ? this.#keysOf(deferred, jobs) : null,
      bytes: members.reduce((sum, member) => sum + (member.encoded?.bytes.length ?? givenBytesOf(member)), 0),
      returnsSequence: statements[0]?.[0]?.plan.countDeleted !== undefined,
    }
  }

  #keysOf(deferred: readonly Deferred[], jobs: FrameKeys['jobs']): FrameKeys {
    const relayed = deferred.length > 0 ? new Set(deferred.map(({ position }) => position)) : null
    const checks: FrameKeys['checks'][number][] = []
    const slots = new Set<number>()
    // The first slot holds the session, so the checks of all members come before any command.
    this.request.members.forEach((one, member) => {
      for (const check of one.checks) {
        checks.push([member, check])
        slots.add(slotOf(check.key))
      }
    })
    let position = 0
    for (const { commands } of this.request.members)
      for (const { info, args } of commands)
        if (!relayed?.has(position++)) for (const slot of slotsOfCommand(info, args)) slots.add(slot)
    const commands = relayed === null ? this.#commands : this.#commands.filter((_, at) => !relayed.has(at))
    return { slots: [...slots], checks, commands, jobs, tag: this.#tag }
  }

  /** A frame without rows is an ordinary write of keys, and needs no queue. */
  async #sendKeys(frame: Frame): Promise<FrameReply> {
    const { position } = this.request
    const outcomes = frame.members.map(() => ({ kind: 'done', effects: [] }) as const)
    const request = { ...keysOfCommand(frame, outcomes), shards: [], submit: position?.submit }
    // Do not send an empty commit: the group would interpret it as a fence.
    if (request.checks.length + request.commands.length === 0)
      return { kind: 'repeated', receipts: [], replies: [] }
    requireWithinLimit(frame, request)
    await position?.reached
    return replyOfAtomic(await sendAtomic(this.#call.router, request))
  }

  /**
   * Records that the frame is returned to its handle, which will send its members under new request IDs. Returns the outcome of
   * an earlier attempt instead, if one was applied.
   */
  async #recordSplit(frame: Frame): Promise<FrameReply> {
    const { router } = this.#call
    if (frame.keys?.tag) {
      const shards = frame.shards.map(({ shard }) => ({ shard, args: [] }))
      return replyOfAtomic(await sendAtomic(router, { ...keysOfCommand(frame, []), shards, mustSplit: true }))
    }
    const receipts = await recordOutcome(this.#call, frame.shards, SPLIT_NOTE)
    return receipts.length > 0 ? { kind: 'repeated', receipts, replies: [] } : { kind: 'split' }
  }
}

function writesRows({ rows, isAborted }: MemberRequest): boolean {
  return !isAborted && rows.some(({ method }) => method !== 'Query')
}

function hasOutputs({ kind, rows }: MemberRequest): boolean {
  return kind !== 'transaction' && rows.length > 0
}

/** Whether a delete would make its frame wait for a view. A node without a view of a shard assumes that one of its peers has it. */
function mustRunAlone({ call: { feeds, router }, table: { id, loaded }, plan }: PlannedStatement): boolean {
  const isServed = (number: number): boolean =>
    feeds.feedOf(shardId({ collection: id, number }))?.isLoaded ?? router.hasPeers
  return plan.countsByReading === true && (loaded === null || !plan.shards.every(isServed))
}

/** The reply to a command that no queue has executed. Its note, if it has one, is that of an earlier attempt. */
function replyOfAtomic(result: AtomicResult): FrameReply {
  if (result.kind === 'split') return result
  if (result.kind === 'shardRefused') return { kind: 'outdated' }
  if (result.kind !== 'committed') return { kind: 'keysFailed', failure: result }
  const { shardReplies, replies, appended } = result
  return {
    kind: 'repeated',
    receipts: shardReplies.map((reply) => receiptOf(parseGuardedOutcome(reply))),
    replies,
    appended,
  }
}

/**
 * Whether the caller may hold rows while application code runs. That delays other writers, so it requires a write
 * privilege on the table.
 */
function mayDelayWrites({ call, table: { database, name } }: ShardAttempt): boolean {
  if (call.principal.permissions.isAdmin) return true
  return (['Insert', 'Upsert', 'Delete'] as const).some((privilege) =>
    callerRights(call).allows(privilege, database, name),
  )
}
