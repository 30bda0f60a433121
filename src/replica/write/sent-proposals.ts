/**
 * Tracks the commands that this replica's gateway forwarded to the leader until the log shows their outcome:
 * the gateway side of docs/internals/design/writes-through-followers.md.
 *
 * Outcomes come from the log, never from the leader's responses. The one exception is that a leader that
 * closes a stream accepts no further commands from it.
 */
import assert from 'node:assert/strict'
import type { ReplicaId } from '../../base/ids.ts'
import type { Term } from '../../base/log-entry.ts'
import type { Waiters } from '../apply/applier.ts'
import type { Failure } from '../common/outcome.ts'
import type { ProposalMarker } from '../log/proposal-marker.ts'
import { type Sender, type Sent, SentStream } from './sent-stream.ts'

const EVERYTHING = Number.MAX_SAFE_INTEGER

export class SentProposals<Command, Reply> {
  readonly #gateway: ReplicaId
  readonly #incarnation: number
  /**
   * Returns the next stream number. All replicas that this process creates share the counter, so that stream numbers are
   * unique within an incarnation.
   */
  readonly #nextStream: () => number
  /** Sorted by ascending stream number, and therefore by term. */
  #streams: SentStream<Command, Reply>[] = []

  constructor(gateway: ReplicaId, incarnation: number, nextStream: () => number) {
    this.#gateway = gateway
    this.#incarnation = incarnation
    this.#nextStream = nextStream
  }

  /** The open stream to this leader in this term, created if necessary. */
  streamTo(leader: ReplicaId, term: Term): SentStream<Command, Reply> {
    const newest = this.#streams.at(-1)
    if (newest !== undefined && newest.term === term && !newest.isClosed) {
      assert(newest.leader === leader, 'a term has one leader')
      return newest
    }
    assert(newest === undefined || newest.term <= term, 'terms never decrease')
    const stream = new SentStream<Command, Reply>(this.#nextStream(), leader, term)
    this.#streams.push(stream)
    return stream
  }

  /** Called before an entry of this term is applied. Commands sent in earlier terms can no longer commit. */
  reachedTerm(term: Term): void {
    this.#failStreams((stream) => stream.term < term, { kind: 'notCommitted' })
  }

  /**
   * Matches the proposal marks of the entry about to be applied to the callers that wait for its commands. Returns null if
   * this gateway sent none of them.
   */
  takeMarked(term: Term, marks: readonly ProposalMarker[]): Waiters<Reply> | null {
    let own: (Sender<Reply> | undefined)[] | null = null
    for (const { gateway, incarnation, stream: number, first, ordinal, count } of marks) {
      if (gateway !== this.#gateway || incarnation !== this.#incarnation) continue
      // Ignore marks from a term before the oldest tracked stream. They belong to an earlier process, which can have the same
      // incarnation if this one started from an old copy of the disk.
      if (term < (this.#streams[0]?.term ?? term)) continue
      // A command of a later stream is being applied, so the leader has dropped whatever remains of earlier
      // streams.
      this.#failStreams((earlier) => earlier.number < number, { kind: 'unknown' })
      const stream = this.#streams[0]
      if (stream?.number !== number) continue
      assert(stream.term === term, 'a stream belongs to one term')
      // Fail the unresolved commands before `first`. The leader accepted and then dropped them, and they cannot appear in the log
      // after the later commands that are being applied now.
      failAll(stream.resolveBefore(first), { kind: 'unknown' })
      own ??= []
      while (own.length < ordinal + count) own.push(undefined)
      for (const { place, sender } of stream.resolveBefore(first + count))
        own[ordinal + place - first] = sender
      if (stream.isClosed && stream.isEmpty) this.#streams.shift()
    }
    return own === null ? null : waitersOf(own)
  }

  /** The leader accepted all commands before `next`. If `closedBy` is set, it will accept no more. */
  onTaken(stream: SentStream<Command, Reply>, next: number, closedBy: Failure | null): void {
    stream.tookBefore(next)
    if (closedBy === null || stream.isClosed) return
    const never = stream.close(next)
    if (stream.isEmpty) this.#streams = this.#streams.filter((candidate) => candidate !== stream)
    failAll(never, closedBy)
  }

  /**
   * Call when a snapshot that ends in `term` has replaced the log. Fails the commands of streams up to that term as unknown,
   * because the snapshot may or may not include them.
   */
  skipTo(term: Term): void {
    this.#failStreams((stream) => stream.term <= term, { kind: 'unknown' })
  }

  /** Called when the replica stops. */
  failAll(failure: Failure): void {
    this.#failStreams(() => true, failure)
  }

  /**
   * Removes the streams before failing their commands, because a sender may retry immediately on a new
   * stream.
   */
  #failStreams(hasEnded: (stream: SentStream<Command, Reply>) => boolean, failure: Failure): void {
    if (this.#streams.length === 0) return
    const ended = this.#streams.filter(hasEnded)
    if (ended.length === 0) return
    this.#streams = this.#streams.filter((stream) => !ended.includes(stream))
    for (const stream of ended) failAll(stream.resolveBefore(EVERYTHING), failure)
  }
}

/** `own` is indexed by ordinal. */
function waitersOf<Reply>(own: readonly (Sender<Reply> | undefined)[]): Waiters<Reply> {
  return {
    onReply: (ordinal, reply) => own[ordinal]?.reply(reply),
    onAbandoned: (from) => {
      for (let ordinal = from; ordinal < own.length; ordinal++) own[ordinal]?.fail({ kind: 'unknown' })
    },
  }
}

function failAll(sent: readonly Sent<unknown, never>[], failure: Failure): void {
  for (const { sender } of sent) sender.fail(failure)
}
