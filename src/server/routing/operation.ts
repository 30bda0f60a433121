/**
 * One command in flight: at the local replica, sent to the leader on another node, or waiting for a leader. It is
 * answered exactly once. An abandoned attempt may still complete: its reply is accepted (a write that may be sent twice
 * has a session tag), and its failure is ignored.
 */
import assert from 'node:assert/strict'
import { type StorageError, storageError, toStorageError } from '../../base/errors/errors.ts'
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import { unreachable } from '../../base/unreachable.ts'
import type { Failure, Responder } from '../../replica/common/outcome.ts'
import type { WriteLane } from './write-lane.ts'

const ROUTES_PER_TERM = 2 ** 20

/** How an operation ends if no attempt got a reply. Except for `unknown`, nothing was executed. */
export type OperationFailure =
  /** No leader was found, or reached, in time. */
  | { readonly kind: 'noLeader' }
  /** A write was sent and its outcome is unknown. */
  | { readonly kind: 'unknown' }
  | { readonly kind: 'overloaded' }
  /** The group's only replica has failed permanently. */
  | { readonly kind: 'unhealthy'; readonly reason: string }
  /** The disk of the only voter refuses writes, or the cluster version is too low for the command. */
  | { readonly kind: 'storage'; readonly error: Error }
  /** The reply to a read exceeds the peer message size limit. */
  | { readonly kind: 'replyTooLarge' }
  | { readonly kind: 'stopping' }

/** Either `reply` or `fail` is called, exactly once, possibly before the call that receives the responder returns. */
export interface OperationResponder<Reply> {
  /** A positive number. Reads with the same lane execute in dispatch order, if they take the same route. */
  readonly readLane?: number
  /** Called for each attempt of a read. `route` changes whenever the path to the replica does. */
  dispatched?(group: GroupId, route: number): void
  /** `tagged`: the command with its session tag, if it was sent with one. */
  reply(reply: Reply, tagged?: unknown): void
  fail(failure: OperationFailure): void
}

export type OperationOwner<Command, Reply> = {
  readonly onAttemptFailed: (operation: Operation<Command, Reply>, failure: Failure) => void
  /** `reply` is null if the operation failed. */
  readonly onDone: (operation: Operation<Command, Reply>, reply: Reply | null) => void
}

export type OperationRequest<Command> = {
  readonly group: GroupId
  readonly isWrite: boolean
  readonly command: Command
  /** The command's approximate size in the log. */
  readonly bytes: number
  /** The queue that orders one connection's writes: they take effect in submission order. Null if the order does not matter. */
  readonly lane: WriteLane | null
  /** Reads only. Allows a read of the local replica's state, however stale, if there is a local replica. */
  readonly mayBeStale?: boolean
  /** Reads only. The read fails unless the local replica leads the group and serves it. It is never forwarded. */
  readonly needsLocalLeader?: boolean
  /** `command` already has a session tag, under which another group may have executed it. */
  readonly isTagged?: boolean
  /** An at-most-once write, which no tag makes idempotent. It is not retried after an unknown outcome. */
  readonly isOnce?: boolean
  /** Extends the deadline and each attempt's timeout, for a large command whose caller can wait for a slow link. */
  readonly extraTimeMs?: number
}

export class Operation<Command, Reply> implements Responder<Reply> {
  readonly group: GroupId
  readonly isWrite: boolean
  readonly bytes: number
  readonly lane: WriteLane | null
  readonly mayBeStale: boolean
  readonly needsLocalLeader: boolean
  readonly isOnce: boolean
  readonly extraTimeMs: number
  readonly deadlineMs: number
  /** Increases in submission order. */
  readonly serial: number
  readonly #owner: OperationOwner<Command, Reply>
  readonly #responder: OperationResponder<Reply>
  command: Command
  /** The operation's position in its `WriteLane`, which manages this field. */
  position = 0
  /** Links in the list of open operations. Managed by the router. */
  previous: Operation<Command, Reply> | null = null
  next: Operation<Command, Reply> | null = null
  /** Between attempts, at the local replica, or sent to another node. */
  state: 'waiting' | 'local' | 'sent' = 'waiting'
  /** Sent with a session tag, which makes a retry safe. */
  isTagged = false
  /** The number of the current attempt. */
  attempt = 0
  /** Why the last replica rejected the operation. It becomes the result if the deadline passes. */
  refusal: OperationFailure | null = null
  /** An earlier attempt of this write may have taken effect. */
  mayHaveHappened = false
  /** While `sent`: the target, and its term as leader (0 if the request only discovers the leader). */
  sentTo: ReplicaId | null = null
  sentTerm = 0
  /** The time of the next attempt while the operation is `waiting`. Unused if a `WriteLane` schedules the retry. */
  retryAtMs = 0
  /** A long read is running at the local replica. No deadline applies; the replica ends it. */
  isLong = false
  /** The last attempt was refused until a compaction has freed space, or a load has ended. */
  awaitsCompaction = false
  /** The extended deadline, which applies if it is later than the original one (group-router.ts, slow-progress.ts). */
  extendedUntilMs = 0
  /** When the group last answered an operation that was submitted before this one (slow-progress.ts). */
  queueAdvancedMs = Number.NEGATIVE_INFINITY
  isDone = false

  constructor(
    request: OperationRequest<Command>,
    deadlineMs: number,
    serial: number,
    owner: OperationOwner<Command, Reply>,
    responder: OperationResponder<Reply>,
  ) {
    this.group = request.group
    this.isWrite = request.isWrite
    this.command = request.command
    this.bytes = request.bytes
    this.lane = request.lane
    this.mayBeStale = request.mayBeStale === true
    this.needsLocalLeader = request.needsLocalLeader === true
    this.isOnce = request.isOnce === true
    this.isTagged = request.isTagged === true
    this.mayHaveHappened = this.isTagged
    this.extraTimeMs = request.extraTimeMs ?? 0
    this.deadlineMs = deadlineMs
    if (this.extraTimeMs > 0) this.extendedUntilMs = deadlineMs + this.extraTimeMs
    this.serial = serial
    this.#owner = owner
    this.#responder = responder
  }

  get readLane(): number | undefined {
    return this.#responder.readLane
  }

  /** Starts an attempt. If it is `sent`, set `sentTo` and `sentTerm` first. */
  begin(state: 'local' | 'sent'): void {
    this.state = state
    this.attempt += 1
    if (this.isWrite) return
    const route = state === 'local' ? 0 : this.sentTerm * ROUTES_PER_TERM + (this.sentTo as ReplicaId)
    this.#responder.dispatched?.(this.group, route)
  }

  extendTo(untilMs: number): void {
    this.extendedUntilMs = Math.max(this.extendedUntilMs, untilMs)
  }

  begun(): void {
    assert(!this.isWrite, 'only a read can be long-running')
    this.isLong = this.state === 'local'
  }

  reply(reply: Reply): void {
    if (this.isDone) return
    this.isDone = true
    this.#owner.onDone(this, reply)
    if (this.isTagged) this.#responder.reply(reply, this.command)
    else this.#responder.reply(reply)
  }

  /** Reports the failure of a local attempt. */
  fail(failure: Failure): void {
    if (!this.isDone && this.state === 'local') this.#owner.onAttemptFailed(this, failure)
  }

  /** Reports the failure of an attempt sent to another node. */
  failSent(attempt: number, failure: Failure): void {
    if (this.isDone || this.state !== 'sent' || this.attempt !== attempt) return
    this.#owner.onAttemptFailed(this, failure)
  }

  /** Fails the operation. A rejection covers only the last attempt, so after an unknown outcome the caller gets `unknown`. */
  giveUp(failure: OperationFailure): void {
    if (this.isDone) return
    this.isDone = true
    this.#owner.onDone(this, null)
    this.#responder.fail(this.mayHaveHappened ? { kind: 'unknown' } : failure)
  }
}

/** Converts a routing failure into the error that the client receives. */
export function failureError(failure: OperationFailure): StorageError {
  switch (failure.kind) {
    case 'noLeader':
      return storageError('noLeader', {})
    case 'unknown':
      return storageError('outcomeUnknown', {})
    case 'overloaded':
      return storageError('overloaded', {})
    case 'unhealthy':
      return storageError('storageNeedsOperator', { message: failure.reason })
    case 'storage':
      return toStorageError(failure.error)
    case 'replyTooLarge':
      return storageError('valueTooLarge', {
        message: 'the reply exceeds the peer message size limit',
        hint: 'Read it in parts (HSCAN, GETRANGE, MGET with fewer keys), or ask the leader directly.',
      })
    case 'stopping':
      return storageError('nodeDraining', {})
    default:
      return unreachable(failure)
  }
}
