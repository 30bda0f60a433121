/** The shard reader of one call. It charges every reply to the call's memory lease. */
import type { ByteString } from '../../../base/bytes.ts'
import type { MemoryLease } from '../../../base/memory-lease.ts'
import { readLeased } from '../collections/leased-reads.ts'
import type { ViewReply } from '../collections/view-messages.ts'
import type { Call } from './call.ts'

export function leasedReader(reader: Call['reader'], lease: MemoryLease): Call['reader'] {
  const attempts = new Map<ByteString, { readonly next: number; readonly parts: object[] }>()
  return {
    nextSequence: (shard) => reader.nextSequence(shard),
    countDeleted: (...range) => reader.countDeleted(...range),
    ask: (shard, request, ...rest) =>
      readLeased(lease, {}, request, (one) => reader.ask(shard, one, ...rest)) as Promise<ViewReply>,
    askAt(shard, request, next, signal) {
      // A write that conflicts reads again at a later sequence, and drops the rows of its previous attempt.
      let attempt = attempts.get(shard)
      if (attempt === undefined || attempt.next < next) {
        for (const part of attempt?.parts ?? []) lease.free(part)
        attempt = { next, parts: [] }
        attempts.set(shard, attempt)
      }
      const part = {}
      attempt.parts.push(part)
      return readLeased(lease, part, request, (one) =>
        reader.askAt(shard, one, next, signal),
      ) as Promise<ViewReply>
    },
  }
}
