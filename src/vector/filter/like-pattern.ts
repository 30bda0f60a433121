/**
 * Patterns of `like`: `%` stands for any text, `_` for one character, a backslash makes the next one mean itself. Texts are
 * matched as UTF-8, undecoded; between two `%` the first place that fits is as good as any later one, so nothing is ever
 * tried twice. At worst a row costs its length times the pattern's, which is limited.
 */
import { Buffer } from 'node:buffer'
import { FilterError } from './filter-error.ts'
import { PATTERN_BYTES_MAX } from './limits.ts'
import { hasBytesAt } from './value-sets.ts'

/** Stands for one character within a part; no byte of UTF-8. */
const ANY_CHARACTER = 0xff

/** What lies between the `%`: first and last part are bound to the text's ends. */
export type LikePattern = {
  readonly parts: readonly Uint8Array[]
  /** None has a `_`: then parts are plain bytes. */
  readonly isPlain: boolean
}

export function compilePattern(pattern: string, at: number): LikePattern {
  const bytes = Buffer.from(pattern, 'utf8')
  if (bytes.length > PATTERN_BYTES_MAX) {
    const what = `a pattern has ${bytes.length} bytes; the limit is ${PATTERN_BYTES_MAX}`
    throw new FilterError(what, at, 'use a shorter one')
  }
  // The parts are views of `bytes`, which is unescaped in place, because a filter can have millions of them.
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

/** Where the part ends that begins at `at`; -1: it does not fit there. */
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

/** Where the first fitting place ends; -1: there is none. */
function findPart(part: Uint8Array, bytes: Uint8Array, at: number, end: number): number {
  for (let from = at; from + part.length <= end; from = nextCharacter(bytes, from, end)) {
    const position = matchPart(part, bytes, from, end)
    if (position >= 0) return position
  }
  return part.length === 0 ? at : -1
}

function endsWithPart(part: Uint8Array, bytes: Uint8Array, at: number, end: number): boolean {
  // Backwards, since only there it is known how many bytes a `_` takes.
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

/** `abc%`: the most common pattern of all. Null: it is another. */
export function prefixOf({ parts, isPlain }: LikePattern): Uint8Array | null {
  const [first, second] = parts
  return isPlain && parts.length === 2 && first !== undefined && second?.length === 0 ? first : null
}

export function startsWith(bytes: Uint8Array, start: number, end: number, prefix: Uint8Array): boolean {
  return end - start >= prefix.length && hasBytesAt(bytes, start, prefix, 0, prefix.length)
}
