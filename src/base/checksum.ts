/**
 * Checksums of bytes. CRC32 guards frames and values against accident, SHA-256 names and guards
 * blobs and manifests; MD5 is there only to check what others send with it.
 *
 * A checksum algorithm that isn't known is an error.
 */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { crc32 as zlibCrc32 } from 'node:zlib'
import { storageError } from './errors.ts'

export const CHECKSUM_NAMES = ['CRC32', 'MD5', 'SHA256'] as const
export type ChecksumName = (typeof CHECKSUM_NAMES)[number]

/** Unsigned 32 bits. `seed` is the checksum of the bytes before, so that a record can be checked in parts. */
export function crc32(bytes: Uint8Array, seed: number = 0): number {
  return crc32OfRange(bytes, 0, bytes.length, seed)
}

const CRC32_POLYNOMIAL = 0xedb88320
/** At 256 n + byte: what that byte does when n more follow it, so that four are taken at once ("slicing by 4"). */
const CRC32_TABLE = Int32Array.from({ length: 4 * 256 }, (_, at) => {
  let crc = at & 0xff
  for (let bit = 0; bit < 8 * (1 + (at >> 8)); bit++)
    crc = crc & 1 ? (crc >>> 1) ^ CRC32_POLYNOMIAL : crc >>> 1
  return crc
})

/** Up to here a loop is quicker than a view of the bytes and a call into zlib. */
const SHORT_RANGE_BYTES = 128

/** `crc32` of the bytes from `from` up to `to`, which is not included. Most frames between peers are short. */
export function crc32OfRange(bytes: Uint8Array, from: number, to: number, seed: number = 0): number {
  assert(from >= 0 && from <= to && to <= bytes.length)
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

/** `crc32` of the four little-endian bytes of a whole number below 2^32, without a call into zlib. */
export function crc32OfU32(value: number): number {
  return ~afterWord(~value) >>> 0
}

/** `mixed`: the checksum so far, exclusive-or the next four bytes. */
function afterWord(mixed: number): number {
  return (
    (CRC32_TABLE[0x300 + (mixed & 0xff)] as number) ^
    (CRC32_TABLE[0x200 + ((mixed >>> 8) & 0xff)] as number) ^
    (CRC32_TABLE[0x100 + ((mixed >>> 16) & 0xff)] as number) ^
    (CRC32_TABLE[mixed >>> 24] as number)
  )
}

export function sha256Hex(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('hex')
}

/** Lower-case hexadecimal digits. `name` comes from a file or a request, so it may be anything. */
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
