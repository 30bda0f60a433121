/**
 * An atomic commit or a transaction must apply its checks, key commands and row changes together, but the gateway computes the
 * new rows from a view that other writes keep changing. The gateway therefore sends everything in one log entry, with guards on
 * what it has read, and starts again if a shard refuses the entry (docs/internals/design/collections/atomic-commits.md).
 *
 * `Committer.#attempt` has the steps of one attempt. The caller has authorized the checks and commands; this module authorizes
 * the row changes.
 *
 * Failure model: rejects with a `StorageError`, a `RequestError` or `PermissionDenied`. Nothing was written unless the error
 * is `outcomeUnknown`.
 */

import assert from 'node:assert/strict'
import { isDeepStrictEqual } from 'node:util'
import type { ByteString } from '../../../base/bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { isLinked } from '../../../collections/catalog/references.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import {
  bypassedReservation,
  isFrozen,
  parseGuardedOutcome,
  type Refusal,
} from '../../../collections/shard/guarded-write.ts'
import { isJobCommand, STALE_LEASE_CHECK } from '../../../kv/outbox/outbox-command.ts'
import { type Commit, type CommitOutcome, sendCommit } from '../commit-router.ts'
import type { Attempted, Footprint, RetryGuards } from '../conflict-loop.ts'
import {
  type CheckedJob,
  checkJobs,
  type Deferred,
  deliverJobs,
  outboxPartOf,
} from '../outbox/commit-jobs.ts'
import { breaksCallOrder, deferredCommands, fenceDirectAttempts } from '../outbox/deferred-commands.ts'
import type { Call } from '../service/call.ts'
import { bindReferences } from '../service/define-references.ts'
import { guardedStep, reserveShards } from '../shard-writer.ts'
import { declareGivenKeys } from '../statements/auto-ids.ts'
import type { ShardWrite } from '../write-batcher.ts'
import { awaitReplacement } from './await-replacement.ts'
import { CommitPlan, type Verdict } from './commit-plan.ts'
import {
  type CommitRequest,
  isGroup,
  isTransaction,
  mustWatch,
  obeysShardRule,
  type Placement,
  placementOf,
  priorityOf,
  requireWithinLimit,
  shardedMembers,
  validateCommit,
} from './commit-request.ts'
import { commitWriteOf } from './commit-writes.ts'
import { joinCompletions } from './join-completions.ts'
import { formatNote, parseNote } from './notes.ts'
import { observeCommit } from './observe-commit.ts'
import { changeReceipt } from './request-tags.ts'
import { type Resolved, resolveStatements } from './resolve-statements.ts'

type Sent = Exclude<CommitOutcome, { readonly kind: 'shardRefused' }>
/**
 * The outcome of a commit. `results` are the outputs of its statements. A transaction or group that `isStale` has
 * written nothing. If a group must be split, `placement` tells the client how to divide it.
 */
export type CommitResult = Exclude<Sent, { readonly kind: 'split' }> &
  Omit<Verdict, 'rejection'> & { readonly placement?: Placement }

/**
 * How long a shard counts as contended after a commit has met a reservation there. It equals the longest lease on a
 * reservation.
 */
const CONTENDED_MS = 5_000
/** How long a group of transactions queues for its rows. The write ahead of it may be waiting for a reservation. */
const GROUP_WAIT_MS_MAX = 100
const GROUP_ATTEMPTS_MAX = 2
const PIPELINED = { ignoresReservation: true, reportsReservation: true } as const
const OUTDATED = { refusal: 'outdated', shard: '' } as const
const NOTHING = { kind: 'committed', shardReplies: [], replies: [] } as const

export async function commitAtomically(call: Call, request: CommitRequest): Promise<CommitResult> {
  validateCommit(request)
  const { outcome, note, placement } = await new Committer(call, request).run()
  // Report a group that must be split as stale, not as an error. After a lost reply, the client would turn an error
  // into `outcomeUnknown`.
  if (outcome.kind === 'split' && isGroup(request.mode))
    return { isStale: true, ...NOTHING, ...(placement && { placement }) }
  if (outcome.kind === 'split') throw storageError('crossGroup')
  const result: CommitResult = note ? { ...parseNote<Verdict>(note), ...outcome } : outcome
  if (result.staleMembers) call.tracked?.onStale(result.staleMembers)
  else if (result.isStale && !isGroup(request.mode)) call.tracked?.onStale([0])
  return result.kind === 'committed' ? withReplies(call, request, result) : result
}

/** Delivers the commit's outbox messages, and gives an atomic commit one reply for each command. */
async function withReplies(
  call: Call,
  { commands, mode }: CommitRequest,
  { appended, ...result }: CommitResult & { readonly kind: 'committed' },
): Promise<CommitResult> {
  const relayed = appended && (await deliverJobs(call, commands, appended, !isTransaction(mode)))
  if (isTransaction(mode) || result.isStale) return result
  const direct = commands.filter((_, at) => !relayed?.has(at))
  const own = isGroup(mode) ? joinCompletions(direct).divide(result.replies) : result.replies
  let next = 0
  return {
    ...result,
    replies: commands.map((_, at) => (relayed?.has(at) ? relayed.get(at) : own[next++]) ?? null),
  }
}

/**
 * The end of a commit's attempts. `note` is the verdict of the attempt that the Raft group accepted, which may have
 * come through another node.
 */
type Ended = {
  readonly outcome: Sent
  readonly note?: ByteString | undefined
  readonly placement?: Placement
}
/**
 * Where the commands of an attempt go. The `deferred` ones go through the outbox, and `jobs` has the results of
 * checking them. `jobs` is empty if the group of commits must be split.
 */
type Routing = {
  readonly resolved: Resolved
  readonly deferred: readonly Deferred[]
  readonly jobs: readonly CheckedJob[]
  readonly mustSplit: boolean
}

class Committer {
  readonly #call: Call
  readonly #request: CommitRequest
  readonly #receipt: string | null
  /** The writes of the last attempt. */
  #writes: readonly ShardWrite[] = []
  /**
   * A tagged attempt was rejected because its rows were reserved. A duplicate of that attempt may still be in flight, and write
   * deduplication would not keep it from being applied.
   */
  #mayApplyLater = false
  /**
   * Set once a group of transactions has given up, so that the client sends its members separately. A group neither
   * waits for a reservation nor takes one, because that would delay unrelated members.
   */
  #isDeclined: boolean
  #hadStaleLeaseCheck = false

  constructor(call: Call, request: CommitRequest) {
    this.#call = call
    this.#request = request
    this.#isDeclined = request.mode.kind === 'transactionGroup' && request.mode.meetsReservation
    this.#receipt = needsReceipt(call, request) ? changeReceipt(call) : null
  }

  async run(): Promise<Ended> {
    const { conflicts } = this.#call.writer
    const { position, mode } = this.#request
    const owner = priorityOf(mode)?.owner
    let resolved = await this.#resolve()
    observeCommit(this.#call, this.#request, resolved?.statements ?? [])
    this.#call.tracked?.onCommit(resolved?.statements ?? [])
    // Queue behind this gateway's other writes to the same rows. A commit with a position in the call order or with a
    // reservation skips the queue, because those writes may be waiting for it.
    const footprints = position === undefined && owner === undefined ? footprintsOf(resolved) : []
    let attempts = 0
    const attempt = async (guards: RetryGuards, isSlow: boolean): Promise<Attempted<Ended>> => {
      // Every attempt resolves the collections and checks the grants again.
      if (attempts++ > 0) resolved = await this.#resolve()
      return resolved === null ? OUTDATED : this.#attempt(resolved, guards, isSlow)
    }
    try {
      if (mode.kind === 'transactionGroup') return await this.#runGroup(footprints, () => attempt({}, false))
      return await conflicts.admit(footprints, () => conflicts.run(attempt, owner))
    } catch (error) {
      throw this.#mayApplyLater ? storageError('outcomeUnknown', { cause: error }) : error
    }
  }

  async #runGroup(
    footprints: readonly Footprint[],
    attempt: () => Promise<Attempted<Ended>>,
  ): Promise<Ended> {
    const {
      writer: { conflicts },
      clock,
    } = this.#call
    const [admitted, ended] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    const timer = clock.setTimer(GROUP_WAIT_MS_MAX, admitted.resolve)
    void conflicts.admit(footprints, () => {
      timer.cancel()
      admitted.resolve()
      return ended.promise
    })
    await admitted.promise
    try {
      for (let attempts = 0; attempts < GROUP_ATTEMPTS_MAX && !this.#isDeclined; attempts++) {
        const outcome = await attempt()
        if ('result' in outcome) return outcome.result
        this.#isDeclined = outcome.refusal === 'reserved'
      }
      this.#isDeclined = true
      return await conflicts.run(attempt)
    } finally {
      ended.resolve()
    }
  }

  async #resolve(): Promise<Resolved | null> {
    const resolved = await resolveStatements(this.#call, this.#request.rows, this.#receipt)
    for (const { call, collection, plan } of resolved?.statements ?? []) {
      if (plan.givenKeys?.length) await declareGivenKeys(call, collection, plan)
      if (isLinked(collection)) await bindReferences(call, collection)
    }
    return resolved
  }

  async #attempt(resolved: Resolved, retry: RetryGuards, isSlow: boolean): Promise<Attempted<Ended>> {
    if (resolved.applied !== undefined) return { result: { outcome: NOTHING, note: resolved.applied.note } }

    // 1. Route the commands, wait for the earlier calls whose rows this one may read, and reserve the shards if it is starving.
    const routing = await this.#route(resolved)
    const { position, mode } = this.#request
    const priority = priorityOf(mode)
    if (resolved.statements.some(({ plan, collection }) => plan.footprint || isLinked(collection)))
      await position?.earlierEnded
    if (retry.reserve !== undefined && !(await reserveShards(this.#call.router, this.#writes, retry)))
      return { refusal: 'reserved', shard: '' }

    // 2. Run the statements on the current rows.
    const plan = new CommitPlan(resolved.statements, mode)
    // Send a declined group to its shards anyway. They record the decision, so a retry of this request gets the same answer.
    const verdict: Verdict | null =
      this.#isDeclined && plan.attempts.length > 0
        ? { isStale: true }
        : await plan.runAll(watchedReads(this.#request, isSlow))
    if (verdict === null) return OUTDATED
    const isAborted = mode.kind === 'transaction' && mode.isAborted
    assert(!isAborted || verdict.rejection === undefined, 'an aborted transaction violates no constraint')
    const omits = verdict.isStale ? 'keys' : verdict.rejection || isAborted ? 'commands' : undefined
    const note = Object.keys(verdict).length === 0 ? undefined : formatNote(verdict)
    // A stale attempt needs a log entry only to record its request ID or to take a reservation.
    if (verdict.isStale && this.#request.tag === null && (priority ?? retry.reserve) === undefined)
      return { result: { outcome: NOTHING, note } }

    // 3. Build one guarded write for each shard.
    const writes = await this.#buildWrites(plan, routing, retry, omits, note)
    if (!writes.every((write) => write !== null)) return OUTDATED
    this.#writes = writes

    // 4. Send the entry, in the order of the client's calls.
    await position?.reached
    // Check for a new constraint one last time, because a pipelined commit cannot be planned again once it is sent.
    if (plan.attempts.some((one) => one.lacksConstraint)) return OUTDATED
    return this.#send(omits, note, verdict, routing)
  }

  async #route(resolved: Resolved): Promise<Routing> {
    const [call, request] = [this.#call, this.#request]
    const members = shardedMembers(request, resolved)
    const assumed = request.mode.kind === 'commitGroup' ? request.mode.assumed : undefined
    // The deferred commands decide which slot holds the deduplication session. Every node must choose the same slot, so
    // they must not depend on the cluster version that this node has seen.
    const deferred = deferredCommands(members)
    const mustSplit =
      !obeysShardRule(request, members) ||
      breaksCallOrder(request, deferred) ||
      (assumed !== undefined && !isDeepStrictEqual(assumed, placementOf(call, resolved)))
    const jobs =
      deferred.length === 0 || mustSplit
        ? []
        : await call.lease.lendTo(checkJobs(call.outbox, deferred, this.#hadStaleLeaseCheck))
    return { resolved, deferred, jobs, mustSplit }
  }

  /** Returns the write of each shard, or null for a shard whose plan is outdated. */
  #buildWrites(
    plan: CommitPlan,
    routing: Routing,
    retry: RetryGuards,
    omits: Commit['omits'],
    note: ByteString | undefined,
  ): Promise<(ShardWrite | null)[]> {
    const { commands, mode } = this.#request
    const { catalogVersion } = routing.resolved
    const withReceipt = {
      ...(note !== undefined && { note }),
      ...(this.#receipt !== null &&
        (commands.length === 0 || routing.jobs.length > 0) && {
          request: { id: this.#receipt, delivery: null, result: 0, catalogVersion },
        }),
      ...retry,
    }
    // The first shard keeps a receipt, because a retry misses the session in its slot after a rename. Every written shard keeps
    // one too, because dropping the first shard's table deletes that receipt.
    return Promise.all(
      plan.attempts.map((one) =>
        commitWriteOf(one, plan.outputOf(one), {
          shared: one.draft === 0 || plan.outputOf(one).batches.length > 0 ? withReceipt : retry,
          omits,
          priority: priorityOf(mode),
        }),
      ),
    )
  }

  async #send(
    omits: Commit['omits'],
    note: ByteString | undefined,
    { staleMembers }: Verdict,
    routing: Routing,
  ): Promise<Attempted<Ended>> {
    const [call, request, writes] = [this.#call, this.#request, this.#writes]
    const { resolved, deferred, mustSplit } = routing
    const { checks, tag, position, mode } = request
    assert(
      staleMembers === undefined || mode.kind === 'transactionGroup',
      'only a group of transactions has stale members',
    )
    const { commands, kept, outbox } = divideCommands(request, routing, staleMembers)
    // A table with a staging collection is about to be frozen, and the commit may then have to be planned again.
    const mayFreeze = resolved.statements.some(({ collection }) => collection.stagingId !== undefined)
    const isPipelined = deferred.length === 0 && !mayFreeze && mayPipeline(call, request, writes)
    const shards = writes.map((write) => guardedStep(write, isPipelined ? PIPELINED : {}))
    // Do not send an empty commit: the group would interpret it as a fence.
    if (shards.length + (omits === 'keys' ? 0 : checks.length) + (omits ? 0 : kept.length) === 0)
      return { result: { outcome: NOTHING, note } }
    requireWithinLimit(request, shards)
    call.writer.flushBefore(writes)
    const earlier = deferred[0] && (await fenceDirectAttempts(call, request))
    const sent =
      earlier ??
      sendCommit(call.router, {
        checks,
        commands,
        shards,
        tag,
        position,
        omits,
        isGroup: mode.kind === 'commitGroup',
        kept,
        mustSplit,
        outbox: omits ? undefined : outbox,
      })
    if (isPipelined) position?.release()
    const outcome = await sent
    if (outcome.kind === 'split') return { result: { outcome, placement: placementOf(call, resolved) } }
    if (outcome.kind === 'shardRefused' && isFrozen(outcome.reply)) {
      const planned = resolved.statements.map(({ collection }) => collection)
      if (await awaitReplacement(call, planned))
        return isPipelined ? refusePipelined('a table was replaced') : OUTDATED
    }
    return this.#conclude(outcome, note, isPipelined)
  }

  #conclude(outcome: CommitOutcome, note: ByteString | undefined, isPipelined: boolean): Attempted<Ended> {
    const [call, { tag }, writes] = [this.#call, this.#request, this.#writes]
    if (outcome.kind === 'error' && this.#mayApplyLater) throw new Error(outcome.text)
    if (outcome.kind === 'committed') {
      markContended(
        call,
        writes.filter((_, at) => bypassedReservation(outcome.shardReplies[at] ?? '')),
      )
      const [reply] = outcome.shardReplies
      const first = reply === undefined ? reply : parseGuardedOutcome(reply)
      return {
        result: { outcome, note: first === undefined ? note : 'note' in first ? first.note : undefined },
      }
    }
    if (outcome.kind !== 'shardRefused') return { result: { outcome } }
    if (outcome.reply === STALE_LEASE_CHECK) {
      this.#hadStaleLeaseCheck = true
      return OUTDATED
    }
    const { kind } = parseGuardedOutcome(outcome.reply)
    if (kind === 'dropped')
      throw new RequestError('collectionNotFound', 'a collection was dropped during the commit')
    if (isPipelined) refusePipelined('a constraint was added')
    if (call.tracked) call.tracked.conflicts += 1
    if (kind === 'reserved') markContended(call, writes)
    // A commit that waits for a claim must not keep its shards reserved meanwhile.
    if (kind === 'reserved') this.#writes = []
    this.#mayApplyLater ||= kind === 'reserved' && tag !== null
    return { refusal: kind as Refusal, shard: (writes[0] as ShardWrite).shard }
  }
}

/**
 * Whether the commit needs a receipt in its shards to be applied only once. A commit without keys is deduplicated by a session in
 * the slot of its first shard, and a retry misses that session if the table's name now refers to another table. The same holds for
 * a commit with jobs, if this attempt or an earlier one finds its table sharded.
 */
function needsReceipt(call: Call, { checks, commands }: CommitRequest): boolean {
  const mayUseShardSlot = checks.length === 0 && (commands.length === 0 || commands.some(isJobCommand))
  return mayUseShardSlot && call.requestId !== undefined
}

/** Which reads the shards must check. A slow commit stops watching its filters if it may, so that it conflicts less often. */
function watchedReads(request: CommitRequest, isSlow: boolean): 'all' | 'constraints' {
  return mustWatch(request) || !isSlow ? 'all' : 'constraints'
}

/**
 * Fails a pipelined commit whose plan is outdated, because it cannot be planned again. The client retries it in its
 * ordered session, as after a change of leader.
 */
function refusePipelined(cause: string): never {
  throw storageError('groupUnavailable', {
    message: `${cause} during the commit, so nothing was written`,
    hint: 'Try again.',
  })
}

/** Separates the commands that run in the commit's entry from those of its outbox, and leaves out those of stale members. */
function divideCommands(
  { commands: all, mode }: CommitRequest,
  { deferred, jobs }: Routing,
  staleMembers: readonly number[] = [],
): Pick<Commit, 'commands' | 'outbox'> & { readonly kept: Commit['commands'] } {
  const stale = new Set(
    mode.kind === 'transactionGroup' ? staleMembers.flatMap((at) => mode.members[at]?.commands ?? []) : [],
  )
  const relayed = new Set(deferred.map(({ command }) => command))
  const commands = all.filter((command) => !relayed.has(command))
  const kept = commands.filter((command) => !stale.has(command))
  const joins = isGroup(mode)
  const outbox = outboxPartOf(
    jobs.filter(({ command }) => !stale.has(command)),
    !isTransaction(mode),
  )
  return { commands, kept: joins ? joinCompletions(kept).commands : kept, outbox }
}

function footprintsOf(resolved: Resolved | null): readonly Footprint[] {
  return resolved?.statements.map(({ plan }) => plan.footprint).filter((one) => one !== null) ?? []
}

/**
 * Whether later commands may follow the commit into the log before its outcome is known. It must then never be planned again, so
 * it bypasses row reservations. After a shard reports that, its commits honour them for `CONTENDED_MS`, so that no update starves.
 */
function mayPipeline(
  call: Call,
  { position, hasFilter }: CommitRequest,
  writes: readonly ShardWrite[],
): boolean {
  if (position === undefined || hasFilter === true) return false
  const { writer, clock } = call
  return writes.every(
    ({ shard, guards }) =>
      guards.unchangedSince === undefined &&
      guards.generatedKeys === undefined &&
      (writer.contendedShards.get(shard) ?? 0) <= clock.monotonicMs(),
  )
}

/**
 * Stops pipelining on these shards for `CONTENDED_MS`. Only time clears the mark: a commit that meets no reservation
 * may have written other rows, or run between two owners.
 */
function markContended({ writer, clock }: Call, writes: readonly ShardWrite[]): void {
  if (writes.length === 0) return
  const nowMs = clock.monotonicMs()
  for (const [shard, untilMs] of writer.contendedShards)
    if (untilMs <= nowMs) writer.contendedShards.delete(shard)
  for (const { shard } of writes) writer.contendedShards.set(shard, nowMs + CONTENDED_MS)
}
