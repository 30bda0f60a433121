/** pgvector's binary format for parameters and COPY. */

/** A 16-bit dimension, 16 unused bits, and the components, all big-endian. */
export function encodeVector({ buffer, byteOffset, byteLength, length }: Float32Array): Buffer {
  const bytes = Buffer.allocUnsafe(4 + byteLength)
  bytes.set(new Uint8Array(buffer, byteOffset, byteLength), 4)
  bytes.swap32().writeUInt32BE(length << 16)
  return bytes
}
