/**
 * Zstandard compression off the event loop, because one backup chunk takes milliseconds. The simulator
 * compresses inline, so that its runs do not depend on threads.
 */
import type { Buffer } from 'node:buffer'

export interface Compression {
  compress(bytes: Uint8Array): Promise<Buffer>
  /** Rejects if the input is not a complete Zstandard frame, or if the output would exceed `bytesMax`. */
  decompress(bytes: Uint8Array, bytesMax: number): Promise<Buffer>
}
