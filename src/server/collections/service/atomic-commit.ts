/**
 * Plans and sends an atomic commit or a transaction: checks, key commands and row changes in one log entry
 * (docs/internals/design/atomic-commits.md). The caller has authorized the checks and commands; this module authorizes the
 * row changes.
 *
 * Failure model: rejects with a `StorageError`, a `RequestError` or `PermissionDenied`. Nothing was written unless the error
 * is `outcomeUnknown`.
 */

import type { ByteString } from '../../../base/bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import type { Collection } from '../../../collections/catalog/collections.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import {
  bypassedReservation,
  parseGuardedOutcome,
  type Refusal,
  type WriteGuards,
} from '../../../collections/shard/guarded-write.ts'
import { accessByRows, crossShardError } from '../../../collections/shard-rule.ts'
import type { ShardStep } from '../../../kv/command.ts'
import type { CommandInfo } from '../../../kv/command-info.ts'
import { isAboutAllKeys, isScan } from '../../../kv/slots/command-slots.ts'
import { TRANSACTION_COMMANDS_MAX, WATCHED_KEYS_MAX } from '../../../kv/transaction-limits.ts'
import { TRANSACTION_BYTES_MAX } from '../../../redis/client-transaction.ts'
import { type Commit, type CommitOutcome, sendCommit } from '../commit-router.ts'
import { type Attempted, claimFor, type Footprint, leaseFor, type RetryGuards } from '../conflict-loop.ts'
import { bytesOfCommand } from '../shard-router.ts'
import { guardedStep } from '../shard-writer.ts'
import type { ShardWrite } from '../write-batcher.ts'
import { declareGivenKeys } from './auto-ids.ts'
import { type Call, callerRights } from './call.ts'
import { CommitPlan, type Resolved, type RowRequest, resolveStatements, type Verdict } from './commit-plan.ts'
import { requireTransactions } from './define-constraints.ts'
import { joinCompletions } from './join-completions.ts'
import { formatNote, parseNote } from './mutation.ts'
import { type MemberTargets, observeCommit } from './observe-commit.ts'
import { changeReceipt } from './request-tags.ts'
import type { ShardDraft } from './shard-draft.ts'

export type TransactionOptions = {
  /** Only the reads are validated, because the callback has thrown. */
  readonly isAborted?: boolean
  /** Set after repeated conflicts. If the attempt is stale, its rows are reserved for the next one. Clients before release 0.7 send no `ticket`. */
  readonly priority?: { readonly owner: number; readonly attemptMs: number; readonly ticket?: number }
}

export type CommitRequest = Omit<Commit, 'shards' | 'omits' | 'kept' | 'mustSplit'> & {
  readonly rows: readonly RowRequest[]
  /** A change has a filter or inserts rows, so the commit may have to be planned again. */
  readonly hasFilter?: boolean
  readonly transaction?: TransactionOptions
  /** Set for a group of either kind. */
  readonly listMembers?: (() => readonly MemberTargets[]) | undefined
  /** In a group of transactions, the commands of each. The group is declined at once if it `meetsReservation` on a key. */
  readonly members?: { readonly commands: readonly Commit['commands'][]; readonly meetsReservation: boolean }
}

type Sent = Exclude<CommitOutcome, { readonly kind: 'shardRefused' }>
/** `results` are the outputs of the statements. A transaction or group that `isStale` has written nothing. */
export type CommitResult = Exclude<Sent, { readonly kind: 'split' }> & Omit<Verdict, 'rejection'>

/** As long as the longest lease on a reservation. */
const CONTENDED_MS = 5_000
/** How long a group of transactions queues for its rows. The write ahead of it may be waiting for a reservation. */
const GROUP_WAIT_MS_MAX = 100
const GROUP_ATTEMPTS_MAX = 2
const PIPELINED = { ignoresReservation: true, reportsReservation: true } as const
const NOTHING = { kind: 'committed', shardReplies: [], replies: [] } as const

export async function commitAtomically(call: Call, request: CommitRequest): Promise<CommitResult> {
  validate(call, request)
  const joined = request.isGroup === true ? joinCompletions(request.commands) : null
  const { commands } = joined && call.clusterVersion() >= FEATURE_VERSIONS.queueControls ? joined : request
  const { outcome, note } = await new Committer(call, joined ? { ...request, commands } : request).run()
  // After a lost reply, the client would report the error of a group as `outcomeUnknown`.
  if (outcome.kind === 'split' && (joined || request.members)) return { isStale: true, ...NOTHING }
  if (outcome.kind === 'split') throw storageError('crossGroup')
  const result = note ? { ...parseNote<Verdict>(note), ...outcome } : outcome
  return joined && result.kind === 'committed'
    ? { ...result, replies: joined.divide(result.replies) }
    : result
}

/** `note` is the verdict of the attempt that the group accepted, which may have come through another node. */
type Ended = { readonly outcome: Sent; readonly note?: ByteString | undefined }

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
  /** A group of transactions neither waits for a reservation nor takes one, because that would delay unrelated members. */
  #isDeclined: boolean

  constructor(call: Call, request: CommitRequest) {
    this.#call = call
    this.#request = request
    this.#isDeclined = request.members?.meetsReservation === true
    // The session that deduplicates a commit without keys is in the slot of a shard, which changes when a name moves.
    const needsReceipt =
      request.checks.length + request.commands.length === 0 &&
      call.requestId !== undefined &&
      call.clusterVersion() >= FEATURE_VERSIONS.nameChanges
    this.#receipt = needsReceipt ? changeReceipt(call) : null
  }

  async run(): Promise<Ended> {
    const { conflicts } = this.#call.writer
    const { position, transaction, members } = this.#request
    const owner = transaction?.priority?.owner
    let resolved = await this.#resolve()
    observeCommit(this.#call, this.#request, resolved?.statements ?? [])
    // The holder of a position or a reservation must not queue behind writes that wait for it.
    const footprints = position === undefined && owner === undefined ? footprintsOf(resolved) : []
    let attempts = 0
    const attempt = async (guards: RetryGuards, isSlow: boolean): Promise<Attempted<Ended>> => {
      // Every attempt resolves the collections and checks the grants again.
      if (attempts++ > 0) resolved = await this.#resolve()
      return resolved === null ? { refusal: 'outdated', shard: '' } : this.#attempt(resolved, guards, isSlow)
    }
    try {
      if (members !== undefined) return await this.#runGroup(footprints, () => attempt({}, false))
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

  async #verdictOf(plan: CommitPlan, { statements }: Resolved): Promise<Verdict> {
    const { members, isGroup } = this.#request
    if (members === undefined) return plan.runAll(statements, isGroup)
    // Only a shard can record the refusal, which a retry of the request must find.
    if (this.#isDeclined && plan.open(statements).length > 0) return { isStale: true }
    const verdict = await plan.runAll(statements, true)
    return verdict.rejection === undefined ? verdict : { isStale: true }
  }

  async #resolve(): Promise<Resolved | null> {
    const resolved = await resolveStatements(this.#call, this.#request.rows, this.#receipt)
    for (const { call, collection, mutation } of resolved?.statements ?? [])
      if (mutation?.givenKeys?.length) await declareGivenKeys(call, collection, mutation)
    return resolved
  }

  async #attempt(resolved: Resolved, retry: RetryGuards, isSlow: boolean): Promise<Attempted<Ended>> {
    if (resolved.applied !== undefined) return { result: { outcome: NOTHING, note: resolved.applied.note } }
    const mustSplit = !obeysShardRule(this.#request, resolved)
    const { position, transaction } = this.#request
    if (resolved.statements.some(({ mutation }) => mutation?.footprint)) await position?.earlierEnded
    if (retry.reserve !== undefined && !(await this.#reserve(retry)))
      return { refusal: 'reserved', shard: '' }
    const mayWatch = !isSlow && this.#call.clusterVersion() >= FEATURE_VERSIONS.transactions
    const plan = new CommitPlan(mayWatch || mustWatch(this.#request))
    const found = await this.#verdictOf(plan, resolved)
    const verdict = transaction?.isAborted && !found.isStale ? {} : found
    const omits = verdict.isStale
      ? 'keys'
      : verdict.rejection || transaction?.isAborted
        ? 'commands'
        : undefined
    const note = Object.keys(verdict).length === 0 ? undefined : formatNote(verdict)
    // Without a request ID or a reservation, the group has nothing to record about a stale attempt.
    if (
      verdict.isStale &&
      this.#request.tag === null &&
      (transaction?.priority ?? retry.reserve) === undefined
    )
      return { result: { outcome: NOTHING, note } }
    const shared = {
      ...(note !== undefined && { note }),
      ...(this.#receipt !== null && {
        request: { id: this.#receipt, delivery: null, result: 0, catalogVersion: resolved.catalogVersion },
      }),
      ...retry,
    }
    const writes = await Promise.all(plan.drafts.map((draft) => this.#writeOf(draft, shared, omits)))
    if (!writes.every((write) => write !== null)) return { refusal: 'outdated', shard: '' }
    this.#writes = writes
    await position?.reached
    // A pipelined commit cannot be planned again once it is sent.
    if (plan.drafts.some((draft) => draft.lacksConstraint)) return { refusal: 'outdated', shard: '' }
    return this.#send(omits, note, verdict, mustSplit)
  }

  async #writeOf(
    draft: ShardDraft,
    shared: Partial<WriteGuards>,
    omits: Commit['omits'],
  ): Promise<ShardWrite | null> {
    const write = await draft.toWrite()
    if (write === null) return null
    const { shard, batches, guards } = write
    const priority = this.#request.transaction?.priority
    if (priority?.ticket !== undefined && this.#call.clusterVersion() >= FEATURE_VERSIONS.claims) {
      const { owner, ticket, attemptMs } = priority
      const reads = omits === 'keys' &&
        mayDelayWrites(draft) && { reads: draft.reads.claimed(guards.keyField) }
      const claim = { owner, ticket, leaseMs: claimFor(attemptMs), ...reads }
      const checked = omits === 'keys' ? { keyField: guards.keyField } : guards
      return { shard, batches: omits === undefined ? batches : [], guards: { ...checked, ...shared, claim } }
    }
    const own = priority && { reserve: { owner: priority.owner, leaseMs: leaseFor(priority.attemptMs) } }
    if (omits !== 'keys')
      return { shard, batches: omits ? [] : batches, guards: Object.assign(guards, shared, own) }
    const holds = own !== undefined && mayDelayWrites(draft) ? keysToHold(guards) : undefined
    return {
      shard,
      batches: [],
      guards: { keyField: guards.keyField, ...shared, ...own, ...(holds && { holds }) },
    }
  }

  /** A refused commit stores nothing, so a starving one reserves its shards in an entry of its own. False if it must wait. */
  async #reserve(retry: RetryGuards): Promise<boolean> {
    if (this.#call.clusterVersion() < FEATURE_VERSIONS.transactions || this.#writes.length === 0) return true
    const shards = this.#writes.map(({ shard, guards: { keyField } }) =>
      guardedStep({ shard, batches: [], guards: { keyField, holds: 'all' } }, retry),
    )
    const outcome = await sendCommit(this.#call.router, { checks: [], commands: [], shards, tag: null })
    return outcome.kind !== 'shardRefused' || parseGuardedOutcome(outcome.reply).kind !== 'reserved'
  }

  async #send(
    omits: Commit['omits'],
    note: ByteString | undefined,
    { staleMembers }: Verdict,
    mustSplit: boolean,
  ): Promise<Attempted<Ended>> {
    const [call, request, writes] = [this.#call, this.#request, this.#writes]
    const { checks, commands, tag, position, isGroup, members } = request
    const current = members?.commands.filter((_, at) => !staleMembers?.includes(at))
    const kept = current === undefined ? commands : joinCompletions(current.flat()).commands
    const isPipelined = mayPipeline(call, request, writes)
    const shards = writes.map((write) => guardedStep(write, isPipelined ? PIPELINED : {}))
    // Do not send an empty commit: the group would interpret it as a fence.
    if (shards.length + (omits === 'keys' ? 0 : checks.length) + (omits ? 0 : kept.length) === 0)
      return { result: { outcome: NOTHING, note } }
    requireWithinLimit(request, shards)
    call.writer.flushBefore(writes)
    const sent = sendCommit(call.router, {
      checks,
      commands,
      shards,
      tag,
      position,
      omits,
      isGroup,
      kept,
      mustSplit,
    })
    if (isPipelined) position?.release()
    const outcome = await sent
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
    const { kind } = parseGuardedOutcome(outcome.reply)
    if (kind === 'dropped')
      throw new RequestError('collectionNotFound', 'a collection was dropped during the commit')
    // The client retries in its ordered session, as after a change of leader.
    if (isPipelined)
      throw storageError('groupUnavailable', {
        message: 'a constraint was added during the commit, so nothing was written',
        hint: 'Try again.',
      })
    if (kind === 'reserved') markContended(call, writes)
    // A commit that waits for a claim must not keep its shards reserved meanwhile.
    if (kind === 'reserved' && call.clusterVersion() >= FEATURE_VERSIONS.claims) this.#writes = []
    this.#mayApplyLater ||= kind === 'reserved' && tag !== null
    return { refusal: kind as Refusal, shard: (writes[0] as ShardWrite).shard }
  }
}

function footprintsOf(resolved: Resolved | null): readonly Footprint[] {
  return resolved?.statements.flatMap(({ mutation }) => mutation?.footprint ?? []) ?? []
}

/** A commit of only upserts and deletes can fall back to guarding just the rows that it writes. */
function mustWatch({ transaction, rows }: CommitRequest): boolean {
  return transaction !== undefined || rows.some(({ output }) => output !== undefined)
}

/** A user who may only read must not hold a reservation while application code runs. */
function mayDelayWrites({ call, collection: { database, name } }: ShardDraft): boolean {
  if (call.principal.permissions.isAdmin) return true
  return (['Insert', 'Upsert', 'Delete'] as const).some((privilege) =>
    callerRights(call).allows(privilege, database, name),
  )
}

/** A reservation names only primary keys, so any other read reserves the shard. */
function keysToHold({ watches, keyField }: WriteGuards): WriteGuards['holds'] {
  if (watches === undefined || watches === 'all') return watches
  return watches.every(({ fields }) => fields.join() === String(keyField))
    ? watches.flatMap(({ hashes }) => hashes)
    : 'all'
}

/**
 * Whether later commands may follow the commit into the log before its outcome is known. It must then never be planned again, so
 * it bypasses row reservations. After a shard reports that, its commits honour them for `CONTENDED_MS`, so that no update starves.
 */
function mayPipeline(
  { writer, clusterVersion, clock }: Call,
  { position, hasFilter }: CommitRequest,
  writes: readonly ShardWrite[],
): boolean {
  if (position === undefined || hasFilter === true) return false
  if (writes.length > 0 && clusterVersion() < FEATURE_VERSIONS.reservationReport) return false
  return writes.every(
    ({ shard, guards }) =>
      guards.unchangedSince === undefined && (writer.contendedShards.get(shard) ?? 0) <= clock.monotonicMs(),
  )
}

/** One commit that meets no reservation does not end the contention: it may have written other rows, or run between two owners. */
function markContended({ writer, clock }: Call, writes: readonly ShardWrite[]): void {
  if (writes.length === 0) return
  const nowMs = clock.monotonicMs()
  for (const [shard, untilMs] of writer.contendedShards)
    if (untilMs <= nowMs) writer.contendedShards.delete(shard)
  for (const { shard } of writes) writer.contendedShards.set(shard, nowMs + CONTENDED_MS)
}

function validate(call: Call, request: CommitRequest): void {
  const { clusterVersion } = call
  const { checks, commands, transaction } = request
  if (mustWatch(request))
    requireTransactions(call, transaction ? 'a transaction' : 'a commit that inserts or updates rows')
  if (clusterVersion() < FEATURE_VERSIONS.atomicCommits)
    throw storageError('clusterVersionTooLow', {
      message: `an atomic commit requires cluster version ${FEATURE_VERSIONS.atomicCommits}, but the cluster is at version ${clusterVersion()}`,
    })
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

/** A single commit throws its error. A group is split, so that only the member at fault gets it. */
function obeysShardRule(
  { checks, commands, members, isGroup, listMembers }: CommitRequest,
  { statements }: Resolved,
): boolean {
  const error = crossShardError(statements, { hasKeys: checks.length + commands.length > 0 })
  if (error === null) return true
  if (members !== undefined)
    return [...Map.groupBy(statements, ({ request }) => request.member?.at ?? 0)].every(
      ([at, own]) => crossShardError(own, { hasKeys: members.commands[at]?.length !== 0 }) === null,
    )
  if (isGroup !== true) throw error
  const collections = new Map(
    statements.map(({ request, collection }) => [request.collection_name, collection]),
  )
  const commits = listMembers?.() ?? []
  // The statements of a group of commits are joined, so the values come from each member's own rows.
  return (
    commits.length > 0 &&
    commits.every(
      ({ commands: own, names, rows = [] }) =>
        crossShardError(
          names.map((name, at) => accessByRows(collections.get(name) as Collection, rows[at] ?? [])),
          { hasKeys: own.length > 0 },
        ) === null,
    )
  )
}

function reasonToExclude(info: CommandInfo): string | null {
  // The leader replaces a command that contains a script with the script's effects, which would lose the rows.
  if (info.docs.group === 'scripting') return 'use plain commands and checks instead of a script'
  return isAboutAllKeys(info) || isScan(info) ? 'it spans all groups; send it separately' : null
}

function requireAtMost(count: number, max: number, what: string): void {
  if (count > max) throw new RequestError('parameterInvalid', `an atomic commit has at most ${max} ${what}`)
}

function requireWithinLimit({ checks, commands }: CommitRequest, shards: readonly ShardStep[]): void {
  const bytes = bytesOfCommand(checks, [...commands, ...shards])
  requireAtMost(bytes, TRANSACTION_BYTES_MAX, 'bytes; split it')
}
