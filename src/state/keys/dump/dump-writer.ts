/**
 * Writes a Redis DUMP payload: the RDB encoding of a value, the RDB version and a checksum. Always uses the
 * simplest encoding, which every Redis reads: uncompressed strings, and hashes as pairs.
 *
 *   payload  := type:u8 value version:u16-little-endian crc64:8
 *   string   := length bytes                      type 0
 *   hash     := length (string string)*           type 4
 *   expiring := baseMs:u64-little-endian length (length string string)*   type 24; expireMs - baseMs + 1, or 0
 *   list     := length string*                    type 1; a set is type 2
 *   zset     := length (string f64-little-endian)*   type 5; streams: stream-dump.ts
 *   length   := 00xxxxxx | 01xxxxxx xxxxxxxx | 10000000 u32-big-endian
 */
import type { ByteString } from '../../../base/bytes.ts'
import { FORMAT_VERSIONS } from '../../../base/format-versions.ts'
import { u32Bytes, u64Bytes } from '../record-keys.ts'
import { Crc64 } from './crc64.ts'

export const RdbType = {
  string: 0,
  list: 1,
  set: 2,
  sortedSetText: 3,
  hash: 4,
  sortedSet: 5,
  listZiplist: 10,
  integerSet: 11,
  sortedSetZiplist: 12,
  hashZiplist: 13,
  listZiplists: 14,
  stream1: 15,
  hashListpack: 16,
  sortedSetListpack: 17,
  listListpacks: 18,
  stream2: 19,
  setListpack: 20,
  stream3: 21,
  expiringHash: 24,
  expiringHashListpack: 25,
} as const
/** Redis 7.2 introduced the stream form with the activity time of consumers, and Redis 7.4 field expiry. */
const NEWER_RDB_VERSIONS: Readonly<Record<number, number>> = {
  [RdbType.stream3]: 11,
  [RdbType.expiringHash]: 12,
}
/** The RDB version that redis-server 7.0 writes, and the newest that it reads. */
export const RDB_VERSION = FORMAT_VERSIONS.redisDump

const PART_BYTES = 64 * 1024
/** The number of parts (about a megabyte) that one call of `finish` checksums. */
const PARTS_PER_CALL = 16

/** Builds a payload incrementally, because checksumming many megabytes would block the event loop. */
export class DumpWriter {
  readonly #parts: ByteString[] = []
  readonly #sum = new Crc64()
  readonly #version: number
  #part: ByteString
  #summed = 0
  #bytes = 0

  constructor(type: number) {
    this.#part = String.fromCharCode(type)
    this.#version = NEWER_RDB_VERSIONS[type] ?? RDB_VERSION
  }

  addCount(count: number): void {
    this.#add(formatLength(count))
  }

  /** Adds bytes without a length prefix. */
  addRaw(bytes: ByteString): void {
    this.#add(bytes)
  }

  addString(bytes: ByteString): void {
    this.#add(formatLength(bytes.length))
    for (let at = 0; at < bytes.length; at += PART_BYTES) {
      this.#add(bytes.slice(at, at + PART_BYTES))
    }
  }

  /** Returns undefined while work remains; the caller must then call it again. */
  finish(): ByteString | undefined {
    if (this.#part.length > 0) {
      this.#parts.push(this.#part + String.fromCharCode(this.#version & 0xff, this.#version >>> 8))
      this.#part = ''
    }
    const end = Math.min(this.#parts.length, this.#summed + PARTS_PER_CALL)
    for (; this.#summed < end; this.#summed++) this.#sum.add(this.#parts[this.#summed] as ByteString)
    return end < this.#parts.length ? undefined : this.#parts.join('') + this.#sum.digest
  }

  /** The number of bytes added so far. */
  get bytes(): number {
    return this.#bytes
  }

  #add(bytes: ByteString): void {
    this.#bytes += bytes.length
    if (this.#part.length + bytes.length > PART_BYTES) {
      this.#parts.push(this.#part)
      this.#part = ''
    }
    this.#part += bytes
  }
}

function formatLength(length: number): ByteString {
  if (length < 0x40) return String.fromCharCode(length)
  if (length < 0x4000) return String.fromCharCode(0x40 | (length >>> 8), length & 0xff)
  return length < 2 ** 32 ? `\x80${u32Bytes(length)}` : `\x81${u64Bytes(length)}`
}
