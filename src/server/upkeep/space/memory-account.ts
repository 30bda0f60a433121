/** The lease of one call, as working-memory.ts records it. Every call opens one, so an unused lease is a single object. */

import type { MemoryCosts, MemoryLease } from '../../../base/memory-lease.ts'

/** The operations of a lease that involve the other leases. */
export type Ledger = {
  hold(account: Account, part: unknown, bytes: number, bytesMin: number): Promise<void> | null
  offer(account: Account, part: unknown): number
  free(account: Account, part: unknown): void
  lend<Result>(account: Account, reads: Promise<Result>): Promise<Result>
  release(account: Account): void
}

export class Account implements MemoryLease {
  readonly #ledger: Ledger
  readonly number: number
  readonly costs: MemoryCosts
  readonly isNested: boolean
  parts: Map<unknown, number> | undefined
  bytes = 0
  /** When the call last asked for memory or was granted it. */
  activeMs = 0
  waitCount = 0
  /** The number of the call's frames that are in a commit queue. */
  queuedFrames = 0
  /** The number of those that are executing in a round of their own. */
  awaitedFrames = 0
  isReleased = false
  wasRefused = false

  constructor(ledger: Ledger, number: number, costs: MemoryCosts) {
    this.#ledger = ledger
    this.number = number
    this.costs = costs
    this.isNested = costs.isNested === true
  }

  bytesOf(part: unknown): number {
    return this.parts?.get(part) ?? 0
  }

  hold(part: unknown, bytes: number, bytesMin: number = bytes): Promise<void> | null {
    return this.#ledger.hold(this, part, Math.ceil(bytes), Math.ceil(bytesMin))
  }

  offer(part: unknown): number {
    return this.#ledger.offer(this, part)
  }

  heldBeside(part: unknown): number {
    return this.bytes - this.bytesOf(part)
  }

  free(part: unknown): void {
    this.#ledger.free(this, part)
  }

  lendTo<Result>(reads: Promise<Result>): Promise<Result> {
    return this.bytes === 0 ? reads : this.#ledger.lend(this, reads)
  }

  markQueued(ended: Promise<unknown>): void {
    if (this.bytes > 0) this.#countUntil(ended, 'queuedFrames')
  }

  markAwaited(ended: Promise<unknown>): void {
    this.#countUntil(ended, 'awaitedFrames')
  }

  release(): void {
    this.#ledger.release(this)
  }

  #countUntil(ended: Promise<unknown>, name: 'queuedFrames' | 'awaitedFrames'): void {
    this[name] += 1
    const end = (): void => void (this[name] -= 1)
    ended.then(end, end)
  }
}
