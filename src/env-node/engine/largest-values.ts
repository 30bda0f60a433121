/**
 * The sizes of an engine's largest values. The binding loads a whole batch of records before it reports their sizes, so these give
 * the only upper bound on the memory of a batch. A deleted value still counts, because a snapshot may read it.
 *
 * Failure model: the sizes never affect a result. A missing one, as after a crash, is added when its value is read.
 */
import { crc32 } from 'node:zlib'
import type { ByteString } from '../../base/bytes.ts'

const VALUES_MAX = 64
const UNTRACKED_BYTES_MAX = 32 * 1024

export type SavedSizes = {
  /** Pairs of a key's checksum and the size of its largest value, largest first. */
  readonly sizes: readonly (readonly [number, number])[]
  /** False if a release that does not track sizes has written to the engine. */
  readonly isComplete: boolean
}

export class LargestValues {
  /** See `SavedSizes`. */
  readonly isComplete: boolean
  /** The memory that a batch may take beside its largest record. */
  readonly #batchBytesMax: number
  #sizes: SavedSizes['sizes']

  constructor({ sizes, isComplete }: SavedSizes, batchBytesMax: number) {
    this.#sizes = sizes
    this.isComplete = isComplete
    this.#batchBytesMax = batchBytesMax
  }

  get saved(): SavedSizes {
    return { sizes: this.#sizes, isComplete: this.isComplete }
  }

  /** The size of the largest value, or 0 if all are small. */
  get bytesMax(): number {
    return this.#sizes[0]?.[1] ?? 0
  }

  /** No value outside the list is larger. */
  get #otherBytesMax(): number {
    return this.#sizes[VALUES_MAX - 1]?.[1] ?? UNTRACKED_BYTES_MAX
  }

  add(key: ByteString, bytes: number): void {
    if (bytes <= UNTRACKED_BYTES_MAX || bytes <= this.#otherBytesMax) return
    const checksum = crc32(key)
    if (this.#sizes.some(([other, size]) => other === checksum && size >= bytes)) return
    this.#sizes = [...this.#sizes.filter(([other]) => other !== checksum), [checksum, bytes] as const]
      .sort((left, right) => right[1] - left[1])
      .slice(0, VALUES_MAX)
  }

  /** Whether a value may be large enough to need small batches. */
  get hasLarge(): boolean {
    return this.#sizes.length > 0 || !this.isComplete
  }

  /** The number of records that fit into a batch even if they are the largest. */
  get batchRecordsMax(): number {
    let [records, leftBytes] = [1, this.#batchBytesMax]
    for (const [, size] of this.#sizes.slice(1)) {
      if (size > leftBytes) return records
      leftBytes -= size
      records += 1
    }
    return records + Math.floor(leftBytes / this.#otherBytesMax)
  }
}
