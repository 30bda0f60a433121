/**
 * Buckets: the slots of sharded tables (docs/internals/formats/moving-slots.md#buckets). They lie above the key slots, so they
 * replicate and migrate like any slot, but no Redis key hashes to one. These constants are part of record keys on disk.
 */
import type { ByteString } from './bytes.ts'
import type { Slot } from './ids.ts'
import { slotOf } from './key-slot.ts'

export const BUCKET_COUNT = 16
export const FIRST_BUCKET_SLOT = 0x5000
/** The exclusive upper bound of all slot numbers. */
export const SLOT_END: number = FIRST_BUCKET_SLOT + BUCKET_COUNT

/**
 * Added to the ID of a table whose shard N is in bucket N. A data group has no catalog, so the shard ID alone must
 * determine the slot.
 */
export const BUCKETED_ID_OFFSET: number = 2 ** 40
/** The leading bytes of such an ID as a big-endian u64. */
const BUCKETED_SHARD_PREFIX = '\x00\x00\x01'

export function isBucketSlot(slot: number): boolean {
  return slot >= FIRST_BUCKET_SLOT && slot < SLOT_END
}

export function isBucketed(tableId: number): boolean {
  return tableId >= BUCKETED_ID_OFFSET
}

/** The value that the catalog's ID counter had when it allocated this table ID. */
export function serialOf(tableId: number): number {
  return tableId % BUCKETED_ID_OFFSET
}

export function isBucketShard(shard: ByteString): boolean {
  return shard.startsWith(BUCKETED_SHARD_PREFIX)
}

/** A write looks up the slot of each of its shards several times. */
const knownSlots = new Map<ByteString, Slot>()
const KNOWN_SLOTS_MAX = 4_096

export function slotOfShard(shard: ByteString): Slot {
  const known = knownSlots.get(shard)
  if (known !== undefined) return known
  const bucket = shard.charCodeAt(shard.length - 1) % BUCKET_COUNT
  const slot = isBucketShard(shard) ? ((FIRST_BUCKET_SLOT + bucket) as Slot) : slotOf(shard)
  if (knownSlots.size === KNOWN_SLOTS_MAX) knownSlots.clear()
  knownSlots.set(shard, slot)
  return slot
}
