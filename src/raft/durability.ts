/**
 * Tracks how much of this replica's log and hard state is durable.
 *
 * Writes are handed out in Readys and complete in order, possibly many Readys later. Meanwhile the log may be
 * truncated and rewritten, even back to the same (term, index). Another write then lies between the two
 * writes of that entry, and a crash could leave that one on disk. Comparing terms when a write completes is
 * therefore not enough. Instead, each in-flight write records the index that is durable once it completes, and each
 * truncation lowers that index.
 */
import assert from 'node:assert/strict'
import type { ReplicaId } from '../base/ids.ts'
import type { HardState, LogIndex, Term } from '../base/log-entry.ts'
import { INDEX_ZERO } from '../base/log-entry.ts'

type Write = {
  readonly number: number
  /**
   * The current in-memory log is durable up to this index once the write completes; 0 if it adds no entries.
   */
  provesIndex: LogIndex
  readonly term: Term
  readonly vote: ReplicaId | null
}

export class Durability {
  #persistedIndex: LogIndex
  #handedOutIndex: LogIndex
  #term: Term
  #vote: ReplicaId | null
  #lastNumber = 0
  /** Oldest first. Bounded by the leader's in-flight limits and by `maxUncommittedBytes`. */
  readonly #inFlight: Write[] = []

  constructor(lastIndex: LogIndex, hardState: HardState) {
    this.#persistedIndex = lastIndex
    this.#handedOutIndex = lastIndex
    this.#term = hardState.term
    this.#vote = hardState.vote
  }

  /** The in-memory log is durable up to this index. */
  get persistedIndex(): LogIndex {
    return this.#persistedIndex
  }

  /** The last index that a Ready has passed to the host for writing. */
  get handedOutIndex(): LogIndex {
    return this.#handedOutIndex
  }

  get inFlightCount(): number {
    return this.#inFlight.length
  }

  /** True when a vote for `candidate` in `term` survives a crash. */
  hasVote(term: Term, candidate: ReplicaId): boolean {
    return this.#term === term && this.#vote === candidate
  }

  /** `lastIndex` is the end of the log if this Ready writes entries or a snapshot, and null otherwise. */
  handOut(number: number, lastIndex: LogIndex | null, term: Term, vote: ReplicaId | null): void {
    const previous = this.#inFlight[this.#inFlight.length - 1]
    assert(previous === undefined || previous.number < number, 'Readys are handed out in order')
    if (lastIndex !== null) this.#handedOutIndex = lastIndex
    this.#inFlight.push({ number, provesIndex: lastIndex ?? INDEX_ZERO, term, vote })
  }

  /** The entries from `index` onwards were removed from memory, so their copies on disk no longer count. */
  truncateFrom(index: LogIndex): void {
    const kept = (index - 1) as LogIndex
    if (this.#persistedIndex > kept) this.#persistedIndex = kept
    if (this.#handedOutIndex > kept) this.#handedOutIndex = kept
    for (const write of this.#inFlight) {
      if (write.provesIndex > kept) write.provesIndex = kept
    }
  }

  /**
   * A snapshot at `index` replaced the in-memory log. The snapshot is not durable yet, and only the committed
   * part of the old log is still valid.
   */
  discard(index: LogIndex, committed: LogIndex): void {
    assert(committed < index)
    this.truncateFrom((committed + 1) as LogIndex)
    this.#handedOutIndex = index
  }

  /** Everything up to Ready `number` is durable. */
  persisted(number: number): void {
    if (!(number >= this.#lastNumber)) assert.fail(`Ready ${number} was persisted after ${this.#lastNumber}`)
    this.#lastNumber = number
    let done = 0
    for (const write of this.#inFlight) {
      if (write.number > number) break
      done++
      if (write.provesIndex > this.#persistedIndex) this.#persistedIndex = write.provesIndex
      this.#term = write.term
      this.#vote = write.vote
    }
    if (done > 0) this.#inFlight.splice(0, done)
  }
}
