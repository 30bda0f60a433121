/**
 * Admits the memory of a shard's reply. Only the view knows the size, so a read carries an allowance. The view answers a larger
 * read with its size instead of building it, and the read is repeated once that memory is granted.
 */

import { storageError } from '../../base/errors/errors.ts'
import { type MemoryLease, TOO_LARGE } from '../../base/memory-lease.ts'
import { UNLEASED_BYTES_MAX } from '../../base/memory-plan.ts'
import { decodedBytes } from '../../collections/view/result-size.ts'
import { aggregateBytes } from './view/aggregate-rows.ts'
import { GROUP_BYTES } from './view/count-groups.ts'
import type { ViewReply, ViewRequest } from './view-messages.ts'

/** The headroom for rows that are written while a read waits. It also bounds the number of repetitions. */
const GROWTH = 1.0625
const SIZED: ReadonlySet<ViewRequest['kind']> = new Set(['query', 'keys', 'search', 'groups', 'aggregate'])

/** Afterwards `part` of the lease holds the memory of the reply. An allowance in `request` is a gateway's, and stays in effect. */
export async function readLeased(
  lease: MemoryLease,
  part: unknown,
  request: ViewRequest,
  ask: (request: ViewRequest) => Promise<ViewReply | null>,
): Promise<ViewReply | null> {
  if (!SIZED.has(request.kind)) return ask(request)
  const { result: cost, vectorResult: vectorCost = cost } = lease.costs
  const { resultBytesMax: outerMax = Number.MAX_SAFE_INTEGER } = request
  let allowedBytes = Math.max(UNLEASED_BYTES_MAX, lease.offer(part) / cost)
  let [usedBytes, vectorBytes] = [0, 0]
  try {
    for (;;) {
      const resultBytesMax = Math.floor(Math.min(allowedBytes, outerMax))
      const reply = await ask(Object.assign({}, request, { resultBytesMax }))
      if (reply?.kind === 'refused' && reply.message.includes(TOO_LARGE))
        throw storageError('memoryExhausted', { message: reply.message })
      if (reply?.kind === 'rows' || reply?.kind === 'hits') {
        usedBytes = decodedBytes(reply.rows)
        for (const column of reply.rows.columns.values())
          if (column.kind === 'vectors') vectorBytes += column.values.length
      }
      if (reply?.kind === 'aggregates') usedBytes = aggregateBytes(reply.groups)
      if (reply?.kind === 'groups')
        for (const [value] of reply.groups)
          usedBytes += GROUP_BYTES + (typeof value === 'string' ? value.length : 0)
      if (reply?.kind !== 'needsMemory' || reply.bytes > outerMax) return reply
      allowedBytes = Math.max(allowedBytes, reply.bytes) * GROWTH
      await lease.hold(part, 0)
      // The lower cost covers gathering any rows. Unless they are mostly vectors, they may then be refused before they are decoded.
      await lease.hold(part, allowedBytes * cost, allowedBytes * ('fields' in request ? vectorCost : cost))
    }
  } finally {
    const bytes = (usedBytes - vectorBytes) * cost + vectorBytes * vectorCost
    await lease.hold(part, usedBytes > UNLEASED_BYTES_MAX ? bytes : 0)
  }
}
