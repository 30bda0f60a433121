/** The shards that a background task must visit, so that it spends no time on idle ones. Times are wall clock times. */
import type { ByteString } from '../../../base/bytes.ts'

export class ShardSchedule {
  #due = new Set<ByteString>()
  readonly #later = new Map<ByteString, number>()
  /** A lower bound on the times in `#later`. */
  #earliestMs = Number.POSITIVE_INFINITY

  add(shard: ByteString): void {
    this.#due.add(shard)
  }

  /** Any earlier visit cancels this one. */
  addAt(shard: ByteString, timeMs: number): void {
    this.#later.set(shard, timeMs)
    this.#earliestMs = Math.min(this.#earliestMs, timeMs)
  }

  /** Passes the shards that are due to `visit`. If it rejects, they stay due. */
  async run(nowMs: number, visit: (shards: readonly ByteString[]) => Promise<void>): Promise<void> {
    if (this.#earliestMs <= nowMs) {
      this.#earliestMs = Number.POSITIVE_INFINITY
      for (const [shard, timeMs] of this.#later) {
        if (timeMs <= nowMs) this.add(shard)
        else this.#earliestMs = Math.min(this.#earliestMs, timeMs)
      }
    }
    const shards = [...this.#due]
    this.#due = new Set()
    for (const shard of shards) this.#later.delete(shard)
    try {
      await visit(shards)
    } catch (error) {
      for (const shard of shards) this.add(shard)
      throw error
    }
  }
}
