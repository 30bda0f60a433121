/** Stream IDs as 16 bytes, ms:u64 sequence:u64, so that byte order is ID order. */
import type { ByteString } from '../../../../base/bytes.ts'
import { readU32, u32Bytes, u64Bytes } from '../../record-keys.ts'
import { error } from '../../reply.ts'
import { fail } from '../aggregate/control-flow.ts'

export type StreamId = ByteString

export const ID_BYTES = 16
const LOWEST = '\0'.repeat(8)
const HIGHEST = '\xff'.repeat(8)
export const MIN_ID: StreamId = LOWEST + LOWEST
export const MAX_ID: StreamId = HIGHEST + HIGHEST

export const INVALID_ID = error('ERR Invalid stream ID specified as stream command argument')
const INVALID_START = error('ERR invalid start ID for the interval')
const INVALID_END = error('ERR invalid end ID for the interval')
const ID_TEXT_MAX = 127
const UNSIGNED = /^[ \t-\r]*(?:\+?\d+|-0+)$/
const SAFE_DIGITS = 15

/** The ID at the start of a tree element. */
export function idOf(item: ByteString): StreamId {
  return item.slice(0, ID_BYTES)
}

export function makeId(ms: number, sequence: number): StreamId {
  return u64Bytes(ms) + u64Bytes(sequence)
}

export function sameMillisecond(one: StreamId, other: StreamId): boolean {
  return one.slice(0, 8) === other.slice(0, 8)
}

/** Also accepts a tree element that starts with an ID. */
export function formatId(id: StreamId): ByteString {
  return `${formatPart(id, 0)}-${formatPart(id, 8)}`
}

/** `ms` or `ms-sequence`; null for anything else. */
export function tryParseId(text: ByteString, missingSequence: ByteString = LOWEST): StreamId | null {
  if (text.length > ID_TEXT_MAX) return null
  const dash = text.indexOf('-')
  const ms = parsePart(dash < 0 ? text : text.slice(0, dash))
  const sequence = dash < 0 ? missingSequence : parsePart(text.slice(dash + 1))
  return ms === null || sequence === null ? null : ms + sequence
}

export function parseId(text: ByteString): StreamId {
  return tryParseId(text) ?? fail(INVALID_ID)
}

/** As `parseId`, and also `-` and `+`. */
export function parseEdgeId(text: ByteString, missingSequence: ByteString = LOWEST): StreamId {
  if (text === '-' || text === '+') return text === '-' ? MIN_ID : MAX_ID
  return tryParseId(text, missingSequence) ?? fail(INVALID_ID)
}

/** The first ID of an interval; `(` excludes the given one. */
export function parseStart(text: ByteString): StreamId {
  return isExclusive(text) ? (stepId(parseId(text.slice(1)), 1) ?? fail(INVALID_START)) : parseEdgeId(text)
}

/** The last ID of an interval. */
export function parseEnd(text: ByteString): StreamId {
  if (!isExclusive(text)) return parseEdgeId(text, HIGHEST)
  return stepId(tryParseId(text.slice(1), HIGHEST) ?? fail(INVALID_ID), -1) ?? fail(INVALID_END)
}

/** The next or previous ID; null if there is none. */
export function stepId(id: StreamId, step: 1 | -1): StreamId | null {
  const [carry, wrapped] = step === 1 ? ['\xff', '\0'] : ['\0', '\xff']
  let at = ID_BYTES - 1
  while (at >= 0 && id[at] === carry) at--
  if (at < 0) return null
  return id.slice(0, at) + String.fromCharCode(id.charCodeAt(at) + step) + wrapped.repeat(ID_BYTES - 1 - at)
}

function isExclusive(text: ByteString): boolean {
  return text.length > 1 && text.startsWith('(')
}

function parsePart(text: ByteString): ByteString | null {
  if (!UNSIGNED.test(text)) return null
  if (text.length <= SAFE_DIGITS) return u64Bytes(Math.abs(Number(text)))
  const value = BigInt(text)
  return value >> 64n === 0n ? u32Bytes(Number(value >> 32n)) + u32Bytes(Number(value & 0xffff_ffffn)) : null
}

function formatPart(id: StreamId, at: number): string {
  const [high, low] = [readU32(id, at), readU32(id, at + 4)]
  const value = high * 2 ** 32 + low
  return String(Number.isSafeInteger(value) ? value : (BigInt(high) << 32n) | BigInt(low))
}
