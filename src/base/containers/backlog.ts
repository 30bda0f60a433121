/**
 * A queue of reads that is FIFO until callers abandon them, and then mostly LIFO. Under overload the oldest read is the one
 * closest to its caller's timeout, so FIFO would start every read and finish none.
 */
import { Queue } from './queue.ts'

/** Each abandoned read reverses the order for this many. It is low, because a client also abandons its hedges, one read in ten. */
const TAKES_PER_ABANDONED = 4
const SHEDDING_TAKES_MAX = 32
/** One in this many reads is still the oldest, so that a read without a timeout does not starve. */
const OLDEST_EVERY = 8

export class Backlog<Item> extends Queue<Item> {
  #takes = 0
  #sheddingUntil = 0

  get isShedding(): boolean {
    return this.#takes < this.#sheddingUntil
  }

  /** Call when a caller has abandoned a waiting or running read. */
  onAbandoned(): void {
    const left = Math.max(0, this.#sheddingUntil - this.#takes)
    this.#sheddingUntil = this.#takes + Math.min(SHEDDING_TAKES_MAX, left + TAKES_PER_ABANDONED)
  }

  take(): Item | undefined {
    this.#takes += 1
    return this.isShedding && this.#takes % OLDEST_EVERY !== 0 ? this.pop() : this.shift()
  }
}
