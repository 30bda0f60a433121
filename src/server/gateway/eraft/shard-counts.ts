/**
 * The key counts in eRaft's status. A count scans the shard's slot, and eRaft's client waits only 100 ms for the status, so a
 * slow count finishes in the background and the next status shows it.
 */
import type { Clock } from '../../../env/clock.ts'

const WAIT_MS = 60

export class ShardCounts {
  readonly #clock: Clock
  readonly #count: (shard: number) => Promise<number | null>
  readonly #known = new Map<number, number>()
  readonly #running = new Map<number, Promise<void>>()

  /** `count` resolves with null if the shard's group is unavailable. */
  constructor(clock: Clock, count: (shard: number) => Promise<number | null>) {
    this.#clock = clock
    this.#count = count
  }

  /** Recounts the shards and returns their latest key counts. Shards that have never been counted are omitted. */
  async refresh(shards: readonly number[]): Promise<ReadonlyMap<number, number>> {
    const timeout = Promise.withResolvers<void>()
    const timer = this.#clock.setTimer(WAIT_MS, timeout.resolve)
    await Promise.race([timeout.promise, Promise.all(shards.map((shard) => this.#start(shard)))])
    timer.cancel()
    return this.#known
  }

  #start(shard: number): Promise<void> {
    const running =
      this.#running.get(shard) ??
      this.#count(shard).then((keys) => {
        if (keys !== null) this.#known.set(shard, keys)
        this.#running.delete(shard)
      })
    this.#running.set(shard, running)
    return running
  }
}
