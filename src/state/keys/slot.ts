/**
 * The slot of a key, and its position within the slot. `hashKey` may never change: it is part of every record key on disk and
 * of SCAN's cursors.
 */
import type { ByteString } from '../../base/bytes.ts'

export { slotOf } from '../../base/key-slot.ts'

/** 32 well-mixed bits of the whole key, so that the keys of a slot (or of one tag) spread evenly. */
export function hashKey(key: ByteString): number {
  let hash = 0x811c_9dc5 ^ key.length
  for (let index = 0; index < key.length; index++) {
    hash = Math.imul(hash ^ key.charCodeAt(index), 0x0100_0193)
  }
  hash = Math.imul(hash ^ (hash >>> 16), 0x7feb_352d)
  hash = Math.imul(hash ^ (hash >>> 15), 0x846c_a68b)
  return (hash ^ (hash >>> 16)) >>> 0
}
