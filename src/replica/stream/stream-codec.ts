/** The requests and responses of the byte stream (docs/internals/formats/byte-stream.md). */
import type { Buffer } from 'node:buffer'
import { type ByteReader, MalformedBytes } from '../../base/byte-reader.ts'
import type { ByteWriter } from '../../base/byte-writer.ts'
import { utf8ToBytes } from '../../base/bytes.ts'
import { errorFromJson, errorToJson } from '../../base/errors/error-json.ts'
import type { StorageError } from '../../base/errors/errors.ts'
import { readJson } from '../../base/json/read-json.ts'

/** The most bytes that one request may ask for. */
export const CHUNK_BYTES_MAX: number = 512 * 1024
/** A reader requests nothing further than this beyond the offset at which it would resume. */
export const WINDOW_BYTES_MAX: number = 8 * 1024 * 1024

const Step = { read: 1, release: 2 } as const
const Outcome = { failed: 0, done: 1 } as const

export type ChunkRange = { readonly part: number; readonly offset: number; readonly bytes: number }

/** A request without a range releases the source. */
export type StreamRequest = { readonly handle: number; readonly range: ChunkRange | null }

export type Chunk = {
  /** How long the request stayed at the sender, for its source and the copy rate. The rest of its duration is network delay. */
  readonly heldMs: number
  /** Shorter than the requested range only at the end of the part. */
  readonly data: Uint8Array
}

export function writeRequest(writer: ByteWriter, { handle, range }: StreamRequest): void {
  writer.u8(range === null ? Step.release : Step.read)
  writer.varint(handle)
  if (range === null) return
  writer.varint(range.part)
  writer.varint(range.offset)
  writer.varint(range.bytes)
}

export function readRequest(body: ByteReader): StreamRequest {
  const step = body.u8()
  const handle = body.varint()
  if (step === Step.release) return { handle, range: null }
  if (step !== Step.read) throw new MalformedBytes(`step ${step} of a byte stream`)
  const range = { part: body.varint(), offset: body.varint(), bytes: body.varint() }
  if (range.bytes === 0 || range.bytes > CHUNK_BYTES_MAX || !Number.isSafeInteger(range.offset + range.bytes))
    throw new MalformedBytes(`a request for ${range.bytes} bytes at offset ${range.offset} of a byte stream`)
  return { handle, range }
}

export function writeChunk(writer: ByteWriter, { heldMs, data }: Chunk): void {
  writeDone(writer)
  writer.varint(heldMs)
  writer.raw(data)
}

/** Throws the sender's error, if the response is one. The data is a view of `body`. */
export function readChunk(body: ByteReader, range: ChunkRange): Chunk & { readonly data: Buffer } {
  const heldMs = readOutcome(body).varint()
  if (body.remaining > range.bytes)
    throw new MalformedBytes(`a chunk of ${body.remaining} bytes for a request of ${range.bytes}`)
  return { heldMs, data: body.raw(body.remaining) }
}

export function writeDone(writer: ByteWriter): void {
  writer.u8(Outcome.done)
}

export function writeError(writer: ByteWriter, error: StorageError): void {
  writer.u8(Outcome.failed)
  writer.byteString(utf8ToBytes(JSON.stringify(errorToJson(error))))
}

/** Returns the reader positioned at the result, or throws the remote error. */
export function readOutcome(body: ByteReader): ByteReader {
  const outcome = body.u8()
  if (outcome === Outcome.done) return body
  if (outcome !== Outcome.failed) throw new MalformedBytes(`outcome ${outcome} of a peer request`)
  throw readError(body)
}

function readError(body: ByteReader): StorageError {
  const json = readJson(body)
  try {
    return errorFromJson(json)
  } catch (error) {
    throw error instanceof TypeError ? new MalformedBytes(error.message) : error
  }
}
