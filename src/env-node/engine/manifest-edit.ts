/**
 * Removes tables from a MANIFEST, so that RocksDB opens a database of which only some files have arrived.
 *
 * A MANIFEST is a log (`log-check.ts`) of version edits. An edit that drops tables is a sequence of varints: for each table the
 * tag 6, its level and its file number.
 */
import { Buffer } from 'node:buffer'
import { ByteWriter } from '../../base/byte-writer.ts'
import type { ListedTable } from './checkpoint-listing.ts'
import { HEADER_BYTES, LOG_BLOCK_BYTES, maskedCrc } from './log-check.ts'

const DELETED_FILE_TAG = 6
const Fragment = { full: 1, first: 2, middle: 3, last: 4 } as const

/** Returns the bytes to append to a MANIFEST of `manifestBytes`. */
export function encodeDropEdit(manifestBytes: number, tables: readonly ListedTable[]): Buffer {
  if (tables.length === 0) return Buffer.alloc(0)
  const edit = new ByteWriter()
  for (const { level, name } of tables)
    for (const field of [DELETED_FILE_TAG, level, Number.parseInt(name, 10)]) edit.varint(field)
  return encodeRecord(manifestBytes, edit.takeBytes())
}

function encodeRecord(offset: number, payload: Uint8Array): Buffer {
  const parts: Buffer[] = []
  let blockBytesLeft = LOG_BLOCK_BYTES - (offset % LOG_BLOCK_BYTES)
  // A remainder that is smaller than a header is padding. One that fits a header exactly takes an empty first fragment.
  if (blockBytesLeft < HEADER_BYTES) {
    parts.push(Buffer.alloc(blockBytesLeft))
    blockBytesLeft = LOG_BLOCK_BYTES
  }
  for (let at = 0, isFirst = true; at < payload.length; isFirst = false, blockBytesLeft = LOG_BLOCK_BYTES) {
    const piece = payload.subarray(at, at + blockBytesLeft - HEADER_BYTES)
    at += piece.length
    const [ending, continuing] = isFirst ? [Fragment.full, Fragment.first] : [Fragment.last, Fragment.middle]
    const record = Buffer.concat([Buffer.alloc(HEADER_BYTES), piece])
    record.writeUInt16LE(piece.length, 4)
    record[6] = at === payload.length ? ending : continuing
    record.writeUInt32LE(maskedCrc(record, 6, record.length), 0)
    parts.push(record)
  }
  return Buffer.concat(parts)
}
