/** A byte range in memory that can grow at both ends. Fixed blocks keep its use of the heap independent of the number of writes. */
import { withCapacity } from '../text/with-capacity.ts'

const BLOCK_BYTES = 64 * 1024

export class ByteBlocks {
  /** By position divided by `BLOCK_BYTES`. The first block starts small, because most ranges stay so. */
  readonly #blocks = new Map<number, Uint8Array>()

  write(bytes: Uint8Array, position: number): void {
    for (let done = 0; done < bytes.length;) {
      const number = Math.floor((position + done) / BLOCK_BYTES)
      const start = (position + done) % BLOCK_BYTES
      const part = bytes.subarray(done, done + BLOCK_BYTES - start)
      const known = this.#blocks.get(number) ?? new Uint8Array(number === 0 ? 0 : BLOCK_BYTES)
      const block = withCapacity(known, start + part.length)
      block.set(part, start)
      this.#blocks.set(number, block)
      done += part.length
    }
  }

  /** Fills `into` with bytes that have been written and not freed. */
  read(into: Uint8Array, position: number): void {
    for (let done = 0; done < into.length;) {
      const block = this.#blocks.get(Math.floor((position + done) / BLOCK_BYTES)) as Uint8Array
      const start = (position + done) % BLOCK_BYTES
      const length = Math.min(into.length - done, BLOCK_BYTES - start)
      into.set(block.subarray(start, start + length), done)
      done += length
    }
  }

  /** Frees the blocks that end at or before `position`. */
  freeBefore(position: number): void {
    let number = Math.floor(position / BLOCK_BYTES) - 1
    while (this.#blocks.delete(number)) number -= 1
  }

  clear(): void {
    if (this.#blocks.size > 0) this.#blocks.clear()
  }
}
