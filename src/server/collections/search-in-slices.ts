/**
 * Runs a search with many query vectors in slices, so that other reads can run in between. Each slice sees at
 * least the batches applied before the search began.
 */
import { rowsBytes } from '../../collections/rows-codec.ts'
import { mergePlans } from '../../collections/view/read-plan.ts'
import { decodedBytes, refusalOf } from '../../collections/view/result-size.ts'
import { joinHits } from './merge-replies.ts'
import type { Hits, ViewReply, ViewRequest } from './view-messages.ts'

type Search = Extract<ViewRequest, { readonly kind: 'search' }>

/** The number of query vectors per slice. An exhaustive scan can take 100 ms per query. */
const SLICE_QUERIES = 8

export function isLongSearch(request: ViewRequest): request is Search {
  return request.kind === 'search' && request.queryCount > SLICE_QUERIES
}

export async function searchInSlices(
  request: Search,
  ask: (slice: Search) => Promise<ViewReply>,
): Promise<ViewReply> {
  const { queryCount, resultBytesMax = Number.POSITIVE_INFINITY } = request
  const parts: (Hits & ViewReply)[] = []
  let [rowCount, bytes, heldBytes] = [0, 0, 0]
  for (let from = 0; from < queryCount; from += SLICE_QUERIES) {
    const to = Math.min(queryCount, from + SLICE_QUERIES)
    const reply = await ask(sliceOf(request, from, to))
    if (reply.kind !== 'hits' && reply.kind !== 'needsMemory') return reply
    heldBytes += reply.kind === 'hits' ? decodedBytes(reply.rows) : reply.bytes
    // Ask for the memory of all slices, so that the search is repeated only once.
    if (reply.kind !== 'hits' || heldBytes > resultBytesMax)
      return { kind: 'needsMemory', bytes: Math.ceil((heldBytes * queryCount) / to) }
    parts.push(reply)
    rowCount += reply.rows.count
    bytes += rowsBytes(reply.rows)
    // Each slice was checked against the size limit alone, so check the combined reply too.
    const message = refusalOf(rowCount, bytes)
    if (message !== null) return { kind: 'refused', message }
  }
  const plans = parts.flatMap(({ plan }) => plan ?? [])
  return { kind: 'hits', ...joinHits(parts), ...(plans.length > 0 && { plan: mergePlans(plans) }) }
}

/** Copies the queries, because sending a view to a thread would copy its whole buffer. */
function sliceOf(request: Search, from: number, to: number): Search {
  const { queries, queryCount, sparse } = request
  const offsetOf = (query: number): number => sparse?.offsets[query] ?? (query * queries.length) / queryCount
  const start = offsetOf(from)
  const slice = {
    ...request,
    queries: new Uint8Array(queries.subarray(start, offsetOf(to))),
    queryCount: to - from,
  }
  if (sparse === undefined) return slice
  return {
    ...slice,
    sparse: { ...sparse, offsets: sparse.offsets.slice(from, to + 1).map((at) => at - start) },
  }
}
