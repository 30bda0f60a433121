/**
 * Admits the memory of a shard's reply. Only the view knows the size, so a read carries an allowance. The view answers a larger
 * read with its size instead of building it, and the read is repeated once that memory is granted.
 */

import { storageError } from '../../../base/errors/errors.ts'
import { hasMarker } from '../../../base/errors/reply-markers.ts'
import { type MemoryLease } from '../../../base/memory-lease.ts'
import { UNLEASED_BYTES_MAX } from '../../../base/memory-plan.ts'
import type { Rows } from '../../../state/tables/columns/column.ts'
import { decodeRows } from '../../../state/tables/columns/rows-codec.ts'
import { aggregateBytes, GROUP_BYTES } from '../../../state/tables/view/group-table.ts'
import { decodedBytes, VALUE_BYTES } from '../../../state/tables/view/result-size.ts'
import type { ViewReply, ViewRequest } from '../../views/view-messages.ts'

/** The headroom for rows that are written while a read waits. It also bounds the number of repetitions. */
const GROWTH = 1.0625
const SIZED: ReadonlySet<ViewRequest['kind']> = new Set([
  'query',
  'keys',
  'search',
  'groups',
  'aggregate',
  'program',
  'round',
  'forwarded',
])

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
  const isForExecutor = request.kind === 'program' || request.kind === 'round' || request.kind === 'forwarded'
  let allowedBytes = Math.max(UNLEASED_BYTES_MAX, lease.offer(part) / cost)
  let usedBytes = 0
  let vectorBytes = 0
  try {
    for (;;) {
      const resultBytesMax = Math.floor(Math.min(allowedBytes, outerMax))
      // The shards of a read share its request, unless that is for the executor.
      const own: { resultBytesMax?: number } = isForExecutor ? request : Object.assign({}, request)
      own.resultBytesMax = resultBytesMax
      const reply = await ask(own as ViewRequest)
      if (reply?.kind === 'answered') {
        if (reply.related !== undefined) usedBytes = reply.result.length
        return reply
      }
      if (reply?.kind === 'refused' && hasMarker(reply.message, 'tooLarge'))
        throw storageError('memoryExhausted', { message: reply.message })
      for (const rows of reply === null ? [] : rowsIn(reply)) {
        usedBytes += decodedBytes(rows)
        for (const column of rows.columns.values())
          if (column.kind === 'vectors') vectorBytes += column.values.length
      }
      if (reply?.kind === 'executed' || reply?.kind === 'written')
        usedBytes = Math.max(usedBytes, reply.bytes)
      if (reply?.kind === 'aggregates') usedBytes = aggregateBytes(reply.groups)
      if (reply?.kind === 'groups')
        for (const [value] of reply.groups)
          usedBytes += GROUP_BYTES + (typeof value === 'string' ? value.length : 0)
      if (reply?.kind !== 'needsMemory' || reply.bytes > outerMax) return reply
      allowedBytes = Math.max(allowedBytes, reply.bytes) * GROWTH
      await lease.hold(part, 0)
      // The lower cost covers gathering any rows. Unless they are mostly vectors, they may then be refused before they are decoded.
      await lease.hold(
        part,
        allowedBytes * cost,
        allowedBytes * ('fields' in request || isForExecutor ? vectorCost : cost),
      )
    }
  } finally {
    const bytes = (usedBytes - vectorBytes) * cost + vectorBytes * vectorCost
    const granted = lease.hold(part, usedBytes > UNLEASED_BYTES_MAX && !request.isSkipped ? bytes : 0)
    if (granted !== null) await granted
  }
}

function rowsIn(reply: ViewReply): readonly Rows[] {
  if (reply.kind !== 'executed') return 'rows' in reply ? [reply.rows] : []
  // Smaller rows stay below `UNLEASED_BYTES_MAX` once they are decoded.
  return reply.encoded
    .filter((bytes) => (bytes?.length ?? 0) > UNLEASED_BYTES_MAX / VALUE_BYTES)
    .map((bytes) => decodeRows(bytes as Uint8Array))
}
