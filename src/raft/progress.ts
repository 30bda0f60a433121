/**
 * The leader's view of one peer's log. A peer is in one of three states:
 *
 * - probe: the match point is unknown, so the leader sends one append and waits for the reply.
 * - replicate: the logs match, and appends are pipelined up to the in-flight limits.
 * - snapshot: the entries that the peer needs are neither in memory nor in the log history; nothing is sent until the host reports.
 *
 * `match` is the highest index that the peer has acknowledged as durable, and `next` is the next index to
 * send. Invariant: match < next.
 */
import assert from 'node:assert/strict'
import type { ReplicaId } from '../base/ids.ts'
import type { LogIndex, LogPosition } from '../base/log-entry.ts'
import { INDEX_ZERO } from '../base/log-entry.ts'
import { Inflights } from './inflights.ts'
import type { PeerProgress } from './raft.ts'

export class Progress {
  readonly id: ReplicaId
  readonly inflights: Inflights
  #state: 'probe' | 'replicate' | 'snapshot' = 'probe'
  #match: LogIndex = INDEX_ZERO
  #next: LogIndex
  /** In `probe` only: an append was sent and is unanswered. */
  #isWaiting = false
  /** In `probe` only: an append was sent since probing began, so a rejection may refer to it. */
  #hasProbed = false
  /** An append must be sent even without new entries, to find the match point or to detect a lost append. */
  isDue = true
  /** The highest commit index sent to the peer in an append. */
  sentCommit: LogIndex = INDEX_ZERO
  /** The peer has replied since the last quorum check. */
  isRecentlyActive: boolean
  /** `isRecentlyActive` before the last quorum check reset it, for callers that ask just after a check. */
  #wasActive = false
  /**
   * Whether `seenAlive` was called since the last check, and the number of consecutive checks without a
   * reply.
   */
  #isSeenAlive = false
  #periodsSeen = 0
  /** The peer's log is corrupt, so its entries count towards no quorum. */
  isRepairing = false
  /** The latest heartbeat round that the peer answered. */
  ackedRound = 0
  /** The host has been asked for compacted entries, and has not answered yet (catch-up.ts). */
  isReadingHistory = false
  /** The end of the last append from the log history. The log in memory does not know its term. */
  historyPosition: LogPosition | null = null
  /** In `probe` only: how many entries the next probe goes back if a rejection has no useful hint. */
  #rewind = 1

  constructor(
    id: ReplicaId,
    next: LogIndex,
    isRecentlyActive: boolean,
    maxMessages: number,
    maxBytes: number,
  ) {
    assert(next >= 1)
    this.id = id
    this.#next = next
    this.isRecentlyActive = isRecentlyActive
    this.inflights = new Inflights(maxMessages, maxBytes)
  }

  /** Covers the last two quorum check periods, because the current one may have only just begun. */
  get isResponsive(): boolean {
    return this.isRecentlyActive || this.#wasActive
  }

  get state(): 'probe' | 'replicate' | 'snapshot' {
    return this.#state
  }

  get match(): LogIndex {
    return this.#match
  }

  get next(): LogIndex {
    return this.#next
  }

  /** Nothing may be sent now, not even an empty append. */
  get isBlocked(): boolean {
    return this.#state === 'snapshot' || (this.#state === 'probe' && this.#isWaiting)
  }

  /** Records that an append ending at `last` was sent. */
  sent(last: LogIndex, bytes: number): void {
    assert(!this.isBlocked)
    this.isDue = false
    if (this.#state === 'probe') {
      this.#isWaiting = true
      this.#hasProbed = true
    } else if (last >= this.#next) {
      this.inflights.add(last, bytes)
      this.#next = (last + 1) as LogIndex
    }
  }

  /** Records that the peer holds all entries up to `index`. Returns true if `match` advanced. */
  accepted(index: LogIndex): boolean {
    const hasAdvanced = index > this.#match
    if (hasAdvanced) this.#match = index
    if (this.#next <= index) this.#next = (index + 1) as LogIndex
    if (this.#state === 'replicate') this.inflights.freeTo(index)
    return hasAdvanced
  }

  /**
   * Records that the peer rejected an append whose previous index was `rejected`; the logs may match at or
   * below `hint`. Returns false if the rejection is stale.
   */
  refused(rejected: LogIndex, hint: LogIndex): boolean {
    if (this.#state === 'snapshot') return false
    if (this.#state === 'replicate') {
      if (rejected <= this.#match) return false
      this.toProbe((this.#match + 1) as LogIndex)
      return true
    }
    if (!this.#hasProbed || rejected !== this.#next - 1) return false
    let next = hint + 1
    // The leader cannot look up the terms of compacted entries, so the hint may be the rejected index itself. Doubling the
    // distance passes a long conflicting tail in few probes. If a probe goes too far, the peer answers with its commit index.
    if (hint >= rejected) {
      next = rejected + 1 - this.#rewind
      this.#rewind *= 2
    }
    this.toProbe(Math.max(next, this.#match + 1) as LogIndex)
    return true
  }

  /** Records that a corrupt peer lost acknowledged entries; the logs may match at or below `hint`. */
  lost(hint: LogIndex): void {
    const next = Math.min(hint, this.#match) + 1
    this.#match = INDEX_ZERO
    this.toProbe(next as LogIndex)
  }

  toProbe(next: LogIndex): void {
    assert(next > this.#match)
    this.#state = 'probe'
    this.#next = next
    this.#isWaiting = false
    this.#hasProbed = false
    this.isDue = true
    this.inflights.clear()
  }

  /** Like `toProbe`, but waits for the peer's next reply, because a snapshot has just completed or failed. */
  toProbeLater(next: LogIndex): void {
    this.toProbe(next)
    this.#isWaiting = true
  }

  toReplicate(): void {
    assert(this.#state !== 'replicate')
    this.#state = 'replicate'
    this.#rewind = 1
    this.#next = (this.#match + 1) as LogIndex
    this.#isWaiting = false
    this.inflights.clear()
  }

  toSnapshot(): void {
    this.#state = 'snapshot'
    this.#rewind = 1
    this.#isWaiting = false
    this.isDue = false
    this.inflights.clear()
  }

  /** Starts a new check-quorum period. Only later activity counts towards the next check. */
  beginPeriod(): void {
    this.#periodsSeen = this.isRecentlyActive ? 0 : this.#periodsSeen + 1
    this.#wasActive = this.isRecentlyActive
    this.isRecentlyActive = false
    this.#isSeenAlive = false
  }

  /** Records that the peer's process is alive, although its replies may be delayed. */
  seenAlive(): void {
    this.#isSeenAlive = true
  }

  /**
   * Whether the peer has replied, or has been alive without replying for fewer than `periodsMax` periods, as happens while a
   * large message is in transit.
   */
  countsAsActive(periodsMax: number): boolean {
    return this.isRecentlyActive || (this.#isSeenAlive && this.#periodsSeen < periodsMax)
  }

  /** Records a heartbeat reply, and allows another append in case the last one was lost. */
  heard(isBehind: boolean): void {
    this.isRecentlyActive = true
    this.#isWaiting = false
    if (isBehind || this.#state === 'probe') this.isDue = true
  }

  check(lastIndex: LogIndex): void {
    assert(this.#match < this.#next, `peer ${this.id}: match ${this.#match}, next ${this.#next}`)
    assert(this.#match <= lastIndex, `peer ${this.id}: match ${this.#match} beyond ${lastIndex}`)
    assert(this.#next <= lastIndex + 1, `peer ${this.id}: next ${this.#next} beyond ${lastIndex}`)
    assert(this.#state === 'replicate' || this.inflights.count === 0)
    this.inflights.check()
  }

  describe(): PeerProgress {
    return {
      state: this.#state,
      match: this.#match,
      next: this.#next,
      inflightMessages: this.inflights.count,
      inflightBytes: this.inflights.bytes,
      recentlyActive: this.isResponsive,
      isRepairing: this.isRepairing,
    }
  }
}
