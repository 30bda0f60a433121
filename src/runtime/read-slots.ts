/**
 * Shared memory that carries small reads to the view worker, and their replies back. A message then carries only slot
 * numbers, which avoids the cost of structured cloning for every object, property name and buffer. Large requests and
 * results travel as messages.
 *
 * A slot belongs to one thread at a time. The message with its number transfers ownership, and orders the memory accesses of
 * the two threads.
 *
 *   request   a value (api/wire/value-codec.ts) of the type `Encoded`
 *   reply     f64 × 3: length of the rows, 1 for hits or 0 for rows, rows examined or -1; rows (collections/rows-codec.ts); f32 scores
 *             or, for the executor: f64 × 3: -1, two unused; a value
 */
import { Buffer } from 'node:buffer'
import { Decoder, Encoder } from '../api/wire/value-codec.ts'
import type { ByteString } from '../base/bytes.ts'
import type { TemplateValue } from '../collections/filter/syntax/parse-syntax.ts'
import { pooledArray } from '../collections/pooled-array.ts'
import { EncodedRows, rowsBytes, writeRows } from '../collections/rows-codec.ts'
import type { Read } from '../server/collections/view-host/view-host.ts'
import type { RowChoice, ViewReply, ViewRequest } from '../server/collections/view-messages.ts'

/** The number of slots. Unused slots cost no memory, because only the pages that reads have used are resident. */
const SLOT_COUNT = 64
const SLOT_BYTES = 64 * 1024
const SLOT_NUMBERS = SLOT_BYTES / Float64Array.BYTES_PER_ELEMENT
const HEADER_BYTES = 3 * Float64Array.BYTES_PER_ELEMENT

/** The frequent property names, which take one byte each. Any other is spelt out. */
const NAMES =
  `batches bounds by bytes changes choice claimed client clockOffsetMs compared conclusion count draft dynamicKeys effects encoded expansion expected
expression examined field fields filter firstKey goal groupBy hashes increments insertedRows isAborted isBrief isDescending isNullFirst keepsPartitions keys kind
limit members metric name narrowed nextFieldId nowMs offset onConflict onTakenKey operations orderBy partition partitions path program queries queryCount
result resultBytesMax returned revisions rows rowsExamined schemaRevision selection shards slowScans staleMembers statements values watches
catalogVersion clusterVersion number read sequence shape shard`.split(/\s/)

/** The codec has no maps, so a choice travels as a list. */
type EncodedChoice = [
  expression: string,
  values: [string, TemplateValue][],
  partitions: readonly number[] | null,
]
type Encoded = [shard: ByteString, sinceSeconds: number, request: { choice?: EncodedChoice | RowChoice }]

export class ReadSlots {
  readonly buffer: SharedArrayBuffer
  readonly #bytes: Buffer
  readonly #numbers: Float64Array
  readonly #encoder: Encoder
  readonly #decoder: Decoder
  /** Rows are encoded here, because V8 fills shared memory byte by byte. */
  readonly #scratch = new Uint8Array(SLOT_BYTES)

  constructor(buffer: SharedArrayBuffer = new SharedArrayBuffer(SLOT_COUNT * SLOT_BYTES)) {
    this.buffer = buffer
    this.#bytes = Buffer.from(buffer)
    this.#numbers = new Float64Array(buffer)
    this.#encoder = new Encoder(this.#bytes, NAMES)
    this.#decoder = new Decoder(this.#bytes, { isPooled: true, names: NAMES })
  }

  /** Returns false if the request must travel as a message. */
  writeRequest(slot: number, shard: ByteString, request: ViewRequest, sinceSeconds: number): boolean {
    if (slot >= SLOT_COUNT) return false
    const choice = 'choice' in request ? request.choice : null
    const plain =
      choice === null
        ? request
        : { ...request, choice: [choice.expression, [...choice.values], choice.partitions] }
    return (
      this.#encoder.encodeAt([shard, sinceSeconds, plain], slot * SLOT_BYTES, (slot + 1) * SLOT_BYTES) !==
      null
    )
  }

  readRequest(slot: number, checkCancelled: () => void): Read {
    const [shard, sinceSeconds, request] = this.#decoder.decodeAt(slot * SLOT_BYTES) as Encoded
    if (request.choice !== undefined) {
      const [expression, values, partitions] = request.choice as EncodedChoice
      request.choice = { expression, values: new Map(values), partitions }
    }
    return { shard, request: request as ViewRequest, sinceSeconds, checkCancelled }
  }

  /** Returns false if the reply must travel as a message. */
  writeReply(slot: number, reply: ViewReply): boolean {
    if (reply.kind === 'executed' || reply.kind === 'answered') {
      this.#numbers[slot * SLOT_NUMBERS] = -1
      return this.#encoder.encodeAt(reply, slot * SLOT_BYTES + HEADER_BYTES, (slot + 1) * SLOT_BYTES) !== null
    }
    if (
      reply.plan !== undefined ||
      !(reply.kind === 'rows' || (reply.kind === 'hits' && reply.counts.length === 1))
    )
      return false
    const scores = reply.kind === 'hits' ? reply.scores : null
    const length = rowsBytes(reply.rows)
    if (HEADER_BYTES + length + (scores?.byteLength ?? 0) > SLOT_BYTES) return false
    this.#numbers[slot * SLOT_NUMBERS] = length
    this.#numbers[slot * SLOT_NUMBERS + 1] = Number(scores !== null)
    this.#numbers[slot * SLOT_NUMBERS + 2] = reply.rowsExamined ?? -1
    const start = slot * SLOT_BYTES + HEADER_BYTES
    writeRows(reply.rows, this.#scratch.fill(0, 0, length), 0)
    this.#bytes.set(this.#scratch.subarray(0, length), start)
    if (scores !== null) new Float32Array(this.buffer, start + length, scores.length).set(scores)
    return true
  }

  /** Copies the reply, so the slot can be reused. */
  readReply(slot: number): ViewReply {
    const length = this.#numbers[slot * SLOT_NUMBERS] as number
    const start = slot * SLOT_BYTES + HEADER_BYTES
    if (length < 0) return this.#decoder.decodeAt(start) as ViewReply
    const copy = pooledArray(Uint8Array, length)
    this.#bytes.copy(copy, 0, start, start + length)
    const rows = new EncodedRows(copy)
    let reply: ViewReply & { rowsExamined?: number } = { kind: 'rows', rows }
    if (this.#numbers[slot * SLOT_NUMBERS + 1] === 1) {
      const scores = pooledArray(Float32Array, rows.count)
      scores.set(new Float32Array(this.buffer, start + length, rows.count))
      reply = { kind: 'hits', counts: [rows.count], scores, rows }
    }
    const rowsExamined = this.#numbers[slot * SLOT_NUMBERS + 2] as number
    if (rowsExamined >= 0) reply.rowsExamined = rowsExamined
    return reply
  }
}
