/**
 * Counts the small records of a shard as they pass by, those that took the place of others included: many are worth merging. An estimate: a
 * wrong number only means that they are merged later, or looked at in vain once.
 */
const SMALL_BYTES = 64 * 1024

export class SmallRecordCounter {
  #count = 0
  #first = Number.POSITIVE_INFINITY

  get count(): number {
    return this.#count
  }

  add(sequence: number, bytes: number): void {
    if (bytes >= SMALL_BYTES) return
    this.#count += 1
    this.#first = Math.min(this.#first, sequence)
  }

  /** The sequence of the first. Counts anew from here on, so that those that can't be merged are not tried for ever. */
  take(): number {
    const first = this.#first
    this.#count = 0
    this.#first = Number.POSITIVE_INFINITY
    return first
  }
}
