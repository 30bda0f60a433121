/** Doubles as Redis 7.2 parses and prints them. */
import type { ByteString } from '../../../../base/bytes.ts'
import { formatDouble } from '../../../../base/display/format-double.ts'
import type { DoubleReply } from '../../reply.ts'

const DECIMAL = /^[+-]?(\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i
const HEXADECIMAL = /^[+-]?0x(?=\.?[\da-f])([\da-f]*)(?:\.([\da-f]*))?(?:p([+-]?\d+))?$/i
const INFINITY = /^[+-]?inf(?:inity)?$/i

/** Null for NaN, for surrounding spaces, and for a number that overflows or underflows. */
export function parseDouble(text: ByteString): number | null {
  const value = parseUnbounded(text)
  if (value === null || (value !== 0 && Number.isFinite(value))) return value
  if (value !== 0) return INFINITY.test(text) ? value : null
  return /[1-9]/.test(DECIMAL.exec(text)?.[1] ?? '') ? null : value
}

/** C's `strtod` on the whole text: out-of-range numbers become infinity or zero. */
export function parseUnbounded(text: ByteString): number | null {
  if (DECIMAL.test(text)) return Number(text)
  const sign = text.startsWith('-') ? -1 : 1
  if (INFINITY.test(text)) return sign * Number.POSITIVE_INFINITY
  const match = HEXADECIMAL.exec(text)
  if (match === null) return null
  const [, whole = '', fraction = '', exponent = '0'] = match
  const value = sign * Number.parseInt(whole + fraction, 16) * 2 ** (Number(exponent) - 4 * fraction.length)
  return Number.isNaN(value) ? null : value
}

/**
 * Parses as leniently as a bare `strtod`, which Redis uses for bounds and weights: leading spaces and empty text are
 * accepted, and a NUL ends the text.
 */
export function parseLenient(text: ByteString, parse: typeof parseDouble = parseUnbounded): number | null {
  const [beforeNul = ''] = text.split('\0', 1)
  return beforeNul === '' ? 0 : parse(beforeNul.replace(/^[ \t-\r]+/, ''))
}

export function doubleReply(value: number): DoubleReply {
  return { kind: 'double', text: formatDouble(value) }
}
