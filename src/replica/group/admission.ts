/**
 * Admission control for a replica. Rejects a command, with the reason, if the replica is not the leader, its WAL or
 * engine is unhealthy, or its queue is full. A rejection is delivered asynchronously, never inside the call.
 */

import { toStorageError } from '../../base/errors/errors.ts'
import type { Clock } from '../../env/clock.ts'
import type { Raft } from '../../raft/raft.ts'
import type { Failure, Responder } from '../common/outcome.ts'
import type { SpaceFacts } from '../common/space-gate.ts'
import { errorOf, type GroupHealth } from '../health/replica-health.ts'
import type { Reader } from '../read/reader.ts'
import {
  type ProposalStreams,
  REFUSED,
  type SizedCommand,
  type StreamId,
  type Taken,
} from '../write/proposal-streams.ts'
import type { Proposer } from '../write/proposer.ts'
import type { SentProposals } from '../write/sent-proposals.ts'

/** The approximate size in the log of a command that only advances logical time. */
const ADVANCE_TIME_BYTES = 16

export type AdmissionParts<Command, Reply> = {
  readonly raft: Raft
  readonly clock: Clock
  readonly proposer: Proposer<Command, Reply>
  readonly streams: ProposalStreams
  readonly sent: SentProposals<Command, Reply>
  readonly maxFollowLagEntries: number
  readonly reader: Reader<Command, Reply>
  /** The command that only advances logical time. Null if the state machine has none. */
  readonly advanceTime: Command | null
  readonly makesStateGrow: (command: Command) => boolean
}

/** The replica's current health. */
export type AdmissionFacts = SpaceFacts & {
  readonly health: () => GroupHealth
  readonly servesReads: () => boolean
  /** Why the WAL rejects writes, or null if it accepts them. */
  readonly logFailure: () => Error | null
  /** See `WriteGate`. */
  readonly writeRefusal: (command: unknown) => Failure | null
  readonly readRefusal: () => Failure | null
}

/** A method that returns `true` has accepted the command, and the caller must schedule the group. */
export class Admission<Command, Reply> {
  readonly #parts: AdmissionParts<Command, Reply>
  readonly #facts: AdmissionFacts

  constructor(parts: AdmissionParts<Command, Reply>, facts: AdmissionFacts) {
    this.#parts = parts
    this.#facts = facts
  }

  propose(command: Command, bytes: number, responder: Responder<Reply>): boolean {
    const refusal =
      this.#writeRefusal() ?? this.#facts.writeRefusal(command) ?? this.#growthRefusal(command, bytes)
    if (refusal !== null) return this.#refuse(responder, refusal)
    return (
      this.#parts.proposer.add(command, bytes, responder) || this.#refuse(responder, { kind: 'overloaded' })
    )
  }

  /** Accepts proposals from a gateway on another node, starting at position `first` of its stream. */
  accept(id: StreamId, first: number, proposals: readonly SizedCommand<Command>[]): Taken {
    const { raft, proposer, streams } = this.#parts
    if (raft.role !== 'leader') return REFUSED
    const isFit = this.#writeRefusal() === null
    const lag = raft.lagOf(id.gateway)
    const isBehind = lag === null || lag > this.#parts.maxFollowLagEntries
    return streams.accept(raft.term, id, first, proposals.length, (at) => {
      const { command, bytes } = proposals[at] as SizedCommand<Command>
      if (!isFit) return 'unhealthy'
      if (isBehind) return 'behind'
      if (command === null) return null
      if (this.#growthRefusal(command, bytes) !== null) return 'unhealthy'
      return proposer.addForeign(command, bytes, id, first + at) ? null : 'overloaded'
    })
  }

  query(command: Command, responder: Responder<Reply>): boolean {
    const { raft, reader } = this.#parts
    if (!this.#facts.servesReads()) return this.#refuse(responder, this.unhealthy())
    const refusal = this.#facts.readRefusal()
    if (refusal !== null) return this.#refuse(responder, refusal)
    // Redirect the read: a follower whose WAL has failed applies no new entries, so it would never reach the read index.
    if (this.#facts.logFailure() !== null && raft.role !== 'leader') {
      return this.#refuse(responder, { kind: 'notLeader', leader: raft.leader })
    }
    return reader.add(command, responder) || this.#refuse(responder, { kind: 'overloaded' })
  }

  /** Reads the local state, which may be stale. */
  peek(command: Command, responder: Responder<Reply>): void {
    if (!this.#facts.servesReads()) this.#refuse(responder, this.unhealthy())
    else if (!this.#parts.reader.peek(command, responder)) this.#refuse(responder, { kind: 'overloaded' })
  }

  /** Proposes a command that advances logical time, for reads that are waiting for it. */
  advanceTime(): boolean {
    const { raft, reader, advanceTime } = this.#parts
    const responder: Responder<Reply> = {
      reply: () => reader.timeAdvanced(),
      // If this replica is unhealthy, fail the waiting reads instead of retrying: logical time cannot advance while it rejects
      // writes.
      fail: (failure) => reader.failUntilTime(failure.kind === 'unhealthy' ? failure : undefined),
    }
    if (advanceTime !== null) return this.propose(advanceTime, ADVANCE_TIME_BYTES, responder)
    return this.#refuse(responder, { kind: 'notLeader', leader: raft.leader })
  }

  /** Fails all callers when the replica stops. Commands that are already in the log may still commit. */
  failAll(failure: Failure): void {
    const { proposer, sent, reader } = this.#parts
    proposer.failPending(failure)
    proposer.failInflight({ kind: 'unknown' })
    sent.failAll({ kind: 'unknown' })
    reader.failAll(failure)
  }

  unhealthy(): Failure {
    const health = this.#facts.health()
    if (health.kind !== 'healthy') {
      const error = errorOf(health)
      return { kind: 'unhealthy', reason: health.reason, ...(error === null ? {} : { error }) }
    }
    const failure = this.#facts.logFailure()
    const reason = 'the WAL of this node does not accept writes'
    return { kind: 'unhealthy', reason, ...(failure === null ? {} : { error: toStorageError(failure) }) }
  }

  #writeRefusal(): Failure | null {
    if (this.#facts.health().kind !== 'healthy' || this.#facts.logFailure() !== null) return this.unhealthy()
    const { role, leader } = this.#parts.raft
    return role === 'leader' ? null : { kind: 'notLeader', leader }
  }

  #growthRefusal(command: Command, bytes: number): Failure | null {
    if (!this.#parts.makesStateGrow(command)) {
      const delay = this.#facts.admitRewrite(command)
      return delay === null
        ? null
        : { kind: 'unhealthy', reason: delay.message, error: delay, isFinal: false }
    }
    const refusal = this.#facts.admitMemory(command, bytes)
    if (refusal !== null) return { kind: 'unhealthy', reason: refusal.error.message, ...refusal }
    const error = this.#facts.admitGrowth(bytes)
    if (error === null) return null
    const isFinal = error.name === 'diskFull' && !this.#facts.isHandingOver()
    return { kind: 'unhealthy', reason: error.message, error, ...(isFinal ? { isFinal } : {}) }
  }

  #refuse(responder: Responder<Reply>, failure: Failure): false {
    this.#parts.clock.endOfTurn(() => responder.fail(failure))
    return false
  }
}
