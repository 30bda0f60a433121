/** Bit operations on strings. Bit 0 is the most significant bit of the first byte. */
import type { ByteString } from '../../../../base/bytes.ts'
import { parseInteger } from '../../numbers/integers.ts'
import { type ErrorReply, error } from '../../reply.ts'
import { paddedBytes } from '../string/string-view.ts'

/**
 * The exclusive limit of a bit offset, from Redis' maximum string size of 512 MiB. The value size limit is checked when a
 * command writes.
 */
const OFFSET_END = 2 ** 32
const BAD_OFFSET = error('ERR bit offset is not an integer or out of range')

/** With a field `width`, `#n` means the n-th field. */
export function parseBitOffset(text: ByteString, width = 0): number | ErrorReply {
  const isScaled = width > 0 && text.startsWith('#')
  const number = parseInteger(isScaled ? text.slice(1) : text)
  const offset = Number(number ?? -1) * (isScaled ? width : 1)
  return offset >= 0 && offset < OFFSET_END ? offset : BAD_OFFSET
}

/** The bit at `offset`, or 0 beyond the end of the string. */
export function bitAt(value: ByteString, offset: number): number {
  return (value.charCodeAt(offset >>> 3) >>> (7 - (offset & 7))) & 1
}

/** `value` as words, padded with zeros to at least `bytes`. */
export function wordsOf(value: ByteString, bytes = value.length): Int32Array {
  const words = Math.ceil(bytes / 4)
  return new Int32Array(paddedBytes(value, words * 4).buffer, 0, words)
}

/** Counts the set bits from `first` to `last`, inclusive. */
export function countBits(value: ByteString, first: number, last: number): number {
  const words = wordsOf(value.slice(first >>> 3, (last >>> 3) + 1))
  let count = 0
  for (let at = 0; at < words.length; at++) count += countInWord(words[at] as number)
  for (let offset = first - (first & 7); offset < first; offset++) count -= bitAt(value, offset)
  for (let offset = last + 1; (offset & 7) !== 0; offset++) count -= bitAt(value, offset)
  return count
}

function countInWord(word: number): number {
  const pairs = word - ((word >>> 1) & 0x5555_5555)
  const nibbles = (pairs & 0x3333_3333) + ((pairs >>> 2) & 0x3333_3333)
  return Math.imul((nibbles + (nibbles >>> 4)) & 0x0f0f_0f0f, 0x0101_0101) >>> 24
}

/** The first offset from `first` to `last` that holds `bit`, or -1. */
export function findBit(value: ByteString, bit: number, first: number, last: number): number {
  const skipped = bit === 1 ? 0 : 0xff
  for (let offset = first; offset <= last;) {
    if (value.charCodeAt(offset >>> 3) === skipped) offset += 8 - (offset & 7)
    else if (bitAt(value, offset) === bit) return offset
    else offset += 1
  }
  return -1
}
