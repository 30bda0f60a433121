/**
 * The protocol for reading a group's frozen state from another node (request kind `frozenState`):
 *
 *   request  = step u8, then
 *     0 freeze:   group varint
 *     1           retired; never reuse the number
 *     2 check:    handle varint                    (fails on known corruption; also a keepalive)
 *     3 close:    handle varint
 *     4 changes:  handle varint, applied record bytes, record limit varint   (prepares the changes since that state)
 *     5 commit:   handle varint, records varint    (the state is backed up)
 *     6 received: handle varint, part varint       (the reader has the whole part, so the sender can free its window)
 *   response = 0, error as JSON | 1, then
 *     freeze:  handle varint, applied record bytes, state hash bytes
 *     changes: 1 if they are known, else 0
 *
 * The records travel on the byte stream with that handle. Each pass over them is a part with a higher number than the last. An even
 * part has all records, and an odd one the prepared changes:
 *
 *   part = (length u32, records of a backup run)*
 */

import { Buffer } from 'node:buffer'
import { ByteReader, MalformedBytes } from '../../../base/byte-reader.ts'
import { ByteWriter } from '../../../base/byte-writer.ts'
import { RecordJoiner, type RunRecord, writeRecord } from '../objects/run-records.ts'

export const Step = { freeze: 0, check: 2, close: 3, changes: 4, commit: 5, received: 6 } as const

export type Contents = 'records' | 'changes'

const LENGTH_BYTES = 4
/** The most that the encoding adds to a record's key and value. */
const RECORD_OVERHEAD_BYTES = 11

export function partOf(pass: number, contents: Contents): number {
  return 2 * pass + (contents === 'changes' ? 1 : 0)
}

export function contentsOf(part: number): Contents {
  return part % 2 === 1 ? 'changes' : 'records'
}

export function encodePage(records: readonly RunRecord[]): Buffer {
  const writer = new ByteWriter(
    records.reduce(
      (sum, { key, value }) => sum + key.length + (value?.length ?? 0) + RECORD_OVERHEAD_BYTES,
      LENGTH_BYTES,
    ),
  )
  writer.u32(0)
  for (const { key, value } of records) writeRecord(writer, key, value)
  writer.patchU32(0, writer.length - LENGTH_BYTES)
  return writer.takeBytes()
}

/** Splits the chunks of a part into pages. The chunks of a large page are concatenated once, after its last byte. */
export async function* decodePages(chunks: AsyncIterable<Buffer>): AsyncGenerator<readonly RunRecord[]> {
  let held: Buffer[] = []
  let heldBytes = 0
  const take = (bytes: number): Buffer => {
    const last = held.at(-1) ?? Buffer.alloc(0)
    const taken = held.length === 1 ? last.subarray(0, bytes) : Buffer.concat(held, bytes)
    heldBytes -= bytes
    held = heldBytes === 0 ? [] : [last.subarray(last.length - heldBytes)]
    return taken
  }
  /** Null until the length of the next page has arrived. */
  let pageBytes: number | null = null
  for await (const chunk of chunks) {
    held.push(chunk)
    heldBytes += chunk.length
    while (heldBytes >= (pageBytes ?? LENGTH_BYTES)) {
      if (pageBytes === null) pageBytes = take(LENGTH_BYTES).readUInt32LE()
      else {
        yield new RecordJoiner().read(new ByteReader(take(pageBytes)))
        pageBytes = null
      }
    }
  }
  if (heldBytes > 0 || pageBytes !== null) throw new MalformedBytes('a frozen state ends within a page')
}
