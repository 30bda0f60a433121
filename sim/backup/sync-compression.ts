/** Synchronous Zstandard, so that a simulated run does not depend on threads. */
import { zstdCompressSync, zstdDecompressSync } from 'node:zlib'
import type { Compression } from '../../src/env/compression.ts'

export const SYNC_COMPRESSION: Compression = {
  compress: async (bytes) => zstdCompressSync(bytes),
  decompress: async (bytes, bytesMax) => zstdDecompressSync(bytes, { maxOutputLength: bytesMax }),
}
