/**
 * The steps by which a node reads an open index file below cluster version 11, which has no byte stream: one returns the file's next
 * block, and one closes it. No request is retried, so a lost connection ends the copy of that file.
 *
 * Delete this file once a node no longer has to share a cluster with release 0.10, or to run at cluster version 10.
 */
import { Buffer } from 'node:buffer'
import type { ByteReader } from '../../../base/byte-reader.ts'
import type { ByteWriter } from '../../../base/byte-writer.ts'
import type { CopyPacer } from '../../../replica/stream/copy-pacer.ts'
import type { ServedStream } from '../../../replica/stream/stream-server.ts'
import type { IndexEntry, IndexReader } from './index-offer.ts'

const LegacyStep = { read: 3, close: 4 } as const

/** Sends a step for the open file. Resolves to null if the request fails. */
type Ask = <Result>(step: number, read: (body: ByteReader) => Result) => Promise<Result | null>

/** Returns the response to a step, or null to reject it. */
export type LegacyBlockServer = (step: number) => Promise<((writer: ByteWriter) => void) | null>

export function readLegacyBlocks(entry: IndexEntry, ask: Ask): IndexReader {
  async function* blocks(): AsyncGenerator<Buffer> {
    for (let offset = 0; offset < entry.sizeBytes; ) {
      const block = await ask(LegacyStep.read, (body) => Buffer.from(body.bytes()))
      if (block === null || block.length === 0) throw new Error('the peer stopped sending the file')
      offset += block.length
      yield block
    }
  }
  return { ...entry, blocks, close: async () => void ask(LegacyStep.close, () => null) }
}

/** `stream` owns the file, and closes it after the idle timeout. */
export function serveLegacyBlocks(
  reader: IndexReader,
  stream: ServedStream,
  pacer: CopyPacer,
): LegacyBlockServer {
  const blocks = reader.blocks()[Symbol.asyncIterator]()
  return async (step) => {
    if (step === LegacyStep.close) await stream.close()
    if (step !== LegacyStep.read) return null
    const next = await blocks.next()
    if (next.done === true) return null
    await pacer.take(next.value.length, () => !stream.isOpen)
    return (writer) => writer.bytes(next.value)
  }
}
