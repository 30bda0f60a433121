/**
 * Gives the payloads of one log memory that they share with nothing else. A payload usually arrives as a view of a larger buffer,
 * which the log would keep alive although its size limit counts only the payload (base/own-bytes.ts).
 *
 * Small payloads are packed into slabs, because a buffer of their own would cost more than they do. A log discards its entries in
 * order, so only its first and last slab are partly unused.
 */
import { Buffer } from 'node:buffer'
import { fillsHalfOfBuffer, ownBytes } from '../base/own-bytes.ts'

const SLAB_BYTES = 16 * 1024
const PACKED_BYTES_MAX = SLAB_BYTES / 8

export class PayloadStore {
  #slab = Buffer.alloc(0)
  #usedBytes = 0

  /** Returns the payload itself if it fills at least half of its buffer, and otherwise a copy. */
  keep(payload: Uint8Array): Uint8Array {
    if (payload.length > PACKED_BYTES_MAX || fillsHalfOfBuffer(payload)) return ownBytes(payload)
    const copy = this.#allocate(payload.length)
    copy.set(payload)
    return copy
  }

  #allocate(bytes: number): Buffer {
    if (this.#usedBytes + bytes > this.#slab.length) {
      this.#slab = Buffer.allocUnsafeSlow(SLAB_BYTES)
      this.#usedBytes = 0
    }
    this.#usedBytes += bytes
    return this.#slab.subarray(this.#usedBytes - bytes, this.#usedBytes)
  }
}
