/**
 * Shared memory that carries plain searches to the view worker, and their hits back. A message then carries only slot
 * numbers, which avoids the cost of structured cloning for every object, property name and buffer. Other requests and large
 * results travel as messages.
 *
 * A slot belongs to one thread at a time. The message with its number transfers ownership, and orders the memory accesses of
 * the two threads.
 *
 *   search   f64 × 9: see `writeSearch`; the query vectors; u32 field IDs; the shard (Latin-1); the filter (UTF-16)
 *   hits     f64: length of the rest; rows (vector/rows-codec.ts); f32 scores
 */
import { Buffer } from 'node:buffer'
import type { ByteString } from '../base/bytes.ts'
import type { Read } from '../server/vector/collections/view/view-host.ts'
import type { ViewReply, ViewRequest } from '../server/vector/collections/view-messages.ts'
import { METRICS, type Metric } from '../vector/distance/metric.ts'
import { decodeRows, rowsBytes, writeRows } from '../vector/rows-codec.ts'

/** The number of slots. Unused slots cost no memory, because only the pages that searches have used are resident. */
const SLOT_COUNT = 64
const SLOT_BYTES = 64 * 1024
const HEADER_NUMBERS = 9
const HEADER_BYTES = HEADER_NUMBERS * Float64Array.BYTES_PER_ELEMENT
const NO_VALUES = new Map<string, never>()

export class SearchSlots {
  readonly buffer: SharedArrayBuffer
  readonly #bytes: Buffer
  readonly #numbers: Float64Array

  constructor(buffer: SharedArrayBuffer = new SharedArrayBuffer(SLOT_COUNT * SLOT_BYTES)) {
    this.buffer = buffer
    this.#bytes = Buffer.from(buffer)
    this.#numbers = new Float64Array(buffer)
  }

  /** Returns false if the request is not a plain search or does not fit in the slot. */
  writeSearch(slot: number, shard: ByteString, request: ViewRequest, sinceSeconds: number): boolean {
    if (slot >= SLOT_COUNT || !isPlain(request)) return false
    const {
      choice: { expression },
      queries,
      fields,
    } = request
    const metric = (METRICS as readonly Metric[]).indexOf(request.metric)
    const size = HEADER_BYTES + queries.length + 4 * fields.length + shard.length + 2 * expression.length
    if (size > SLOT_BYTES || metric < 0) return false
    const bytes = this.#bytes
    const numbers = this.#numbers
    let at = (slot * SLOT_BYTES) / Float64Array.BYTES_PER_ELEMENT
    numbers[at++] = sinceSeconds
    numbers[at++] = request.field
    numbers[at++] = metric
    numbers[at++] = request.limit
    numbers[at++] = request.expansion
    numbers[at++] = queries.length
    numbers[at++] = fields.length
    numbers[at++] = shard.length
    numbers[at] = expression.length
    at = slot * SLOT_BYTES + HEADER_BYTES
    bytes.set(queries, at)
    at += queries.length
    for (const id of fields) at = bytes.writeUInt32LE(id, at)
    at += bytes.write(shard, at, 'latin1')
    if (expression !== '') bytes.write(expression, at, 'utf16le')
    return true
  }

  /** The query vector is a view of the slot, and is valid until `writeHits`. */
  readSearch(slot: number, checkCancelled: () => void): Read {
    const bytes = this.#bytes
    let next = (slot * SLOT_BYTES) / Float64Array.BYTES_PER_ELEMENT
    const number = (): number => this.#numbers[next++] as number
    const sinceSeconds = number()
    const field = number()
    const metric = METRICS[number()] as Metric
    const limit = number()
    const expansion = number()
    const queries = new Uint8Array(this.buffer, slot * SLOT_BYTES + HEADER_BYTES, number())
    let at = queries.byteOffset + queries.length
    const fields: number[] = []
    for (let left = number(); left > 0; left--, at += 4) fields.push(bytes.readUInt32LE(at))
    const shard = bytes.toString('latin1', at, at + number())
    at += shard.length
    const expression = bytes.toString('utf16le', at, at + 2 * number())
    const choice = { expression, values: NO_VALUES, partitions: null }
    const request = {
      kind: 'search',
      choice,
      field,
      metric,
      queries,
      queryCount: 1,
      limit,
      expansion,
      bounds: null,
      groupBy: null,
      fields,
    } as const
    return { shard, request, sinceSeconds, checkCancelled }
  }

  /** Returns false if the reply is not a plain list of hits or does not fit in the slot. */
  writeHits(slot: number, reply: ViewReply): boolean {
    if (reply.kind !== 'hits') return false
    const { rows, scores } = reply
    const scoresAt = rowsBytes(rows)
    const length = scoresAt + scores.byteLength
    if (HEADER_BYTES + length > SLOT_BYTES) return false
    this.#numbers[(slot * SLOT_BYTES) / Float64Array.BYTES_PER_ELEMENT] = length
    const target = new Uint8Array(this.buffer, slot * SLOT_BYTES + HEADER_BYTES, length).fill(0)
    writeRows(rows, target, 0)
    new Float32Array(this.buffer, target.byteOffset + scoresAt, scores.length).set(scores)
    return true
  }

  /** Copies the hits, so the slot can be reused. */
  readHits(slot: number): ViewReply {
    const length = this.#numbers[(slot * SLOT_BYTES) / Float64Array.BYTES_PER_ELEMENT] as number
    const start = slot * SLOT_BYTES + HEADER_BYTES
    // `allocUnsafe` uses the buffer pool, whose allocations are aligned to 8 bytes.
    const copy = Buffer.allocUnsafe(length)
    this.#bytes.copy(copy, 0, start, start + length)
    const rows = decodeRows(copy)
    const scoresAt = copy.byteOffset + length - rows.count * Float32Array.BYTES_PER_ELEMENT
    return {
      kind: 'hits',
      counts: [rows.count],
      scores: new Float32Array(copy.buffer, scoresAt, rows.count),
      rows,
    }
  }
}

function isPlain(request: ViewRequest): request is Extract<ViewRequest, { readonly kind: 'search' }> {
  if (request.kind !== 'search' || request.queryCount !== 1 || request.explain) return false
  const { choice, bounds, groupBy, sparse, expiry } = request
  return (
    choice.values.size === 0 && (choice.partitions ?? bounds ?? groupBy ?? sparse ?? expiry ?? null) === null
  )
}
