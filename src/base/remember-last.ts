/** For records that are decoded again and again, by several parts of a node, and seldom change. */
import assert from 'node:assert/strict'
import type { ByteString } from './bytes.ts'

/**
 * `decode` with a memory of its last `count` results. It must depend on the bytes alone, and nobody may modify what it
 * returns. What it throws is not remembered.
 */
export function rememberLast<Value>(
  count: number,
  decode: (bytes: ByteString) => Value,
): (bytes: ByteString) => Value {
  assert(count >= 1)
  // Newest first. No map: to hash a long record costs more than to compare it with a few.
  const known: { readonly bytes: ByteString; readonly value: Value }[] = []
  return (bytes) => {
    for (const one of known) if (one.bytes === bytes) return one.value
    const value = decode(bytes)
    if (known.unshift({ bytes, value }) > count) known.pop()
    return value
  }
}
