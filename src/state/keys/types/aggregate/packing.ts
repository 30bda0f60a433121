/** A sequence of byte strings in one string. Each has a length prefix: one byte below 255, otherwise 0xff and a u32. */
import assert from 'node:assert/strict'
import type { ByteString } from '../../../../base/bytes.ts'
import { readU32, u32Bytes } from '../../record-keys.ts'

export const LONG = 0xff
export const LONG_PREFIX_BYTES = 5

export function packOne(item: ByteString): ByteString {
  return (item.length < LONG ? String.fromCharCode(item.length) : `\xff${u32Bytes(item.length)}`) + item
}

export function pack(items: readonly ByteString[]): ByteString {
  let bytes = ''
  for (const item of items) bytes += packOne(item)
  return bytes
}

export function unpack(bytes: ByteString, from: number = 0): ByteString[] {
  const items: ByteString[] = []
  let at = from
  while (at < bytes.length) {
    let length = bytes.charCodeAt(at++)
    if (length === LONG) {
      length = readU32(bytes, at)
      at += 4
    }
    items.push(bytes.slice(at, at + length))
    at += length
  }
  assert(at === bytes.length, 'a packed sequence is truncated')
  return items
}

export function packedLength(items: readonly ByteString[]): number {
  let bytes = items.length
  for (const item of items) bytes += item.length
  return bytes
}

/** The offset of the item after the one at `at`. */
export function skipPacked(bytes: ByteString, at: number): number {
  const length = bytes.charCodeAt(at)
  return length === LONG ? at + LONG_PREFIX_BYTES + readU32(bytes, at + 1) : at + 1 + length
}

export function itemAt(bytes: ByteString, at: number): ByteString {
  return bytes.slice(at + (bytes.charCodeAt(at) === LONG ? LONG_PREFIX_BYTES : 1), skipPacked(bytes, at))
}

/** The offset of `key` in a sequence of pairs, or -1. */
export function findPair(bytes: ByteString, key: ByteString): number {
  const prefixBytes = key.length < LONG ? 1 : LONG_PREFIX_BYTES
  for (let at = 0; at < bytes.length;) {
    const valueAt = skipPacked(bytes, at)
    if (valueAt - at === prefixBytes + key.length && bytes.startsWith(key, at + prefixBytes)) return at
    at = skipPacked(bytes, valueAt)
  }
  return -1
}

export function longestItem(bytes: ByteString): number {
  let longest = 0
  for (let at = 0; at < bytes.length; at = skipPacked(bytes, at)) {
    const length = bytes.charCodeAt(at)
    longest = Math.max(longest, length === LONG ? readU32(bytes, at + 1) : length)
  }
  return longest
}
