/** The shard reader of one call. It charges every reply to the call's memory lease. */
import type { ByteString } from '../../../base/bytes.ts'
import type { MemoryLease } from '../../../base/memory-lease.ts'
import { readLeased } from '../leased-reads.ts'
import type { ViewReply } from '../view-messages.ts'
import type { Call } from './call.ts'

export function leasedReader(reader: Call['reader'], lease: MemoryLease): Call['reader'] {
  const attempts = new Map<ByteString, object[]>()
  return {
    nextSequence(shard) {
      // Each attempt of a write starts here, and drops the rows of the previous one.
      for (const part of attempts.get(shard) ?? []) lease.free(part)
      attempts.set(shard, [])
      return reader.nextSequence(shard)
    },
    countDeleted: (...range) => reader.countDeleted(...range),
    ask: (shard, request, ...rest) =>
      readLeased(lease, {}, request, (one) => reader.ask(shard, one, ...rest)) as Promise<ViewReply>,
    askAt(shard, request, next, signal) {
      const part = {}
      attempts.get(shard)?.push(part)
      return readLeased(lease, part, request, (one) =>
        reader.askAt(shard, one, next, signal),
      ) as Promise<ViewReply>
    },
  }
}
