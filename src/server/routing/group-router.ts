/**
 * Routes each command to a replica that can execute it, and retries through elections, lost connections and
 * slow nodes until the group has made no progress for a whole timeout (slow-progress.ts).
 *
 * Writes run locally on the leader, and reads on any healthy replica. Stale reads use the local state without
 * a leader. Other commands are forwarded to the leader, or wait until one is known.
 *
 * Forwarded writes carry the leader's term, which keeps each lane in order (write-lane.ts). If a local
 * replica follows that leader, its log reveals their outcome (proposal-sender.ts). Otherwise they use the
 * gateway's session, so that a retry cannot execute twice.
 *
 * This is the only retry layer. An unmarked local proposal is retried only if it is known not to have
 * executed.
 */

import assert from 'node:assert/strict'
import { backoff } from '../../base/backoff.ts'
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import { unreachable } from '../../base/unreachable.ts'
import type { Clock, Timer } from '../../env/clock.ts'
import type { Random } from '../../env/random.ts'
import type { Group } from '../../replica/group.ts'
import { errorOf } from '../../replica/group-contract.ts'
import type { Failure, Responder } from '../../replica/outcome.ts'
import type { ImmediateReads } from '../../replica/read/immediate-reads.ts'
import { unrepairableWal } from '../../replica/recovery/repair-report.ts'
import type { Transport } from '../../replica/transport/transport.ts'
import type { VersionGate } from '../upgrade/version-gate.ts'
import { extendCompactionWaits } from './compaction-wait.ts'
import type { Forwarder } from './forwarder.ts'
import { OpenOperations } from './open-operations.ts'
import {
  Operation,
  type OperationFailure,
  type OperationRequest,
  type OperationResponder,
} from './operation.ts'
import type { ProposalSender } from './proposal-sender.ts'
import { SlowProgress } from './slow-progress.ts'
import { transferAllowanceMs } from './transfer-allowance.ts'
import type { WriteLane } from './write-lane.ts'

export type RouterOptions<Command, Reply> = {
  readonly clock: Clock
  readonly random: Random
  readonly transport: Pick<Transport, 'isConnected'>
  readonly self: ReplicaId
  readonly forwarder: Pick<Forwarder<Command, Reply>, 'send'>
  readonly proposals: Pick<ProposalSender<Command, Reply>, 'send'>
  readonly localGroup: (group: GroupId) => Group<Command, Reply> | null
  /** Nodes that may have a replica of the group, for when this one has none. */
  readonly candidates: (group: GroupId) => readonly ReplicaId[]
  /** Why this node's log takes no writes at the moment; null: it does. */
  readonly logFailure: () => Error | null
  /** Marks a write so that sending it again is harmless; null: it can't be marked now, wait. */
  readonly tagForRetry: (command: Command) => Command | null
  /** The write was answered (null: given up): its mark is not needed any more. */
  readonly releaseTag: (command: Command, reply: Reply | null) => void
  /** The group has not carried it out: whoever asked sends it to another one, under the same mark. */
  readonly isElsewhere: (reply: Reply) => boolean
  /** For a group that is no more, so that whoever asked sends it to another one; null: it may still be there. */
  readonly endedReply: (group: GroupId) => Reply | null
  /** Whether what the replica here has is an old state of what it is asked for, and not something else. */
  readonly mayBeStale: (group: Group<Command, Reply>) => boolean
  readonly gate: VersionGate<Command>
  /** Adds this gateway's settings to a write, so that all replicas apply it alike. */
  readonly stamp?: (command: Command) => Command
  readonly operationTimeoutMs: number
  readonly attemptTimeoutMs: number
  readonly backoffMsMax?: number
}

/** Operations that are not answered yet; more are refused. */
export const OPEN_OPERATIONS_MAX = 100_000
export const OPEN_BYTES_MAX = 512 * 1024 * 1024
/** Callers that can wait do so above these, so that the limits are not reached. */
const CROWDED_OPERATIONS = 32_768
const CROWDED_BYTES = 64 * 1024 * 1024
/** Pauses between attempts that failed at once; doubled per attempt, with full jitter. */
const RETRY_MS_MIN = 4
const RETRY_MS_MAX = 64
/** A replica that knows no leader for so long may have been removed, or be cut off: others are asked. */
const ASK_OTHERS_AFTER_MS = 500
/** While the local replica knows no leader: its finding one ends the wait, this only makes sure. */
const PARKED_MS = 500
/** Leaders named by a refusal are followed this often before pausing: two nodes may name each other. */
const FOLLOW_HINTS_MAX = 4
/** How often deadlines are looked at. */
const SWEEP_MS = 50
/** No leader has it: what is sent under it is refused, with the name of the leader. */
const NO_TERM = 0

/** A leader and its term; NO_TERM: a node that may lead, or know who does. */
type Heard = { readonly term: number; readonly leader: ReplicaId }
type Sent<Command, Reply> = {
  readonly operation: Operation<Command, Reply>
  readonly attempt: number
  readonly untilMs: number
}

export class GroupRouter<Command, Reply> {
  readonly #options: RouterOptions<Command, Reply>
  /** In order of deadline, since all have the same timeout. */
  readonly #open = new OpenOperations<Operation<Command, Reply>>()
  readonly #progress: SlowProgress<Command, Reply>
  #lastSerial = 0
  #waiting: Operation<Command, Reply>[] = []
  #sent: Sent<Command, Reply>[] = []
  /** What other nodes said last about who leads: used where no local replica knows better. */
  readonly #heard = new Map<GroupId, Heard>()
  #retryTimer: Timer | null = null
  #sweepTimer: Timer | null = null
  #isStopped = false

  constructor(options: RouterOptions<Command, Reply>) {
    this.#options = options
    this.#progress = new SlowProgress(
      options.operationTimeoutMs,
      (id) => options.localGroup(id)?.applyProgress ?? null,
    )
  }

  get isCrowded(): boolean {
    return this.#open.count >= CROWDED_OPERATIONS || this.#open.bytes >= CROWDED_BYTES
  }

  get openOperations(): number {
    return this.#open.count
  }

  /** Commands that require a higher version are refused. It never falls while the node runs. */
  get clusterVersion(): number {
    return this.#options.gate.clusterVersion()
  }

  submit(request: OperationRequest<Command>, responder: OperationResponder<Reply>): void {
    const { gate, stamp } = this.#options
    const error = gate.refusal(request.command)
    if (error !== null) {
      responder.fail({ kind: 'storage', error })
      return
    }
    const { count, bytes } = this.#open
    const isFull = count > 0 && (count >= OPEN_OPERATIONS_MAX || bytes + request.bytes > OPEN_BYTES_MAX)
    if (this.#isStopped || isFull) {
      if (request.isTagged === true) this.giveUp(request.command)
      const reason = this.#isStopped ? 'stopping' : 'overloaded'
      responder.fail({ kind: request.isTagged === true ? 'unknown' : reason })
      return
    }
    this.#lastSerial += 1
    const deadlineMs = this.#options.clock.monotonicMs() + this.#options.operationTimeoutMs
    const operation = new Operation<Command, Reply>(request, deadlineMs, this.#lastSerial, this, responder)
    if (request.isWrite && stamp !== undefined) operation.command = stamp(request.command)
    this.#open.add(operation)
    operation.lane?.add(operation)
    this.#scheduleSweep()
    this.#attempt(operation)
  }

  /** What was answered with `isElsewhere`, and is not sent to anybody any more. */
  giveUp(marked: Command): void {
    this.#options.releaseTag(marked, null)
  }

  /** Reads that this node can answer inside the call, until the caller returns to the event loop; null: `submit` them. */
  immediateReads(id: GroupId): ImmediateReads<Command, Reply> | null {
    return this.#isStopped ? null : (this.#options.localGroup(id)?.beginImmediateReads() ?? null)
  }

  /** A leader appeared or changed: those who wait, and those who asked a deposed one, try again. */
  leaderChanged(group: GroupId): void {
    const leader = this.#knownLeader(group)?.leader ?? null
    if (leader === null || this.#isStopped) return
    const sent = this.#sent
    this.#sent = []
    for (const entry of sent) {
      const { operation } = entry
      if (!isPresent(entry)) continue
      const isStale = operation.group === group && operation.sentTo !== leader && operation.state === 'sent'
      if (isStale) this.#takeBack(operation)
      else this.#sent.push(entry)
    }
    this.#retry((operation) => operation.group === group)
  }

  /** As far as this node knows. */
  leaderOf(group: GroupId): Heard | null {
    return this.#knownLeader(group)
  }

  /** What another node answered about a group: in `term` it followed (or was) `leader`. */
  hear(group: GroupId, term: number, leader: ReplicaId | null): void {
    const known = this.#heard.get(group)
    if (leader !== null && term >= (known?.term ?? 0)) this.#heard.set(group, { term, leader })
  }

  stop(): void {
    this.#isStopped = true
    this.#sweepTimer?.cancel()
    this.#retryTimer?.cancel()
    this.#waiting = []
    this.#sent = []
    while (this.#open.first !== null)
      this.#expire(
        this.#openUntil(() => true),
        () => ({ kind: 'stopping' }),
      )
    assert(this.#open.count === 0, 'every operation was ended')
  }

  onDone(operation: Operation<Command, Reply>, reply: Reply | null): void {
    this.#open.remove(operation)
    if (reply !== null) this.#progress.answered(operation)
    const isOver = reply === null || !this.#options.isElsewhere(reply)
    if (operation.isTagged && isOver) this.#options.releaseTag(operation.command, reply)
    const { lane } = operation
    if (lane === null) return
    lane.settle()
    // Those behind it may only have waited for this.
    lane.retryAtMs = 0
  }

  onAttemptFailed(operation: Operation<Command, Reply>, failure: Failure): void {
    operation.awaitsCompaction = failure.kind === 'unhealthy' && failure.isFinal === false
    switch (failure.kind) {
      case 'notLeader':
        this.#doubtHeard(operation)
        this.#return(operation)
        if (operation.attempt <= FOLLOW_HINTS_MAX && this.#knownLeader(operation.group) !== null)
          this.#attempt(operation)
        else this.#wait(operation)
        return
      case 'notCommitted':
        this.#return(operation)
        this.#wait(operation)
        return
      case 'unhealthy':
        this.#onUnhealthy(operation, failure)
        return
      case 'overloaded':
        // Not repeated: what came behind it may have been taken, and writes must not change places.
        operation.giveUp({ kind: 'overloaded' })
        return
      case 'unknown':
        this.#onUnknown(operation)
        return
      default:
        unreachable(failure)
    }
  }

  /** Another replica may do it, or this one a moment later; where there is no other, the reason is the answer. */
  #onUnhealthy(
    operation: Operation<Command, Reply>,
    failure: Failure & { readonly kind: 'unhealthy' },
  ): void {
    const group = this.#options.localGroup(operation.group)
    this.#return(operation)
    const { reason, error } = failure
    operation.refusal = error === undefined ? { kind: 'unhealthy', reason } : { kind: 'storage', error }
    const isFinal =
      failure.isFinal ?? (group !== null && group.health.kind !== 'renewing' && group.isSoleVoter)
    if (!isFinal || operation.mayHaveHappened) this.#wait(operation)
    else operation.giveUp(operation.refusal)
  }

  #onUnknown(operation: Operation<Command, Reply>): void {
    this.#doubtHeard(operation)
    this.#takeBack(operation)
  }

  /** Whoever was said to lead did not answer as a leader: forgotten, unless there is newer word. */
  #doubtHeard({ group, sentTo, sentTerm }: Operation<Command, Reply>): void {
    const heard = this.#heard.get(group)
    if (heard !== undefined && heard.leader === sentTo && heard.term <= sentTerm) this.#heard.delete(group)
  }

  /** The attempt's fate is open; it is repeated where that is harmless. A write without a mark is never sent twice. */
  #takeBack(operation: Operation<Command, Reply>): void {
    if (mayTakeEffect(operation)) operation.mayHaveHappened = true
    if (operation.mayHaveHappened && !operation.isTagged) {
      operation.giveUp({ kind: 'unknown' })
      return
    }
    this.#return(operation)
    this.#wait(operation)
  }

  /** Nothing of it is under way that counts. */
  #return(operation: Operation<Command, Reply>): void {
    operation.state = 'waiting'
    operation.isLong = false
    operation.sentTo = null
    operation.lane?.returned(operation)
  }

  #attempt(operation: Operation<Command, Reply>): void {
    assert(!operation.isDone && operation.state === 'waiting')
    const { group: id, isWrite } = operation
    const group = this.#options.localGroup(id)
    const endedReply = group === null ? this.#options.endedReply(id) : null
    if (endedReply !== null) {
      operation.reply(endedReply)
      return
    }
    const isHealthy = group?.servesReads === true
    const isFirstTry = operation.attempt === 0
    if (operation.mayBeStale && group?.isRecent === true && this.#options.mayBeStale(group)) {
      this.#begin(operation, 'local')
      group.peek(operation.command, operation)
      return
    }
    if (!isWrite && isHealthy && (group.isLeader || (isFirstTry && group.readsPromptly))) {
      this.#begin(operation, 'local')
      if (!group.isLeader) this.#limit(operation)
      group.query(operation.command, operation)
      return
    }
    const route = this.#knownLeader(id) ?? this.#anybody(operation, isHealthy)
    if (route === null) {
      const failure = this.#soleFailure(operation, group)
      if (failure === null) this.#wait(operation)
      else operation.giveUp(failure)
      return
    }
    const { leader, term } = route
    const isHere = leader === this.#options.self
    const isFollowed = this.#isFollowed(operation, group, route)
    if (!isHere && !this.#options.transport.isConnected(leader)) {
      // It may be gone for good, and nobody here would ever hear of its successor.
      if (this.#heard.get(id)?.leader === leader) this.#heard.delete(id)
      this.#wait(operation)
    } else if (isHere && !isWrite) {
      // It leads and can't answer: another will lead soon, if there is one.
      this.#wait(operation)
    } else if (operation.lane !== null && !operation.lane.admit(operation, leader, term, isFollowed))
      this.#block(operation)
    else if (isHere) {
      assert(group?.isLeader === true)
      this.#begin(operation, 'local')
      group.propose(operation.command, operation.bytes, operation)
    } else if (isFollowed) {
      this.#begin(operation, 'sent')
      operation.sentTo = leader
      operation.sentTerm = term
      this.#options.proposals.send(operation, group as Group<Command, Reply>)
    } else this.#forward(operation, leader, term)
  }

  /** The replica here will tell what became of it; what was sent under a session before stays under it. */
  #isFollowed(
    { isWrite, isTagged, refusal }: Operation<Command, Reply>,
    group: Group<Command, Reply> | null,
    { leader, term }: Heard,
  ): boolean {
    // A stream does not say why the leader refused a write; a forwarded retry does.
    if (refusal?.kind === 'unhealthy') return false
    return isWrite && !isTagged && group !== null && group.follows(leader, term)
  }

  #forward(operation: Operation<Command, Reply>, to: ReplicaId, term: number): void {
    if (operation.isWrite && !operation.isOnce) {
      const tagged = this.#options.tagForRetry(operation.command)
      if (tagged === null) {
        operation.lane?.returned(operation)
        this.#wait(operation)
        return
      }
      operation.command = tagged
      operation.isTagged = true
    }
    this.#begin(operation, 'sent')
    operation.sentTo = to
    operation.sentTerm = term
    // What can't be repeated has all the time until its deadline.
    if (operation.isTagged || !mayTakeEffect(operation)) this.#limit(operation)
    this.#options.forwarder.send(operation)
  }

  #begin(operation: Operation<Command, Reply>, state: 'local' | 'sent'): void {
    operation.state = state
    operation.attempt += 1
  }

  /**
   * If no answer comes in time, another way is tried. Each time later: where all is slow, what is repeated too early makes
   * it slower.
   */
  #limit(operation: Operation<Command, Reply>): void {
    const { clock, operationTimeoutMs, attemptTimeoutMs } = this.#options
    const nowMs = clock.monotonicMs()
    const ageMs = nowMs - (operation.deadlineMs - operationTimeoutMs)
    const untilMs = nowMs + attemptTimeoutMs + ageMs + transferAllowanceMs(operation.bytes)
    this.#sent.push({ operation, attempt: operation.attempt, untilMs })
  }

  #knownLeader(id: GroupId): Heard | null {
    const group = this.#options.localGroup(id)
    const { self } = this.#options
    const heard = this.#heard.get(id)
    if (group?.isRunning === true) {
      const { leader, term } = group.raft
      const isNews = heard !== undefined && (heard.term > term || (leader === null && heard.term === term))
      if (leader !== null && !isNews) return leader === self && !group.isLeader ? null : { leader, term }
    }
    return heard !== undefined && heard.leader !== self ? heard : null
  }

  /** A node that may know the leader, when this one has not learned of one for a while, or can't. */
  #anybody({ group, deadlineMs }: Operation<Command, Reply>, isHealthy: boolean): Heard | null {
    const { self, clock, random, transport, operationTimeoutMs } = this.#options
    const soughtMs = clock.monotonicMs() - (deadlineMs - operationTimeoutMs)
    if (isHealthy && soughtMs < ASK_OTHERS_AFTER_MS) return null
    const others = this.#options
      .candidates(group)
      .filter((replica) => replica !== self && transport.isConnected(replica))
    const chosen = others[Math.floor(random.next() * others.length)]
    return chosen === undefined ? null : { leader: chosen, term: NO_TERM }
  }

  /** Why there is nothing to wait for: the only replica there is can't go on. */
  #soleFailure(
    operation: Operation<Command, Reply>,
    group: Group<Command, Reply> | null,
  ): OperationFailure | null {
    if (group === null || operation.mayHaveHappened) return null
    const corruption = unrepairableWal(group, this.#options.candidates(operation.group))
    if (corruption !== null) return { kind: 'storage', error: corruption }
    if (!group.isSoleVoter) return null
    const { health } = group
    const error = errorOf(health) ?? (operation.isWrite ? this.#options.logFailure() : null)
    if (error !== null) return { kind: 'storage', error }
    return health.kind === 'failed' ? { kind: 'unhealthy', reason: health.reason } : null
  }

  #wait(operation: Operation<Command, Reply>): void {
    assert(operation.state === 'waiting' && !operation.isDone)
    const { clock, random, backoffMsMax = RETRY_MS_MAX } = this.#options
    const { lane } = operation
    const isParked = this.#isLeaderless(operation.group)
    const ceilingMs = backoff(RETRY_MS_MIN, backoffMsMax, operation.attempt)
    const nowMs = clock.monotonicMs()
    const retryAtMs = nowMs + (isParked ? PARKED_MS : random.next() * ceilingMs)
    operation.retryAtMs = retryAtMs
    if (lane?.isFirst(operation) === true) lane.retryAtMs = retryAtMs
    this.#waiting.push(operation)
    this.#scheduleRetry()
  }

  /** Waits for earlier writes of its lane. The lane's retry time stays, or a stream of new writes would starve it. */
  #block(operation: Operation<Command, Reply>): void {
    this.#waiting.push(operation)
    this.#scheduleRetry()
  }

  #isLeaderless(id: GroupId): boolean {
    const group = this.#options.localGroup(id)
    return group?.isRunning === true && group.raft.leader === null
  }

  /** One timer for all that wait: thousands do when a leader is lost. */
  #scheduleRetry(): void {
    if (this.#retryTimer !== null || this.#waiting.length === 0 || this.#isStopped) return
    this.#retryTimer = this.#options.clock.setTimer(RETRY_MS_MIN, () => {
      this.#retryTimer = null
      const nowMs = this.#options.clock.monotonicMs()
      this.#retry(({ lane, retryAtMs }) => (lane === null ? retryAtMs : lane.retryAtMs) <= nowMs)
      this.#scheduleRetry()
    })
  }

  /** In the order of submission, so that a lane's writes can follow each other at once. */
  #retry(isDue: (operation: Operation<Command, Reply>) => boolean): void {
    const due: Operation<Command, Reply>[] = []
    const later: Operation<Command, Reply>[] = []
    for (const operation of this.#waiting) {
      if (!operation.isDone) (isDue(operation) ? due : later).push(operation)
    }
    this.#waiting = later
    due.sort((left, right) => left.serial - right.serial)
    const stuck = new Set<WriteLane>()
    for (const operation of due) {
      const { lane } = operation
      // Answering one may end others.
      if (operation.isDone) continue
      if (lane !== null && stuck.has(lane)) {
        this.#waiting.push(operation)
        continue
      }
      this.#attempt(operation)
      if (lane === null || operation.state !== 'waiting') continue
      stuck.add(lane)
      // An earlier write is in progress. Its reply or failure resets the retry time.
      if (!operation.isDone && !lane.isFirst(operation))
        lane.retryAtMs = Math.max(lane.retryAtMs, this.#options.clock.monotonicMs() + RETRY_MS_MAX)
    }
  }

  #scheduleSweep(): void {
    if (this.#sweepTimer !== null || this.#isStopped) return
    this.#sweepTimer = this.#options.clock.setTimer(SWEEP_MS, () => {
      this.#sweepTimer = null
      this.#sweep()
    })
  }

  #sweep(): void {
    const nowMs = this.#options.clock.monotonicMs()
    const sent = this.#sent.filter(isPresent)
    const isOver = ({ operation, untilMs }: Sent<Command, Reply>) => untilMs <= nowMs && !operation.isLong
    this.#sent = sent.filter((entry) => !isOver(entry))
    for (const entry of sent) {
      if (isOver(entry) && isPresent(entry)) this.#onUnknown(entry.operation)
    }
    this.#progress.sweep(this.#open.first, nowMs)
    const due = this.#openUntil(({ deadlineMs }) => deadlineMs <= nowMs)
    extendCompactionWaits(due, nowMs, this.#options.operationTimeoutMs)
    this.#expire(
      due.filter(({ isLong, extendedUntilMs }) => !isLong && extendedUntilMs <= nowMs),
      ({ refusal }) => refusal ?? { kind: 'noLeader' },
    )
    if (this.#open.count > 0) this.#scheduleSweep()
  }

  /** The oldest first. */
  #openUntil(isIncluded: (operation: Operation<Command, Reply>) => boolean): Operation<Command, Reply>[] {
    const found: Operation<Command, Reply>[] = []
    for (let next = this.#open.first; next !== null && isIncluded(next); next = next.next) found.push(next)
    return found
  }

  /** `otherwise`: when it is certain that nothing was executed. */
  #expire(
    expired: readonly Operation<Command, Reply>[],
    otherwise: (operation: Operation<Command, Reply>) => OperationFailure,
  ): void {
    const withdrawn = this.#withdraw(expired)
    for (const operation of expired) {
      // Answering one may end others.
      if (operation.isDone) continue
      // No attempt of it has timed out before, to tell that this leader is silent.
      if (operation.isOnce) this.#doubtHeard(operation)
      if (withdrawn.has(operation)) operation.giveUp({ kind: 'overloaded' })
      else operation.giveUp(mayTakeEffect(operation) ? { kind: 'unknown' } : otherwise(operation))
    }
  }

  /** Where the log takes nothing at the moment, what only waits for it need not be left in doubt: which of them never happen. */
  #withdraw(expired: readonly Operation<Command, Reply>[]): ReadonlySet<Responder<Reply>> {
    const proposed = new Map<GroupId, Set<Responder<Reply>>>()
    for (const operation of expired) {
      const { group, isWrite, state, mayHaveHappened } = operation
      if (!isWrite || state !== 'local' || mayHaveHappened) continue
      const ofGroup = proposed.get(group)
      if (ofGroup === undefined) proposed.set(group, new Set([operation]))
      else ofGroup.add(operation)
    }
    const withdrawn = new Set<Responder<Reply>>()
    for (const [group, operations] of proposed)
      for (const one of this.#options.localGroup(group)?.withdraw(operations) ?? []) withdrawn.add(one)
    return withdrawn
  }
}

/** A write is under way whose answer would not be that somebody else leads. */
function mayTakeEffect<Command, Reply>({ isWrite, state, sentTerm }: Operation<Command, Reply>): boolean {
  return isWrite && (state === 'local' || (state === 'sent' && sentTerm !== NO_TERM))
}

/** The attempt that this entry limits is still the one under way. */
function isPresent<Command, Reply>({ operation, attempt }: Sent<Command, Reply>): boolean {
  return !operation.isDone && operation.state !== 'waiting' && operation.attempt === attempt
}
