/**
 * Checksums. CRC32 protects frames and values against accidental corruption. SHA-256 names and protects blobs
 * and manifests. MD5 is used only to verify data that other systems send with it.
 *
 * An unknown algorithm is an error.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { createHash, hash } from 'node:crypto'
import { crc32 as zlibCrc32 } from 'node:zlib'
import type { ByteString } from './bytes.ts'
import { storageError } from './errors/errors.ts'

export const CHECKSUM_NAMES = ['CRC32', 'MD5', 'SHA256'] as const
export type ChecksumName = (typeof CHECKSUM_NAMES)[number]

/**
 * Returns an unsigned 32-bit value. Pass the checksum of the preceding bytes as `seed` to compute it
 * incrementally.
 */
export function crc32(bytes: Uint8Array, seed: number = 0): number {
  return crc32OfRange(bytes, 0, bytes.length, seed)
}

const CRC32_POLYNOMIAL = 0xedb88320
/** The slicing-by-4 table. Entry 256n + byte is that byte's contribution when n more bytes follow it. */
const CRC32_TABLE = Int32Array.from({ length: 4 * 256 }, (_, at) => {
  let crc = at & 0xff
  for (let bit = 0; bit < 8 * (1 + (at >> 8)); bit++)
    crc = crc & 1 ? (crc >>> 1) ^ CRC32_POLYNOMIAL : crc >>> 1
  return crc
})

/** Up to this size, a loop is faster than creating a view and calling zlib. */
const SHORT_RANGE_BYTES = 128

/** `crc32` of the range [from, to). Optimised for short ranges, which most peer frames are. */
export function crc32OfRange(bytes: Uint8Array, from: number, to: number, seed: number = 0): number {
  if (!(from >= 0 && from <= to && to <= bytes.length)) assert.fail('the range is outside the bytes')
  if (to - from > SHORT_RANGE_BYTES)
    return zlibCrc32(to - from === bytes.length ? bytes : bytes.subarray(from, to), seed)
  let crc = ~seed
  let at = from
  for (; at + 4 <= to; at += 4) {
    const low = (bytes[at] as number) | ((bytes[at + 1] as number) << 8)
    const high = (bytes[at + 2] as number) | ((bytes[at + 3] as number) << 8)
    crc = afterWord(crc ^ low ^ (high << 16))
  }
  for (; at < to; at++) crc = (crc >>> 8) ^ (CRC32_TABLE[(crc ^ (bytes[at] as number)) & 0xff] as number)
  return ~crc >>> 0
}

/** `crc32` of the four little-endian bytes of an integer below 2^32, without a call into zlib. */
export function crc32OfU32(value: number): number {
  return ~afterWord(~value) >>> 0
}

/** Returns the running checksum after four more bytes. `mixed` is the previous running checksum XOR those bytes. */
function afterWord(mixed: number): number {
  return (
    (CRC32_TABLE[0x300 + (mixed & 0xff)] as number) ^
    (CRC32_TABLE[0x200 + ((mixed >>> 8) & 0xff)] as number) ^
    (CRC32_TABLE[0x100 + ((mixed >>> 16) & 0xff)] as number) ^
    (CRC32_TABLE[mixed >>> 24] as number)
  )
}

export function sha256Hex(data: Uint8Array | string): string {
  return hash('sha256', data)
}

const scratch = Buffer.allocUnsafeSlow(16 * 1024)

/** The SHA-256 of `head` followed by `tail`, as 32 bytes. A long `tail` is never copied whole. */
export function sha256OfParts(head: ByteString, tail: ByteString): ByteString {
  if (head.length + tail.length <= scratch.length) {
    const length = scratch.latin1Write(head, 0) + scratch.latin1Write(tail, head.length)
    return hash('sha256', scratch.subarray(0, length), 'latin1')
  }
  const hasher = createHash('sha256').update(head, 'latin1')
  for (let at = 0; at < tail.length; at += scratch.length)
    hasher.update(tail.slice(at, at + scratch.length), 'latin1')
  return hasher.digest('latin1')
}

/** Returns lower-case hexadecimal. `name` is untrusted input from a file or a request. */
export function checksum(name: string, bytes: Uint8Array): string {
  switch (checksumName(name)) {
    case 'CRC32':
      return crc32(bytes).toString(16).padStart(8, '0')
    case 'MD5':
      return createHash('md5').update(bytes).digest('hex')
    case 'SHA256':
      return sha256Hex(bytes)
  }
}

function checksumName(name: string): ChecksumName {
  const found = CHECKSUM_NAMES.find((known) => known === name)
  if (found !== undefined) return found
  throw storageError('invalidFormat', {
    message: `unknown checksum algorithm ${JSON.stringify(name)}; known are ${CHECKSUM_NAMES.join(', ')}`,
    context: { algorithm: name },
  })
}
