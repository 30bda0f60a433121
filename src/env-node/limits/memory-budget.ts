/**
 * One budget for the request and reply buffers of all clients. When they exceed it, the largest buffers that can be freed are
 * freed, so that clients with small requests are still served.
 */

export type MemoryHolder = {
  readonly heldBytes: () => number
  /** The part that `reclaim` frees. A request that is executing cannot be freed. */
  readonly reclaimableBytes: () => number
  /** Refuses the request or drops the reply. */
  readonly reclaim: () => void
}

/** Holders of fewer bytes are not tracked, so ordinary commands avoid the cost of accounting. */
export const TRACKED_BYTES_MIN = 16 * 1024

export class MemoryBudget {
  readonly maxBytes: number
  readonly #charges = new Map<MemoryHolder, number>()
  #usedBytes = 0
  #isReclaiming = false

  constructor(maxBytes: number) {
    this.maxBytes = maxBytes
  }

  get usedBytes(): number {
    return this.#usedBytes
  }

  /**
   * True once more than half of the budget is used. Protocols should then apply backpressure, so that no request has to be
   * refused.
   */
  get isUnderPressure(): boolean {
    return this.#usedBytes * 2 > this.maxBytes
  }

  /** Measures the holder again. If the budget is exceeded, this may reclaim any holder before it returns, including this one. */
  update(holder: MemoryHolder): void {
    if (this.#measure(holder) > 0 && this.#usedBytes > this.maxBytes && !this.#isReclaiming) this.#reclaim()
  }

  release(holder: MemoryHolder): void {
    this.#usedBytes -= this.#charges.get(holder) ?? 0
    this.#charges.delete(holder)
  }

  /** Measures all holders again. A socket drains its buffer without an event, so the recorded sizes can be stale. */
  refresh(): void {
    for (const holder of this.#charges.keys()) this.#measure(holder)
  }

  /** Updates the holder's recorded size, and returns the change in bytes. */
  #measure(holder: MemoryHolder): number {
    const held = holder.heldBytes()
    const bytes = held < TRACKED_BYTES_MIN ? 0 : held
    const growth = bytes - (this.#charges.get(holder) ?? 0)
    if (growth === 0) return 0
    this.#usedBytes += growth
    if (bytes === 0) this.#charges.delete(holder)
    else this.#charges.set(holder, bytes)
    return growth
  }

  #reclaim(): void {
    this.#isReclaiming = true
    try {
      this.refresh()
      const reclaimed = new Set<MemoryHolder>()
      while (this.#usedBytes > this.maxBytes) {
        const largest = this.#findLargest(reclaimed)
        if (largest === null) return
        reclaimed.add(largest)
        largest.reclaim()
        if (this.#charges.has(largest)) this.#measure(largest)
      }
    } finally {
      this.#isReclaiming = false
    }
  }

  /** Breaks ties in favour of reclaiming the newest holder, so that older requests can complete. */
  #findLargest(excluded: ReadonlySet<MemoryHolder>): MemoryHolder | null {
    let largest: MemoryHolder | null = null
    let largestBytes = TRACKED_BYTES_MIN
    for (const holder of this.#charges.keys()) {
      const bytes = holder.reclaimableBytes()
      if (bytes < largestBytes || excluded.has(holder)) continue
      largest = holder
      largestBytes = bytes
    }
    return largest
  }
}
