/** Encodes values as index keys: byte strings that sort like the values. A string is its own key. */
import { kindOf } from '../columns/column.ts'
import { DataType, type Field } from '../columns/schema.ts'
import type { Form } from '../filter/plan.ts'

export type KeyType = Form | 'json'

export const NUMBER_BYTES = 8
/** A longer key is truncated, so that neither an index nor a comparison grows with the values. */
export const KEY_BYTES_MAX = 256

/**
 * The first byte of a JSON value's key. Types sort as in `compareOrderValues`, where a list or an object (`container`) counts as
 * null. A null or missing value has the empty key. The tag of a list's item is `item` plus the tag of its type.
 */
export const JsonTag = { container: 0, boolean: 1, number: 2, text: 3, item: 4 } as const

/** For an array, the type of its items' keys. */
export function keyTypeOf({ type, elementType }: Field): KeyType {
  if (type === DataType.json) return 'json'
  const kind = kindOf(elementType ?? type)
  return kind === 'texts' || kind === 'longs' ? kind : 'doubles'
}

const SIGN = 1 << 31
const words = new Int32Array(2)
const double = new Float64Array(words.buffer)
const long = new BigInt64Array(words.buffer)

export function writeLong(value: bigint, bytes: Uint8Array, at: number): void {
  long[0] = value
  writeWords((words[1] as number) ^ SIGN, words[0] as number, bytes, at)
}

export function writeDouble(value: number, bytes: Uint8Array, at: number): void {
  // Adding 0 normalises -0.
  double[0] = value + 0
  // Invert a negative number, because its bits grow with its magnitude.
  const mask = (words[1] as number) >> 31
  writeWords((words[1] as number) ^ (mask | SIGN), (words[0] as number) ^ mask, bytes, at)
}

function writeWords(high: number, low: number, bytes: Uint8Array, at: number): void {
  for (let byte = 0; byte < 4; byte++) {
    bytes[at + byte] = high >>> (24 - 8 * byte)
    bytes[at + 4 + byte] = low >>> (24 - 8 * byte)
  }
}
