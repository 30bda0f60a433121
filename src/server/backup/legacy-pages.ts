/**
 * Both ends of the request by which a node reads a frozen state below cluster version 11, which has no byte stream:
 *
 *   request  = 1, handle varint, pass varint, page varint     (from 0; the last page may be requested again)
 *   response = count varint, count × (key bytes, value bytes)   (count 0: the end)
 *
 * Delete this file once a node no longer has to share a cluster with release 0.10, or to run at cluster version 10.
 */
import type { ByteReader } from '../../base/byte-reader.ts'
import type { ByteWriter } from '../../base/byte-writer.ts'
import { storageError } from '../../base/errors/errors.ts'
import type { KeyValue } from '../../base/machine.ts'
import { bytesOf } from '../../replica/state/engine-fetch.ts'
import type { CopyPacer } from '../../replica/stream/copy-pacer.ts'
import type { FrozenState } from './frozen-state.ts'

/** Prefetches the next page while the caller processes the current one. */
export async function* readLegacyPages(
  ask: (page: number) => Promise<ByteReader>,
): AsyncGenerator<readonly KeyValue[]> {
  let reading = ask(0).then(readPage)
  for (let next = 1; ; next++) {
    const records = await reading
    if (records.length === 0) return
    reading = ask(next).then(readPage)
    // Avoid an unhandled rejection. The error is thrown when the promise is awaited.
    reading.catch(() => undefined)
    yield records
  }
}

export class LegacyPageServer {
  readonly #state: FrozenState
  readonly #pacer: CopyPacer
  #pages: AsyncIterator<readonly KeyValue[]> | null = null
  #pass = 0
  /** The number and the contents of the last page read. */
  #page = -1
  #reading: Promise<readonly KeyValue[]> = Promise.resolve([])
  #isClosed = false

  constructor(state: FrozenState, pacer: CopyPacer) {
    this.#state = state
    this.#pacer = pacer
  }

  /** Returns the last page again if it is requested twice, because its response may have been lost. */
  async answer(pass: number, page: number): Promise<(writer: ByteWriter) => void> {
    if (pass !== this.#pass || page !== this.#page) {
      const isNewPass = pass > this.#pass && page === 0
      if (!isNewPass && (pass !== this.#pass || page !== this.#page + 1))
        throw storageError('peerProtocol', {
          message: `page ${page} of a frozen state was requested out of order`,
        })
      this.#pass = pass
      this.#page = page
      this.#reading = this.#readNext(isNewPass)
    }
    const records = await this.#reading
    return (writer) => writePage(writer, records)
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await this.#reading.catch(() => undefined)
    await this.#pages?.return?.()
  }

  async #readNext(isNewPass: boolean): Promise<readonly KeyValue[]> {
    // The request for the previous page reports its error.
    await this.#reading.catch(() => undefined)
    if (isNewPass) await this.#pages?.return?.()
    if (isNewPass || this.#pages === null) this.#pages = this.#state.pages()[Symbol.asyncIterator]()
    const next = await this.#pages.next()
    if (next.done === true) return []
    await this.#pacer.take(bytesOf(next.value), () => this.#isClosed)
    return next.value
  }
}

export function writePage(writer: ByteWriter, records: readonly KeyValue[]): void {
  writer.varint(records.length)
  for (const { key, value } of records) {
    writer.byteString(key)
    writer.byteString(value)
  }
}

export function readPage(reader: ByteReader): readonly KeyValue[] {
  const records: KeyValue[] = []
  for (let left = reader.varint(); left > 0; left--)
    records.push({ key: reader.byteString(), value: reader.byteString() })
  return records
}
