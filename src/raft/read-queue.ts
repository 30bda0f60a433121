/**
 * Queues of waiting linearizable reads: on the leader for a heartbeat round, and on a follower for the
 * leader's reply (thesis §6.4). Both are bounded and reject reads when full.
 */
import assert from 'node:assert/strict'
import type { ReplicaId } from '../base/ids.ts'
import type { LogIndex } from '../base/log-entry.ts'

/** The maximum number of reads waiting on one leader, counting each follower batch as one. */
export const WAITING_READS_MAX = 65_536
/** The maximum number of unanswered batches on a follower. */
export const FORWARDED_BATCHES_MAX = 1024
/** The maximum number of reads in one batch. */
export const BATCH_READS_MAX = 65_536

export type Read = { readonly from: ReplicaId; readonly context: number }
type WaitingRead = Read & { readonly index: LogIndex; readonly round: number }

/** The leader's queue. `context` is a local caller's ID or a follower's batch number. */
export class ReadQueue {
  /**
   * Reads requested before this leader committed an entry of its term, when its commit index may be stale.
   */
  #early: Read[] = []
  #waiting: WaitingRead[] = []

  get isFull(): boolean {
    return this.#early.length + this.#waiting.length >= WAITING_READS_MAX
  }

  get isIdle(): boolean {
    return this.#waiting.length === 0
  }

  pushEarly(read: Read): void {
    assert(!this.isFull)
    this.#early.push(read)
  }

  takeEarly(): readonly Read[] {
    const taken = this.#early
    this.#early = []
    return taken
  }

  /** `index` may be read once round `round`, which has not begun yet, is answered by a quorum. */
  push(read: Read, index: LogIndex, round: number): void {
    const last = this.#waiting[this.#waiting.length - 1]
    assert(
      last === undefined || (last.round <= round && last.index <= index),
      'reads must be queued in order',
    )
    this.#waiting.push({ from: read.from, context: read.context, index, round })
  }

  /** The reads whose round is `round` or earlier. */
  takeAnswered(round: number): readonly WaitingRead[] {
    let count = 0
    while (count < this.#waiting.length && (this.#waiting[count] as WaitingRead).round <= round) count++
    return count === 0 ? [] : this.#waiting.splice(0, count)
  }

  /** Empties the queue when leadership is lost. */
  takeAll(): readonly Read[] {
    const taken = [...this.#early, ...this.#waiting]
    this.#early = []
    this.#waiting = []
    return taken
  }
}

type Batch = { readonly contexts: readonly number[]; ticksLeft: number }

/** A follower's queue. */
export class ForwardedReads {
  #unsent: number[] = []
  /** Keyed by batch number, in the order sent. */
  readonly #sent = new Map<number, Batch>()
  #lastBatch: number

  /**
   * `firstBatch` must differ between incarnations. Otherwise a reply to a batch from before a crash could be
   * matched to a later batch, and grant a stale read.
   */
  constructor(firstBatch: number) {
    assert(Number.isSafeInteger(firstBatch) && firstBatch >= 0)
    this.#lastBatch = firstBatch
  }

  get isFull(): boolean {
    return this.#sent.size >= FORWARDED_BATCHES_MAX || this.#unsent.length >= BATCH_READS_MAX
  }

  get hasUnsent(): boolean {
    return this.#unsent.length > 0
  }

  push(context: number): void {
    assert(!this.isFull)
    this.#unsent.push(context)
  }

  /** Groups all unsent reads into one batch, which times out after `ticks` without a reply. */
  send(ticks: number): number {
    assert(this.hasUnsent)
    this.#lastBatch++
    this.#sent.set(this.#lastBatch, { contexts: this.#unsent, ticksLeft: ticks })
    this.#unsent = []
    return this.#lastBatch
  }

  /** Removes and returns the reads of a batch; empty if the batch is no longer pending. */
  takeBatch(batch: number): readonly number[] {
    const found = this.#sent.get(batch)
    if (found === undefined) return []
    this.#sent.delete(batch)
    return found.contexts
  }

  /** Returns the reads that timed out. */
  tick(): readonly number[] {
    if (this.#sent.size === 0) return []
    const overdue: number[] = []
    for (const [number, batch] of this.#sent) {
      batch.ticksLeft--
      if (batch.ticksLeft > 0) continue
      this.#sent.delete(number)
      for (const context of batch.contexts) overdue.push(context)
    }
    return overdue
  }

  takeAll(): readonly number[] {
    const taken: number[] = []
    for (const batch of this.#sent.values()) for (const context of batch.contexts) taken.push(context)
    for (const context of this.#unsent) taken.push(context)
    this.#sent.clear()
    this.#unsent = []
    return taken
  }
}
