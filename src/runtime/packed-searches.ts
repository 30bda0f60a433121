/**
 * Flat forms of plain searches and small results, for the messages to and from the view worker. Structured cloning pays for each
 * object, property name and buffer, so these take about half as long. All other requests and replies travel as they are.
 */
import type { ViewReply, ViewRequest } from '../server/vector/collections/view-messages.ts'
import type { Metric } from '../vector/distance/metric.ts'
import { decodeRows, rowsBytes, writeRows } from '../vector/rows-codec.ts'

type PackedSearch = [
  expression: string,
  partitions: readonly number[] | null,
  field: number,
  metric: Metric,
  queries: Uint8Array,
  queryCount: number,
  limit: number,
  expansion: number,
  fields: readonly number[],
]
/** `bytes` holds the rows, followed by their scores. */
type PackedHits = [counts: readonly number[], bytes: Uint8Array]

export type PackedRequest = ViewRequest | PackedSearch
export type PackedReply = ViewReply | PackedHits

/** The required properties of a search. One with any other, such as `sparse` or `expiry`, is not packed. */
const PLAIN_PROPERTY_COUNT = 11
/** For larger results, the additional copy costs more than packing saves. */
const PACKED_BYTES_MAX = 16 * 1024

export function packRequest(request: ViewRequest): PackedRequest {
  if (request.kind !== 'search' || Object.keys(request).length !== PLAIN_PROPERTY_COUNT) return request
  const { choice, field, metric, queries, queryCount, limit, expansion, bounds, groupBy, fields } = request
  if (choice.values.size > 0 || bounds !== null || groupBy !== null) return request
  return [choice.expression, choice.partitions, field, metric, queries, queryCount, limit, expansion, fields]
}

export function unpackRequest(packed: PackedRequest): ViewRequest {
  if (!Array.isArray(packed)) return packed
  const [expression, partitions, field, metric, queries, queryCount, limit, expansion, fields] = packed
  const choice = { expression, values: new Map(), partitions }
  return {
    kind: 'search',
    choice,
    field,
    metric,
    queries,
    queryCount,
    limit,
    expansion,
    bounds: null,
    groupBy: null,
    fields,
  }
}

export function packReply(reply: ViewReply): PackedReply {
  if (reply.kind !== 'hits') return reply
  const { counts, scores, rows } = reply
  const scoresAt = rowsBytes(rows)
  if (scoresAt > PACKED_BYTES_MAX) return reply
  const bytes = new Uint8Array(scoresAt + scores.byteLength)
  writeRows(rows, bytes, 0)
  new Float32Array(bytes.buffer, scoresAt).set(scores)
  return [counts, bytes]
}

export function unpackReply(packed: PackedReply): ViewReply {
  if (!Array.isArray(packed)) return packed
  const [counts, bytes] = packed
  const rows = decodeRows(bytes)
  const scores = new Float32Array(bytes.buffer, bytes.length - rows.count * Float32Array.BYTES_PER_ELEMENT)
  return { kind: 'hits', counts, scores, rows }
}
