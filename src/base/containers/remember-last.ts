/** A small cache for rarely changing records that several parts of a node decode repeatedly. */
import assert from 'node:assert/strict'
import type { ByteString } from '../bytes.ts'

/**
 * Memoizes the last `count` results of `decode`, which must depend only on the bytes. Callers must not modify
 * the results. Exceptions are not cached.
 */
export function rememberLast<Value>(
  count: number,
  decode: (bytes: ByteString) => Value,
): (bytes: ByteString) => Value {
  assert(count >= 1)
  // Newest first. Comparing a long record with a few others is cheaper than hashing it for a Map.
  const known: { readonly bytes: ByteString; readonly value: Value }[] = []
  return (bytes) => {
    for (const one of known) if (one.bytes === bytes) return one.value
    const value = decode(bytes)
    if (known.unshift({ bytes, value }) > count) known.pop()
    return value
  }
}
