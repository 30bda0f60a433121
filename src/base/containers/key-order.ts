/**
 * A sorted index over an append-only list of keys: maps each rank to a position in the list.
 *
 * It is maintained lazily. Keys added since the last query are sorted and then merged into the index in one
 * pass.
 */
import type { ByteString } from '../bytes.ts'

const INITIAL_CAPACITY = 64
const NO_POSITIONS = new Uint32Array(0)

export class KeyOrder {
  /** Append-only. */
  readonly #keys: readonly ByteString[]
  #positions = NO_POSITIONS
  #size = 0

  constructor(keys: readonly ByteString[]) {
    this.#keys = keys
  }

  /** The number of keys smaller than `key`, which is the rank that it has or would have. */
  rankOf(key: ByteString): number {
    if (this.#size < this.#keys.length) this.#takeNewKeys()
    return this.#lowerBound(key, this.#size)
  }

  /** The position of the key with this rank. `rank` must be below the key count at the last `rankOf`. */
  placeOf(rank: number): number {
    return this.#positions[rank] as number
  }

  #takeNewKeys(): void {
    const keys = this.#keys
    const added: number[] = []
    for (let position = this.#size; position < keys.length; position++) added.push(position)
    added.sort((left, right) => ((keys[left] as ByteString) < (keys[right] as ByteString) ? -1 : 1))
    this.#reserve(keys.length)
    // Merge from the end, so that each existing key moves only once.
    let end = this.#size
    for (let left = added.length; left > 0; left--) {
      const position = added[left - 1] as number
      const rank = this.#lowerBound(keys[position] as ByteString, end)
      this.#positions.copyWithin(rank + left, rank, end)
      this.#positions[rank + left - 1] = position
      end = rank
    }
    this.#size = keys.length
  }

  #reserve(size: number): void {
    if (size <= this.#positions.length) return
    const positions = new Uint32Array(Math.max(size, INITIAL_CAPACITY, this.#positions.length * 2))
    positions.set(this.#positions)
    this.#positions = positions
  }

  /** The number of keys smaller than `key` among the first `end` keys in sorted order. */
  #lowerBound(key: ByteString, end: number): number {
    let low = 0
    let high = end
    while (low < high) {
      const middle = (low + high) >>> 1
      if ((this.#keys[this.#positions[middle] as number] as ByteString) < key) low = middle + 1
      else high = middle
    }
    return low
  }
}
