/**
 * Redis' listpack: total bytes u32, count u16, then entries, then 0xff. An entry is its encoding and data,
 * followed by its length as a reversed variable-length integer.
 *
 *   0xxxxxxx  a number below 128          110xxxxx x   a number of 13 bits, signed
 *   10xxxxxx  string length               1110xxxx x   string length, 12 bits
 *   f0 u32    string length               f1 f2 f3 f4  a signed number of 16, 24, 32, 64 bits
 */

import { Buffer } from 'node:buffer'
import { MalformedBytes } from '../../../base/byte-reader.ts'
import type { ByteString } from '../../../base/bytes.ts'

const HEADER_BYTES = 6
const END = 0xff

/** Throws `MalformedBytes` when it reaches an invalid part. */
export function* readListpack(bytes: ByteString): Generator<ByteString, void, undefined> {
  if (bytes.length <= HEADER_BYTES || littleEndian(bytes, 0, 4) !== BigInt(bytes.length))
    throw new MalformedBytes('a listpack with a wrong length')
  let at = HEADER_BYTES
  while (at < bytes.length && bytes.charCodeAt(at) !== END) {
    const entry = readEntry(bytes, at)
    if (entry === null) throw new MalformedBytes('an invalid listpack entry')
    yield entry.item
    at = entry.end + backLengthBytes(entry.end - at)
  }
  if (at !== bytes.length - 1) throw new MalformedBytes('a listpack without its terminator')
}

type Entry = { readonly item: ByteString; readonly end: number }

function readEntry(bytes: ByteString, at: number): Entry | null {
  const first = bytes.charCodeAt(at)
  if (first < 0x80) return { item: String(first), end: at + 1 }
  if (first < 0xc0) return text(bytes, at + 1, first & 0x3f)
  if (at + 1 >= bytes.length) return null
  const twelve = ((first & 0x0f) << 8) | bytes.charCodeAt(at + 1)
  if (first < 0xe0) {
    const thirteen = ((first & 0x1f) << 8) | bytes.charCodeAt(at + 1)
    return { item: String(thirteen >= 0x1000 ? thirteen - 0x2000 : thirteen), end: at + 2 }
  }
  if (first < 0xf0) return text(bytes, at + 2, twelve)
  if (at + 5 > bytes.length) return null
  if (first === 0xf0) return text(bytes, at + 5, Number(littleEndian(bytes, at + 1, 4)))
  const size = NUMBER_BYTES[first - 0xf1]
  if (size === undefined || at + 1 + size > bytes.length) return null
  return { item: String(BigInt.asIntN(size * 8, littleEndian(bytes, at + 1, size))), end: at + 1 + size }
}

const NUMBER_BYTES: readonly number[] = [2, 3, 4, 8]

function text(bytes: ByteString, from: number, length: number): Entry | null {
  const end = from + length
  return end > bytes.length ? null : { item: bytes.slice(from, end), end }
}

function backLengthBytes(length: number): number {
  if (length < 128) return 1
  if (length < 16_384) return 2
  if (length < 2_097_152) return 3
  return length < 268_435_456 ? 4 : 5
}

export function littleEndian(bytes: ByteString, at: number, size: number): bigint {
  let value = 0n
  for (let index = size - 1; index >= 0; index--) value = (value << 8n) | BigInt(bytes.charCodeAt(at + index))
  return value
}

export function littleEndianBytes(value: bigint, size: number): ByteString {
  const bytes = Buffer.alloc(8)
  bytes.writeBigUInt64LE(BigInt.asUintN(64, value))
  return bytes.toString('latin1', 0, size)
}

/** Strings stay strings, and a bigint becomes an integer entry. */
export function writeListpack(items: readonly (ByteString | bigint)[]): ByteString {
  let body = ''
  for (const item of items) {
    const entry = encodeEntry(item)
    body += entry
    for (let shift = 7 * (backLengthBytes(entry.length) - 1), flag = 0; shift >= 0; shift -= 7, flag = 0x80)
      body += String.fromCharCode(((entry.length >>> shift) & 0x7f) | flag)
  }
  const count = BigInt(Math.min(items.length, 0xffff))
  return `${littleEndianBytes(BigInt(HEADER_BYTES + body.length + 1), 4)}${littleEndianBytes(count, 2)}${body}\xff`
}

function encodeEntry(item: ByteString | bigint): ByteString {
  if (typeof item === 'bigint') {
    if (item >= 0n && item < 0x80n) return String.fromCharCode(Number(item))
    return BigInt.asIntN(24, item) === item
      ? `\xf2${littleEndianBytes(item, 3)}`
      : `\xf4${littleEndianBytes(item, 8)}`
  }
  if (item.length < 0x40) return String.fromCharCode(0x80 | item.length) + item
  if (item.length < 0x1000) return String.fromCharCode(0xe0 | (item.length >>> 8), item.length & 0xff) + item
  return `\xf0${littleEndianBytes(BigInt(item.length), 4)}${item}`
}
