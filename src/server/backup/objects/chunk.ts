/**
 * Chunks, the objects in which a run is stored (docs/internals/formats/backup.md). Each is named by the
 * SHA-256 of its bytes, so any reader detects corruption, with or without the key.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { sha256Hex } from '../../../base/checksum.ts'
import { StorageError } from '../../../base/errors/errors.ts'
import { FORMAT_VERSIONS } from '../../../base/format-versions.ts'
import type { Compression } from '../../../env/compression.ts'
import type { ObjectStore } from '../../../env/object-store.ts'
import { backupError } from './backup-error.ts'
import { type BackupKey, NONCE_BYTES, TAG_BYTES } from './backup-key.ts'

const MAGIC = `HFB${FORMAT_VERSIONS.backupChunk}`
const HEADER_BYTES = 9
/**
 * The maximum uncompressed size of a chunk. It prevents an attacker with write access to the store from exhausting a
 * reader's memory.
 */
const PLAIN_BYTES_MAX = 64 * 1024 * 1024
/**
 * A chunk is stored compressed only if it shrinks to this fraction of its size. Float vectors shrink by less than a tenth,
 * which is not worth decompressing them on every read.
 */
const COMPRESSED_RATIO_MAX = 7 / 8
const Flag = { compressed: 1, sealed: 2 } as const

/** How the chunks of one backup are packed. */
export type ChunkCodec = { readonly compression: Compression; readonly key: BackupKey | null }

export type ChunkName = { readonly hash: string; readonly storedBytes: number; readonly plainBytes: number }
export type Chunk = ChunkName & { readonly bytes: Buffer }

export function chunkObject(run: string, hash: string): string {
  return `runs/${run}/${hash}`
}

export async function packChunk({ compression, key }: ChunkCodec, plain: Uint8Array): Promise<Chunk> {
  const compressed = await compression.compress(plain)
  const isSmaller = compressed.length <= plain.length * COMPRESSED_RATIO_MAX
  const payload = isSmaller ? compressed : plain
  const header = Buffer.alloc(HEADER_BYTES)
  header.latin1Write(MAGIC, 0)
  header[4] = (isSmaller ? Flag.compressed : 0) | (key === null ? 0 : Flag.sealed)
  header.writeUInt32LE(plain.length, 5)
  const sealed = key?.seal(header, payload)
  const parts = sealed === undefined ? [header, payload] : [header, sealed.nonce, sealed.tag, sealed.payload]
  const bytes = Buffer.concat(parts)
  return { hash: sha256Hex(bytes), storedBytes: bytes.length, plainBytes: plain.length, bytes }
}

/** Fetches the stored bytes of a chunk and verifies their checksum. */
export async function fetchChunk(store: ObjectStore, run: string, chunk: ChunkName): Promise<Buffer> {
  const name = chunkObject(run, chunk.hash)
  const bytes = await store.get(name).catch((error: unknown) => {
    // A concurrent backup expired it, or it was deleted externally.
    if (error instanceof StorageError && error.name === 'objectMissing')
      throw backupError.damaged(store.location, name, 'it is missing', error)
    throw error
  })
  const found = sha256Hex(bytes)
  if (found !== chunk.hash) {
    throw backupError.damaged(store.location, name, `its ${bytes.length} bytes have the SHA-256 ${found}`)
  }
  return bytes
}

export async function readChunk(
  store: ObjectStore,
  codec: ChunkCodec,
  run: string,
  chunk: ChunkName,
): Promise<Buffer> {
  const bytes = await fetchChunk(store, run, chunk)
  try {
    return await unpackChunk(codec, bytes, chunk.plainBytes)
  } catch (error) {
    const name = chunkObject(run, chunk.hash)
    throw backupError.damaged(store.location, name, 'its checksum is valid, but it cannot be decoded', error)
  }
}

export async function unpackChunk(
  { compression, key }: ChunkCodec,
  bytes: Buffer,
  plainBytes: number,
): Promise<Buffer> {
  const header = bytes.subarray(0, HEADER_BYTES)
  assert(header.length === HEADER_BYTES && header.latin1Slice(0, 4) === MAGIC, 'not a chunk')
  const flags = header[4] as number
  assert((flags & ~(Flag.compressed | Flag.sealed)) === 0, `unknown flags ${flags}`)
  assert(header.readUInt32LE(5) === plainBytes, 'the length differs from the chunk list')
  assert(plainBytes <= PLAIN_BYTES_MAX, `${plainBytes} bytes exceed the chunk size limit`)
  let payload = bytes.subarray(HEADER_BYTES)
  if ((flags & Flag.sealed) !== 0) {
    assert(key !== null, 'it is encrypted, and no key was given')
    const nonce = payload.subarray(0, NONCE_BYTES)
    const tag = payload.subarray(NONCE_BYTES, NONCE_BYTES + TAG_BYTES)
    payload = key.open(header, { nonce, tag, payload: payload.subarray(NONCE_BYTES + TAG_BYTES) })
  }
  const plain = (flags & Flag.compressed) === 0 ? payload : await compression.decompress(payload, plainBytes)
  assert(plain.length === plainBytes, `${plain.length} bytes instead of ${plainBytes}`)
  return plain
}
