/**
 * Shared memory that carries small reads to the view worker, and their replies back. A message then carries only slot
 * numbers, which avoids the cost of structured cloning for every object, property name and buffer. Other requests and large
 * results travel as messages.
 *
 * A slot belongs to one thread at a time. The message with its number transfers ownership, and orders the memory accesses of
 * the two threads.
 *
 *   request   f64 × 3: `sinceSeconds`, query bytes, JSON bytes; the query vector; the rest of the request as JSON
 *   reply     f64 × 3: length of the rest, 1 for hits or 0 for rows, unused; rows (collections/rows-codec.ts); f32 scores
 */
import { Buffer } from 'node:buffer'
import type { ByteString } from '../base/bytes.ts'
import { fromWideJson, toWideJson } from '../base/wide-json.ts'
import type { TemplateValue } from '../collections/filter/parse-syntax.ts'
import { decodeRows, rowsBytes, writeRows } from '../collections/rows-codec.ts'
import type { Read } from '../server/collections/view/view-host.ts'
import type { ViewReply, ViewRequest } from '../server/collections/view-messages.ts'

/** The number of slots. Unused slots cost no memory, because only the pages that reads have used are resident. */
const SLOT_COUNT = 64
const SLOT_BYTES = 64 * 1024
const SLOT_NUMBERS = SLOT_BYTES / Float64Array.BYTES_PER_ELEMENT
const HEADER_BYTES = 3 * Float64Array.BYTES_PER_ELEMENT
/** The most UTF-8 bytes that one UTF-16 code unit takes. */
const CHAR_BYTES_MAX = 3
const NO_QUERY = new Uint8Array()

type SmallRead = Extract<ViewRequest, { readonly kind: 'query' | 'count' | 'search' }>
type Encoded = [
  shard: ByteString,
  expression: string,
  values: [string, TemplateValue][],
  partitions: number[] | null,
  rest: Record<string, unknown>,
]

export class ReadSlots {
  readonly buffer: SharedArrayBuffer
  readonly #bytes: Buffer
  readonly #numbers: Float64Array

  constructor(buffer: SharedArrayBuffer = new SharedArrayBuffer(SLOT_COUNT * SLOT_BYTES)) {
    this.buffer = buffer
    this.#bytes = Buffer.from(buffer)
    this.#numbers = new Float64Array(buffer)
  }

  /** Returns false if the request must travel as a message. */
  writeRequest(slot: number, shard: ByteString, request: ViewRequest, sinceSeconds: number): boolean {
    if (slot >= SLOT_COUNT || !isSmallRead(request)) return false
    const { expression, values, partitions } = request.choice
    const isSearch = request.kind === 'search'
    const queries = isSearch ? request.queries : NO_QUERY
    const rest = isSearch ? { ...request, choice: null, queries: null } : { ...request, choice: null }
    const text = toWideJson([shard, expression, [...values], partitions, rest])
    if (HEADER_BYTES + queries.length + CHAR_BYTES_MAX * text.length > SLOT_BYTES) return false
    const [header, start] = [slot * SLOT_NUMBERS, slot * SLOT_BYTES + HEADER_BYTES]
    this.#bytes.set(queries, start)
    this.#numbers[header] = sinceSeconds
    this.#numbers[header + 1] = queries.length
    this.#numbers[header + 2] = this.#bytes.write(text, start + queries.length)
    return true
  }

  /** The query vector is a view of the slot, and is valid until `writeReply`. */
  readRequest(slot: number, checkCancelled: () => void): Read {
    const [header, start] = [slot * SLOT_NUMBERS, slot * SLOT_BYTES + HEADER_BYTES]
    const textStart = start + (this.#numbers[header + 1] as number)
    const text = this.#bytes.toString('utf8', textStart, textStart + (this.#numbers[header + 2] as number))
    const [shard, expression, values, partitions, request] = fromWideJson(text) as Encoded
    request['choice'] = { expression, values: new Map(values), partitions }
    if (request['kind'] === 'search')
      request['queries'] = new Uint8Array(this.buffer, start, textStart - start)
    return {
      shard,
      request: request as SmallRead,
      sinceSeconds: this.#numbers[header] as number,
      checkCancelled,
    }
  }

  /** Returns false if the reply must travel as a message. */
  writeReply(slot: number, reply: ViewReply): boolean {
    if ((reply.kind !== 'hits' && reply.kind !== 'rows') || reply.plan !== undefined) return false
    const scores = reply.kind === 'hits' ? reply.scores : null
    const scoresAt = rowsBytes(reply.rows)
    const length = scoresAt + (scores?.byteLength ?? 0)
    if (HEADER_BYTES + length > SLOT_BYTES) return false
    this.#numbers[slot * SLOT_NUMBERS] = length
    this.#numbers[slot * SLOT_NUMBERS + 1] = Number(scores !== null)
    const target = new Uint8Array(this.buffer, slot * SLOT_BYTES + HEADER_BYTES, length).fill(0)
    writeRows(reply.rows, target, 0)
    if (scores !== null)
      new Float32Array(this.buffer, target.byteOffset + scoresAt, scores.length).set(scores)
    return true
  }

  /** Copies the reply, so the slot can be reused. */
  readReply(slot: number): ViewReply {
    const length = this.#numbers[slot * SLOT_NUMBERS] as number
    const start = slot * SLOT_BYTES + HEADER_BYTES
    // `allocUnsafe` uses the buffer pool, whose allocations are aligned to 8 bytes.
    const copy = Buffer.allocUnsafe(length)
    this.#bytes.copy(copy, 0, start, start + length)
    const rows = decodeRows(copy)
    if (this.#numbers[slot * SLOT_NUMBERS + 1] === 0) return { kind: 'rows', rows }
    const scoresAt = copy.byteOffset + length - rows.count * Float32Array.BYTES_PER_ELEMENT
    return {
      kind: 'hits',
      counts: [rows.count],
      scores: new Float32Array(copy.buffer, scoresAt, rows.count),
      rows,
    }
  }
}

function isSmallRead(request: ViewRequest): request is SmallRead {
  if (request.kind !== 'query' && request.kind !== 'count' && request.kind !== 'search') return false
  if (request.kind === 'search' && (request.queryCount !== 1 || request.bounds !== null)) return false
  for (const value of request.choice.values.values()) if (!isSmallJson(value)) return false
  return request.choice.expression.length < SLOT_BYTES
}

/** JSON would turn NaN and the infinities into null. */
function isSmallJson(value: TemplateValue): boolean {
  if (Array.isArray(value)) return value.length < SLOT_NUMBERS && value.every(isSmallJson)
  return typeof value === 'number' ? Number.isFinite(value) : typeof value !== 'object'
}
