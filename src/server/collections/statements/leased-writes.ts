/** Admits the memory of rows that a write generates: an update's values for every match, defaults, and the space of null vectors. */

import type { ByteString } from '../../../base/bytes.ts'
import { MEMORY_COSTS, type MemoryLease } from '../../../base/memory-lease.ts'
import { UNLEASED_BYTES_MAX } from '../../../base/memory-plan.ts'

const written = new WeakMap<MemoryLease, Map<ByteString, number>>()

/** `bytes`: all that the call's current attempt writes to the shard. The memory held for its request and reads counts towards it. */
export function holdWrite(lease: MemoryLease, shard: ByteString, bytes: number): Promise<void> | null {
  if (bytes <= UNLEASED_BYTES_MAX) return null
  const byShard = (written.get(lease) ?? new Map<ByteString, number>()).set(shard, bytes)
  written.set(lease, byShard)
  const totalBytes = [...byShard.values()].reduce((sum, each) => sum + each) * MEMORY_COSTS.embedded.request
  return lease.hold(byShard, Math.max(0, totalBytes - lease.heldBeside(byShard)))
}
