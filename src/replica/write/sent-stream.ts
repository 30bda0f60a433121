/**
 * The commands sent to one leader in one term, at positions 1, 2, 3 and so on, kept until the log reveals
 * their outcome.
 */
import assert from 'node:assert/strict'
import type { ReplicaId } from '../../base/ids.ts'
import type { Term } from '../../base/log-entry.ts'
import type { Responder } from '../common/outcome.ts'
import { batchEnd } from './batch-end.ts'

/** The caller that is waiting for a sent command. */
export interface Sender<Reply> extends Responder<Reply> {
  /**
   * The caller has already been answered, so a command that the leader has not yet accepted can be dropped.
   */
  readonly isGone: boolean
}

export type Sent<Command, Reply> = {
  readonly place: number
  readonly command: Command
  /** The command's estimated size in the log. */
  readonly bytes: number
  readonly sender: Sender<Reply>
}

const NOTHING: readonly never[] = []

export class SentStream<Command, Reply> {
  readonly number: number
  readonly leader: ReplicaId
  readonly term: Term
  /** The sent commands, at consecutive stream positions. Those before `#head` have a known outcome. */
  #sent: Sent<Command, Reply>[] = []
  #head = 0
  #lastPlace = 0
  #taken = 1
  #isClosed = false

  constructor(number: number, leader: ReplicaId, term: Term) {
    this.number = number
    this.leader = leader
    this.term = term
  }

  /** The first position that the leader is not known to have accepted. */
  get taken(): number {
    return this.#taken
  }

  /** The leader accepts no more commands from this stream. */
  get isClosed(): boolean {
    return this.#isClosed
  }

  get lastPlace(): number {
    return this.#lastPlace
  }

  get isEmpty(): boolean {
    return this.#head === this.#sent.length
  }

  add(command: Command, bytes: number, sender: Sender<Reply>): void {
    assert(!this.#isClosed)
    this.#lastPlace += 1
    this.#sent.push({ place: this.#lastPlace, command, bytes, sender })
  }

  /**
   * The unaccepted commands from `place` onwards: at most `countMax`, and at most `bytesMax` unless there is
   * only one.
   */
  notTaken(place: number, countMax: number, bytesMax: number): readonly Sent<Command, Reply>[] {
    const from = this.#at(Math.max(place, this.#taken))
    return this.#sent.slice(from, batchEnd(this.#sent, from, countMax, bytesMax))
  }

  /** Records that the leader accepted all positions before `next`, which are not resent. */
  tookBefore(next: number): void {
    assert(next <= this.#lastPlace + 1, `positions up to ${this.#lastPlace} were sent, not ${next - 1}`)
    this.#taken = Math.max(this.#taken, next)
  }

  /** Closes the stream and returns the commands from `place` onwards, which will never be accepted. */
  close(place: number): readonly Sent<Command, Reply>[] {
    this.#isClosed = true
    return this.#sent.splice(this.#at(place))
  }

  /** Marks the commands before `place` as resolved, and returns the newly resolved ones in order. */
  resolveBefore(place: number): readonly Sent<Command, Reply>[] {
    const end = this.#at(place)
    if (end === this.#head) return NOTHING
    const resolved = this.#sent.slice(this.#head, end)
    this.#head = end
    this.#taken = Math.max(this.#taken, Math.min(place, this.#lastPlace + 1))
    // Drop the resolved commands once they fill half of the array. That releases their callers early and keeps the cost amortised
    // O(1).
    if (this.#head * 2 >= this.#sent.length) {
      this.#sent = this.#sent.slice(this.#head)
      this.#head = 0
    }
    return resolved
  }

  /** The array index at which the position is, or would be. */
  #at(place: number): number {
    const first = this.#sent[this.#head]?.place ?? place
    return Math.min(this.#sent.length, this.#head + Math.max(0, place - first))
  }
}
