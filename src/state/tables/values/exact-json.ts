/** JSON that keeps 64-bit integers exact: those beyond 2^53 are bigints in memory and plain numbers in the text. */
import { isTypedArray } from 'node:util/types'
import { parseWithIntegers, stringifyJson } from './deep-json.ts'

const { rawJSON } = JSON as unknown as { rawJSON: (text: string) => unknown }
const DEPTH_MAX = 128
/**
 * The maximum number of digits in an integer, equal to the size limit of a JSON field. Converting millions of digits would
 * take minutes.
 */
export const DIGITS_MAX = 65_536

/** Throws a `SyntaxError`. A reviver is ten times slower, so only a text with a large integer is parsed with one. */
export function parseExactJson(text: string, { isAnyDepth = false } = {}): unknown {
  const value: unknown = JSON.parse(text)
  return hasLargeInteger(value, 0, isAnyDepth) ? parseWithIntegers(text, parseInteger) : value
}

/** Throws a `TypeError` for NaN and the infinities, which `JSON.stringify` would turn into null. */
export function stringifyExactJson(value: unknown): string {
  return stringifyJson(value, (_key: string, item: unknown) => toExactItem(item))
}

/** The replacer of `stringifyExactJson`. */
export function toExactItem(item: unknown): unknown {
  if (typeof item === 'bigint') return rawJSON(String(item))
  if (typeof item !== 'number') return isTypedArray(item) ? [...item] : item
  if (!Number.isFinite(item)) throw new TypeError(`JSON cannot hold ${item}`)
  // The exponent distinguishes a large double from an integer.
  return isLargeInteger(item) ? rawJSON(item.toExponential()) : item
}

/** Serializes as `null`, but is not taken for a missing value. */
export const JSON_NULL: unknown = rawJSON('null')

export function isJsonObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !isTypedArray(value)
}

function parseInteger(digits: string): number | bigint {
  if (digits.length > DIGITS_MAX) throw new SyntaxError(`an integer has more than ${DIGITS_MAX} digits`)
  return narrow(BigInt(digits))
}

function isLargeInteger(value: unknown): boolean {
  return typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER
}

/** With `isAnyDepth`, a value that is too deep to search is assumed to have one. */
function hasLargeInteger(value: unknown, depth: number, isAnyDepth: boolean): boolean {
  if (typeof value !== 'object' || value === null) return isLargeInteger(value)
  if (depth >= DEPTH_MAX && isAnyDepth) return true
  if (depth >= DEPTH_MAX) throw new SyntaxError(`JSON is nested more than ${DEPTH_MAX} levels deep`)
  let isFound = false
  for (const item of Array.isArray(value) ? value : Object.values(value))
    if (typeof item === 'object' ? hasLargeInteger(item, depth + 1, isAnyDepth) : isLargeInteger(item))
      isFound = true
  return isFound
}

/** Returns a number if the integer is safe. */
export function narrow(value: bigint): number | bigint {
  const number = Number(value)
  return Number.isSafeInteger(number) ? number : value
}

/** A reviver is ten times slower, so only a text that may hold a large integer is parsed with one. */
export function parseStoredJson(text: string): unknown {
  if (text === '') return null
  if (!/(?<![\d.])\d{16}/.test(text)) return JSON.parse(text)
  return parseWithIntegers(text, (digits) => narrow(BigInt(digits)))
}
