/**
 * `like` patterns: `%` matches any text, `_` one character, and a backslash escapes the next character. Texts
 * are matched as undecoded UTF-8. Between two `%` the first match is as good as any later one, so there is no
 * backtracking. The worst case per row is its length times the pattern's, which is limited.
 */
import { Buffer } from 'node:buffer'
import { FilterError } from './filter-error.ts'
import { PATTERN_BYTES_MAX } from './limits.ts'

/** Represents `_` within a part. This byte never occurs in UTF-8. */
const ANY_CHARACTER = 0xff

/** The parts between the `%` signs. The first and last are anchored to the ends of the text. */
export type LikePattern = {
  readonly parts: readonly Uint8Array[]
  /** No part contains `_`, so all parts are literal bytes. */
  readonly isPlain: boolean
}

export function compilePattern(pattern: string, at: number): LikePattern {
  const bytes = Buffer.from(pattern, 'utf8')
  if (bytes.length > PATTERN_BYTES_MAX) {
    const what = `a pattern has ${bytes.length} bytes; the limit is ${PATTERN_BYTES_MAX}`
    throw new FilterError(what, at, 'use a shorter one')
  }
  // Unescape `bytes` in place and make the parts views of it, because a filter can have millions of parts.
  const parts: Uint8Array[] = []
  const { buffer, byteOffset } = bytes
  let [start, end, isPlain] = [0, 0, true]
  for (let index = 0; index < bytes.length; index++) {
    const byte = bytes[index] as number
    if (byte === 0x25) {
      // `%%` means the same as `%`.
      if (end > start || parts.length === 0)
        parts.push(new Uint8Array(buffer, byteOffset + start, end - start))
      start = end
    } else if (byte === 0x5f) {
      bytes[end++] = ANY_CHARACTER
      isPlain = false
    } else bytes[end++] = byte === 0x5c && index + 1 < bytes.length ? (bytes[++index] as number) : byte
  }
  parts.push(new Uint8Array(buffer, byteOffset + start, end - start))
  return { parts, isPlain }
}

export function matchesPattern(pattern: LikePattern, bytes: Uint8Array, start: number, end: number): boolean {
  const { parts } = pattern
  const first = parts[0] as Uint8Array
  const last = parts.length - 1
  let at = matchPart(first, bytes, start, end)
  if (last === 0) return at === end
  for (let index = 1; index < last && at >= 0; index++) {
    at = findPart(parts[index] as Uint8Array, bytes, at, end)
  }
  return at >= 0 && endsWithPart(parts[last] as Uint8Array, bytes, at, end)
}

/** Matches the part at `at`. Returns the end of the match, or -1. */
function matchPart(part: Uint8Array, bytes: Uint8Array, at: number, end: number): number {
  let position = at
  for (let index = 0; index < part.length; index++) {
    if (position >= end) return -1
    const wanted = part[index] as number
    if (wanted === ANY_CHARACTER) position = nextCharacter(bytes, position, end)
    else if (bytes[position++] !== wanted) return -1
  }
  return position
}

/** Returns the end of the part's first match, or -1. */
function findPart(part: Uint8Array, bytes: Uint8Array, at: number, end: number): number {
  for (let from = at; from + part.length <= end; from = nextCharacter(bytes, from, end)) {
    const position = matchPart(part, bytes, from, end)
    if (position >= 0) return position
  }
  return part.length === 0 ? at : -1
}

function endsWithPart(part: Uint8Array, bytes: Uint8Array, at: number, end: number): boolean {
  // Match backwards, because the byte length of a `_` is not known in advance.
  let position = end
  for (let index = part.length - 1; index >= 0; index--) {
    if (position <= at) return false
    position--
    const wanted = part[index] as number
    if (wanted === ANY_CHARACTER) {
      while (position > at && isContinuation(bytes[position] as number)) position--
    } else if (bytes[position] !== wanted) return false
  }
  return true
}

function nextCharacter(bytes: Uint8Array, at: number, end: number): number {
  let next = at + 1
  while (next < end && isContinuation(bytes[next] as number)) next++
  return next
}

function isContinuation(byte: number): boolean {
  return (byte & 0xc0) === 0x80
}

/** The prefix of a pattern of the most common form, `abc%`; null for any other form. */
export function prefixOf({ parts, isPlain }: LikePattern): Uint8Array | null {
  const [first, second] = parts
  return isPlain && parts.length === 2 && first !== undefined && second?.length === 0 ? first : null
}

/** The bytes with which every match starts. */
export function literalStartOf({ parts }: LikePattern): Uint8Array {
  const first = parts[0] as Uint8Array
  const wildcard = first.indexOf(ANY_CHARACTER)
  return wildcard < 0 ? first : first.subarray(0, wildcard)
}
