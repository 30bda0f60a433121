/**
 * A file in an object store (docs/internals/formats/backup.md, "Index files"). It is one run whose records are the file's blocks, so it
 * is compressed, encrypted and verified like any other run.
 */
import { Buffer } from 'node:buffer'
import { bufferToBytes, bytesToBuffer } from '../../../base/bytes.ts'
import { type RunSource, readRun } from './run-reader.ts'
import type { Run } from './run-records.ts'
import { RunWriter, type RunWriterOptions } from './run-writer.ts'

const OFFSET_BYTES = 6
/** Every block may end a chunk, so a file's chunks have the minimum size. This one equals the average of other runs. */
const CHUNK_BYTES = 1024 * 1024

export type StoredFile = { readonly name: string; readonly sizeBytes: number; readonly run: Run }

/** Null if there are no blocks. */
export async function writeBlocks(
  options: RunWriterOptions,
  blocks: AsyncIterable<Buffer>,
): Promise<Run | null> {
  const writer = new RunWriter({ ...options, chunkBytes: options.chunkBytes ?? CHUNK_BYTES })
  const key = Buffer.alloc(OFFSET_BYTES)
  let offset = 0
  try {
    for await (const block of blocks) {
      key.writeUIntBE(offset, 0, OFFSET_BYTES)
      offset += block.length
      if (writer.add(bufferToBytes(key), bufferToBytes(block), 0)) await writer.cut()
    }
    return await writer.finish()
  } finally {
    await writer.abandon()
  }
}

export async function* readBlocks(source: RunSource, run: Run): AsyncGenerator<Buffer> {
  for await (const records of readRun(source, run))
    for (const { value } of records) yield bytesToBuffer(value ?? '')
}
