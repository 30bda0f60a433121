/** Builds checksummed frames and splits a byte stream into them (docs/internals/formats/peer-frames.md). */
import { Buffer } from 'node:buffer'
import { ByteReader } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { crc32OfRange, crc32OfU32 } from '../../base/checksum.ts'

export const FrameType = {
  hello: 1,
  raft: 2,
  notice: 3,
  request: 4,
  response: 5,
  ping: 6,
  pong: 7,
  handshake: 8,
} as const
export type FrameType = (typeof FrameType)[keyof typeof FrameType]

/**
 * The frame size limit. It fits the largest client request (256 MB, redis/resp/resp-parser.ts) as one entry, plus the other
 * messages that are batched for the same peer.
 */
export const FRAME_BYTES_MAX = 320 * 1024 * 1024
/** The frame limit until the handshake is complete, so that an unidentified peer cannot make a node buffer much. */
export const HELLO_BYTES_MAX = 4 * 1024
/** Length, checksum of the length, checksum of the body. */
const HEADER_BYTES = 12
const LENGTH_BYTES = 4
const TYPE_BYTES = 1
const NO_BYTES = Buffer.alloc(0)

export class FrameError extends Error {
  override readonly name = 'FrameError'
}

/** Reserves the header in `writer`; `endFrame` fills it in. Several frames may share one writer. */
export function beginFrame(writer: ByteWriter, type: FrameType): number {
  const at = writer.length
  writer.u32(0)
  writer.u32(0)
  writer.u32(0)
  writer.u8(type)
  return at
}

export function endFrame(writer: ByteWriter, at: number): void {
  const length = writer.length - at - LENGTH_BYTES
  writer.patchU32(at, length)
  writer.patchU32(at + 4, crc32OfU32(length))
  writer.patchU32(at + 8, writer.crc32(at + HEADER_BYTES))
}

export function makeFrame(type: FrameType, write: (writer: ByteWriter) => void): Buffer {
  const writer = new ByteWriter()
  const at = beginFrame(writer, type)
  write(writer)
  endFrame(writer, at)
  return writer.takeBytes()
}

export type Frame = { readonly type: number; readonly body: ByteReader }

/**
 * Buffers chunks until a frame is complete. A large frame's chunks are concatenated once, after its last byte, so the
 * work is linear however the stream is split.
 */
export class FrameSplitter {
  #chunks: Buffer[] = []
  #bytes = 0
  #wanted = HEADER_BYTES
  /** Longer frames are rejected as soon as their header arrives. */
  bytesMax = FRAME_BYTES_MAX

  /** The buffered bytes of an incomplete frame. */
  get heldBytes(): number {
    return this.#bytes
  }

  /** The full size of the frame that has partly arrived, or that of a header while the size is unknown. */
  get awaitedBytes(): number {
    return this.#wanted
  }

  /** Calls `onFrame` for each complete frame. Throws FrameError if the stream is corrupt. */
  feed(chunk: Buffer, onFrame: (frame: Frame) => void): void {
    let rest = chunk
    if (this.#bytes > 0) {
      this.#chunks.push(chunk)
      this.#bytes += chunk.length
      if (this.#bytes < this.#wanted) return
      rest = Buffer.concat(this.#chunks, this.#bytes)
    }
    for (;;) {
      const length = frameLength(rest, this.bytesMax)
      if (length === null || rest.length < length) {
        this.#chunks = rest.length === 0 ? [] : [rest]
        this.#bytes = rest.length
        this.#wanted = length ?? HEADER_BYTES
        return
      }
      const isLast = rest.length === length
      const frame = checkFrame(isLast ? rest : rest.subarray(0, length))
      // Later frames lie wholly in `chunk`. As views of the concatenation, their entries would keep a large frame in memory.
      rest = isLast ? NO_BYTES : chunk.subarray(chunk.length - (rest.length - length))
      onFrame(frame)
    }
  }
}

/** The size of the frame at the start of `bytes`, including its header. Null if the header is incomplete. */
function frameLength(bytes: Buffer, bytesMax: number): number | null {
  if (bytes.length < HEADER_BYTES) return null
  const length = bytes.readUInt32LE(0)
  // A corrupt length must not be mistaken for an incomplete frame, which would stall the connection.
  if (crc32OfU32(length) !== bytes.readUInt32LE(4)) {
    throw new FrameError(`frame length ${length} does not match its check`)
  }
  if (length < HEADER_BYTES - LENGTH_BYTES + TYPE_BYTES || length > bytesMax)
    throw new FrameError(`frame of ${length} bytes`)
  return LENGTH_BYTES + length
}

function checkFrame(bytes: Buffer): Frame {
  const expected = bytes.readUInt32LE(8)
  const actual = crc32OfRange(bytes, HEADER_BYTES, bytes.length)
  if (actual !== expected) throw new FrameError(`frame checksum is ${actual}, its header says ${expected}`)
  return { type: bytes[HEADER_BYTES] as number, body: new ByteReader(bytes, HEADER_BYTES + TYPE_BYTES) }
}
