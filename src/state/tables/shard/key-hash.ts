/** Hashes and compares primary keys in their columns, without creating a string or a bigint. */

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import type { Column } from '../columns/column.ts'
import type { Key } from '../values/cells.ts'

const words = new Int32Array(2)
/** Little-endian, like all columns. */
const long = new BigInt64Array(words.buffer)

export function hashOfKey(keys: Column, at: number, seed: number): number {
  if (keys.kind === 'longs') {
    long[0] = keys.values[at] as bigint
    return mix(mix(seed, words[1] as number), words[0] as number)
  }
  if (keys.kind !== 'texts') assert.fail('a primary key is an Int64 or a VarChar')
  const { values, offsets } = keys
  const end = offsets[at + 1] as number
  let next = offsets[at] as number
  let hash = seed
  for (; next + 4 <= end; next += 4) {
    const low = (values[next] as number) | ((values[next + 1] as number) << 8)
    hash = mix(hash, low | ((values[next + 2] as number) << 16) | ((values[next + 3] as number) << 24))
  }
  // The leading 1 distinguishes keys that differ only in trailing zero bytes.
  let tail = 1
  for (; next < end; next++) tail = (tail << 8) | (values[next] as number)
  return mix(hash, tail)
}

/** With a single multiplication, the next word could cancel a difference in the top bit, whatever the seed. */
function mix(hash: number, word: number): number {
  let mixed = hash ^ word
  mixed = Math.imul(mixed ^ (mixed >>> 16), 0x7feb352d)
  mixed = Math.imul(mixed ^ (mixed >>> 15), 0x846ca68b)
  return mixed ^ (mixed >>> 16)
}

export function isSameKey(left: Column, leftAt: number, right: Column, rightAt: number): boolean {
  if (left.kind === 'longs' && right.kind === 'longs') return left.values[leftAt] === right.values[rightAt]
  assert(left.kind === 'texts' && right.kind === 'texts', 'the keys must have the same type')
  const leftStart = left.offsets[leftAt] as number
  const rightStart = right.offsets[rightAt] as number
  const length = (left.offsets[leftAt + 1] as number) - leftStart
  if (length !== (right.offsets[rightAt + 1] as number) - rightStart) return false
  for (let at = 0; at < length; at++)
    if (left.values[leftStart + at] !== right.values[rightStart + at]) return false
  return true
}

const UTF8_BYTES_PER_CHAR_MAX = 3
const textBytes = Buffer.alloc(1_024)
const ONE_LONG = { kind: 'longs', length: 1, validity: null, values: new BigInt64Array(1) } as const
const ONE_TEXT = {
  kind: 'texts',
  length: 1,
  validity: null,
  offsets: new Int32Array(2),
  values: new Uint8Array(textBytes.buffer),
} as const

/** A column whose only row is `key`. It is valid until the next call. */
export function columnOfKey(key: Key, isInteger: boolean): Column {
  if (isInteger) {
    ONE_LONG.values[0] = BigInt(key)
    return ONE_LONG
  }
  const text = key as string
  const values = text.length * UTF8_BYTES_PER_CHAR_MAX > textBytes.length ? Buffer.from(text) : null
  ONE_TEXT.offsets[1] = values?.length ?? textBytes.write(text)
  return values === null ? ONE_TEXT : { ...ONE_TEXT, values }
}
