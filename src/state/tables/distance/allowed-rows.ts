/**
 * Iterates over a row bitmap 32 rows at a time, so that the cost of a selective filter depends mostly on its number of
 * matches. It assumes a little-endian host, like WebAssembly memory; Node supports SIMD only on such hosts.
 */
import assert from 'node:assert/strict'

/** The bitmap of `count` rows as 32-bit words. It is copied only if it is unaligned or too short. */
export function toWords(bitmap: Uint8Array, count: number): Uint32Array {
  assert(bitmap.length * 8 >= count, `a bitmap of ${bitmap.length} bytes for ${count} rows`)
  const words = Math.ceil(count / 32)
  if (bitmap.byteOffset % 4 === 0 && bitmap.length >= words * 4)
    return new Uint32Array(bitmap.buffer, bitmap.byteOffset, words)
  const copy = new Uint8Array(words * 4)
  copy.set(bitmap.subarray(0, copy.length))
  return new Uint32Array(copy.buffer)
}

export function hasBit(bitmap: Uint8Array, row: number): boolean {
  return ((bitmap[row >>> 3] as number) & (1 << (row & 7))) !== 0
}

/** Writes the set rows of [first, end) to `into`, counted from `first`; returns how many there are. */
export function collectAllowed(words: Uint32Array, first: number, end: number, into: Uint32Array): number {
  let count = 0
  for (let word = first >>> 5; word << 5 < end; word++) {
    let bits = words[word] as number
    if (bits === 0) continue
    const start = word << 5
    if (start < first) bits &= -1 << (first - start)
    if (start + 32 > end) bits &= -1 >>> (start + 32 - end)
    while (bits !== 0) {
      into[count++] = start + 31 - Math.clz32(bits & -bits) - first
      bits &= bits - 1
    }
  }
  return count
}
