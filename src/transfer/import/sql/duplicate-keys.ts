/**
 * Finds a duplicate among the keys of a table of any size. A `Set` of the keys would end at 2²⁴ entries, and could exhaust the heap
 * before that. This module keeps an 8-byte hash of each key outside the heap instead.
 *
 * Failure model: two keys with equal hashes are compared in a further pass, so a hash collision costs time but refuses nothing.
 */
import { utf8ToBytes } from '../../../base/bytes.ts'
import { recordHash, recordLanes } from '../../../base/hash64.ts'

const INITIAL_CAPACITY = 1_024

/** `readKeys` yields blocks of keys, and must yield the same keys on every call. Returns null if all keys are distinct. */
export async function findDuplicate(
  readKeys: () => AsyncIterable<readonly string[]>,
  hashOf: (key: string) => bigint = hashKey,
): Promise<string | null> {
  let hashes = new BigUint64Array(INITIAL_CAPACITY)
  let count = 0
  for await (const keys of readKeys())
    for (const key of keys) {
      if (count === hashes.length) hashes = new BigUint64Array(hashes.buffer.transfer(2 * hashes.byteLength))
      hashes[count++] = hashOf(key)
    }
  hashes.subarray(0, count).sort()
  for (let at = 1; at < count; at++) {
    const hash = hashes[at]
    // Examine each repeated hash once, at its second occurrence.
    if (hash !== hashes[at - 1] || hash === hashes[at - 2]) continue
    const seen = new Set<string>()
    let duplicate: string | null = null
    // Read to the end, because an abandoned query would block the caller's connection.
    for await (const keys of readKeys())
      for (const key of keys) {
        if (duplicate !== null || hashOf(key) !== hash) continue
        if (seen.has(key)) duplicate = key
        seen.add(key)
      }
    if (duplicate !== null) return duplicate
  }
  return null
}

function hashKey(key: string): bigint {
  recordHash(utf8ToBytes(key), '')
  return (BigInt(recordLanes[0] as number) << 32n) | BigInt(recordLanes[1] as number)
}
