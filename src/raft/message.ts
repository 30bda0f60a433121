/**
 * The messages that the replicas of a group exchange. They are plain data; message-codec.ts encodes them.
 *
 * Every handler must tolerate lost, duplicated, delayed and reordered messages. `term` is the sender's term,
 * except in a pre-vote, where it is the term in which the sender would campaign.
 */
import type { ReplicaId } from '../base/ids.ts'
import type { Entry, LogIndex, LogPosition, Term } from '../base/log-entry.ts'

type Envelope<Kind extends string> = {
  readonly kind: Kind
  readonly from: ReplicaId
  readonly to: ReplicaId
  readonly term: Term
}

/** "Would you vote for me in `term`?" Promises nothing on either side (thesis §9.6). */
export type PreVote = Envelope<'preVote'> & { readonly lastLog: LogPosition }
/** A grant repeats the requested term; a rejection carries the sender's own. */
export type PreVoteReply = Envelope<'preVoteReply'> & { readonly granted: boolean }

export type Vote = Envelope<'vote'> & {
  readonly lastLog: LogPosition
  /** The leader requested this election, so leader stickiness does not apply (thesis §3.10). */
  readonly isTransfer: boolean
}
export type VoteReply = Envelope<'voteReply'> & { readonly granted: boolean }

export type Append = Envelope<'append'> & {
  /** The entry before `entries[0]`. */
  readonly previous: LogPosition
  /** Consecutive from `previous.index + 1`; may be empty. */
  readonly entries: readonly Entry[]
  readonly commit: LogIndex
}
export type AppendReply = Envelope<'appendReply'> & {
  /**
   * If accepted, the index up to which the sender's log is durable. If rejected, the `previous.index` that
   * did not match.
   */
  readonly index: LogIndex
  /**
   * Null if accepted. Otherwise the last position at which the two logs may match (§5.3, last paragraphs).
   */
  readonly conflict: LogPosition | null
  /** The sender's log is corrupt (`mayVoteFrom`), so its entries count towards no quorum yet. */
  readonly isRepairing: boolean
}

export type Heartbeat = Envelope<'heartbeat'> & {
  readonly commit: LogIndex
  /**
   * Increases within a term. A quorum of replies proves that the sender was leader when the round started
   * (§6.4).
   */
  readonly round: number
}
export type HeartbeatReply = Envelope<'heartbeatReply'> & {
  readonly round: number
  readonly isRepairing: boolean
}

/** A follower requests a read index for its readers. `batch` is the follower's own ID for them. */
export type ReadIndex = Envelope<'readIndex'> & { readonly batch: number }
export type ReadIndexReply = Envelope<'readIndexReply'> & { readonly batch: number; readonly index: LogIndex }

/**
 * Asks for the receiver's term. A replica that may have lost its latest vote sends it to every replica that
 * it may have voted for (see repair.ts). The reply echoes `number`, which proves that it is not stale. The
 * receiver ignores `term`.
 */
export type TermRequest = Envelope<'termRequest'> & { readonly number: number }
/** `isCertain` is false if the sender may itself have lost a later term than the one it reports. */
export type TermReply = Envelope<'termReply'> & { readonly number: number; readonly isCertain: boolean }

/** Tells the target of a leadership transfer to campaign immediately. */
export type TimeoutNow = Envelope<'timeoutNow'>

export type Message =
  | PreVote
  | PreVoteReply
  | Vote
  | VoteReply
  | Append
  | AppendReply
  | Heartbeat
  | HeartbeatReply
  | ReadIndex
  | ReadIndexReply
  | TimeoutNow
  | TermRequest
  | TermReply

/** The maximum number of entries in one append, regardless of size. The decoder enforces the same limit. */
export const MESSAGE_ENTRIES_MAX = 4096
