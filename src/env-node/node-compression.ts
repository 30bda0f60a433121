/** Zstandard on the libuv thread pool. Level 1, because backups compress data as it is read and run frequently. */
import type { Buffer } from 'node:buffer'
import { promisify } from 'node:util'
import { constants, zstdCompress, zstdDecompress } from 'node:zlib'
import type { Compression } from '../env/compression.ts'

const LEVEL = 1
/** Each output buffer costs a round trip to the thread pool, and zlib's default is 16 KiB. */
const OUTPUT_BYTES = 256 * 1024

const compress = promisify(zstdCompress) as (bytes: Uint8Array, options: object) => Promise<Buffer>
const decompress = promisify(zstdDecompress) as (bytes: Uint8Array, options: object) => Promise<Buffer>

export function createNodeCompression(): Compression {
  return {
    compress: (bytes) =>
      compress(bytes, { chunkSize: OUTPUT_BYTES, params: { [constants.ZSTD_c_compressionLevel]: LEVEL } }),
    decompress: (bytes, bytesMax) =>
      decompress(bytes, { chunkSize: OUTPUT_BYTES, maxOutputLength: bytesMax }),
  }
}
