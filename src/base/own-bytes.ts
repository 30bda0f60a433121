/**
 * A view keeps its whole buffer alive, and most small buffers are views: of a slab of Node's pool, a network chunk or a file's
 * contents. A queue or cache that counts only the length of such views can retain a thousand times its limit.
 */
import { Buffer } from 'node:buffer'

export function fillsHalfOfBuffer({ length, buffer }: Uint8Array): boolean {
  return 2 * length >= buffer.byteLength
}

/** The same bytes, in a buffer of at most twice their size. `Buffer.from` would copy them into the pool. */
export function ownBytes<Bytes extends Uint8Array>(bytes: Bytes): Bytes | Buffer {
  if (fillsHalfOfBuffer(bytes)) return bytes
  const copy = Buffer.allocUnsafeSlow(bytes.length)
  copy.set(bytes)
  return copy
}
