/**
 * A source whose bytes can only be produced in order, such as the encoded records of an engine snapshot. It keeps the last window of
 * them, so that a reader can resume after a lost connection. A reader that needs earlier bytes starts again with a higher part.
 */
import { Buffer } from 'node:buffer'
import { storageError } from '../../base/errors/errors.ts'
import { WINDOW_BYTES_MAX } from './stream-codec.ts'
import type { StreamSource } from './stream-server.ts'

export class GeneratedSource implements StreamSource {
  readonly #generate: (part: number) => AsyncIterable<Uint8Array>
  #part = -1
  #blocks: AsyncIterator<Uint8Array> | null = null
  /** The latest result of `#blocks`. A rejection stays here, because an iterator that has thrown would report a clean end next. */
  #latest: Promise<IteratorResult<Uint8Array>> | null = null
  #isEnded = false
  /** The blocks from `#keptOffset` to `#generatedOffset`. */
  #kept: Uint8Array[] = []
  #keptOffset = 0
  #generatedOffset = 0

  /** `generate` is called once for each part that is read. A read of a higher part ends the current one. */
  constructor(generate: (part: number) => AsyncIterable<Uint8Array>) {
    this.#generate = generate
  }

  async read(part: number, offset: number, bytes: number): Promise<Uint8Array> {
    if (part > this.#part) await this.#begin(part)
    await this.#latest
    if (part < this.#part || offset < this.#keptOffset || (offset > this.#generatedOffset && !this.#isEnded))
      throw storageError('peerProtocol', { message: `offset ${offset} of part ${part} is out of order` })
    const end = offset + bytes
    await this.#generateUntil(end)
    const data = this.#slice(offset, end)
    this.#forgetBefore(end - WINDOW_BYTES_MAX)
    return data
  }

  /** Frees the last window of a part that its reader has received to the end. */
  onReceived(part: number): void {
    if (part === this.#part && this.#isEnded) this.#forgetBefore(this.#generatedOffset)
  }

  async close(): Promise<void> {
    this.#kept = []
    await this.#blocks?.return?.()
  }

  async #begin(part: number): Promise<void> {
    const blocks = this.#generate(part)[Symbol.asyncIterator]()
    await this.close()
    this.#part = part
    this.#blocks = blocks
    this.#latest = null
    this.#isEnded = false
    this.#keptOffset = 0
    this.#generatedOffset = 0
  }

  async #generateUntil(end: number): Promise<void> {
    while (!this.#isEnded && this.#generatedOffset < end) {
      this.#latest = (this.#blocks as AsyncIterator<Uint8Array>).next()
      const next = await this.#latest
      this.#isEnded = next.done === true
      if (next.done === true) return
      this.#kept.push(next.value)
      this.#generatedOffset += next.value.length
    }
  }

  /** Searches from the newest block, because all reads except the first after a reconnect are near it. */
  #slice(offset: number, end: number): Uint8Array {
    const pieces: Uint8Array[] = []
    for (let at = this.#kept.length - 1, blockEnd = this.#generatedOffset; blockEnd > offset; at--) {
      const block = this.#kept[at] as Uint8Array
      const start = blockEnd - block.length
      if (start < end) pieces.push(block.subarray(Math.max(0, offset - start), end - start))
      blockEnd = start
    }
    return pieces.length === 1 ? (pieces[0] as Uint8Array) : Buffer.concat(pieces.reverse())
  }

  #forgetBefore(offset: number): void {
    let count = 0
    for (const block of this.#kept) {
      if (this.#keptOffset + block.length > offset) break
      this.#keptOffset += block.length
      count += 1
    }
    this.#kept.splice(0, count)
  }
}
