/**
 * Writes one run: cuts records into chunks, packs them and puts them into the store, a few at a time
 * (docs/internals/formats/backup.md).
 *
 * `add` is synchronous and says when there is something to wait for: `cut` must then be called before the next
 * record. The first failure of a write is thrown by the next `cut` or by `finish`.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { ByteWriter } from '../../base/byte-writer.ts'
import type { ByteString } from '../../base/bytes.ts'
import { type StorageError, storageError, toStorageError } from '../../base/errors.ts'
import type { ObjectStore } from '../../env/object-store.ts'
import { type Chunk, type ChunkCodec, type ChunkName, chunkObject, packChunk } from './chunk.ts'
import type { Run } from './run-records.ts'
import { writePart, writeRecord } from './run-records.ts'

/** A chunk has at least this much; the last one, whatever is left. */
const PIECE_BYTES = 512 * 1024
/** It ends where a record's hash says so, on average after as much again, and at this many times its least. */
const PIECE_LENGTHS_MAX = 4
/** Values above this many lengths of a chunk are cut. */
const PART_LENGTHS = 2
const UPLOADS_MAX = 4
/** Their list is one object, which is written in one call. */
export const CHUNKS_MAX = 1_000_000
const TWO_TO_32 = 0x1_0000_0000

export type RunWriterOptions = {
  readonly store: ObjectStore
  readonly codec: ChunkCodec
  readonly id: string
  /** An earlier attempt may have left chunks there. */
  readonly isResumed: boolean
  /** Before each chunk: who may not write any more throws. */
  readonly beforePiece: () => Promise<void>
  readonly onStored: (bytes: number) => void
  /** Tests make short ones. */
  readonly pieceBytes?: number | undefined
}

export class RunWriter {
  readonly #options: RunWriterOptions
  readonly #buffer = new ByteWriter()
  readonly #pieceBytes: number
  readonly #chunks: ChunkName[] = []
  readonly #uploads = new Set<Promise<void>>()
  #failure: StorageError | null = null
  #records = 0
  #pending: { readonly key: ByteString; readonly value: ByteString } | null = null
  #isDue = false

  constructor(options: RunWriterOptions) {
    this.#options = options
    this.#pieceBytes = options.pieceBytes ?? PIECE_BYTES
  }

  get records(): number {
    return this.#records
  }

  /** Objects of the run, its list included, once it is finished. */
  get objects(): ReadonlySet<string> {
    return new Set(this.#chunks.map(({ hash }) => chunkObject(this.#options.id, hash)))
  }

  /** Keys ascending. `lane`: 32 bits of the record's hash. True: call `cut` before the next record. */
  add(key: ByteString, value: ByteString | null, lane: number): boolean {
    assert(!this.#isDue, 'a chunk is due')
    this.#records += 1
    const before = this.#buffer.length
    if (value !== null && value.length > PART_LENGTHS * this.#pieceBytes) {
      this.#pending = { key, value }
      this.#isDue = true
      return true
    }
    writeRecord(this.#buffer, key, value)
    const { length } = this.#buffer
    const isEnd = lane * this.#pieceBytes < (length - before) * TWO_TO_32
    this.#isDue = length >= PIECE_LENGTHS_MAX * this.#pieceBytes || (length >= this.#pieceBytes && isEnd)
    return this.#isDue
  }

  async cut(): Promise<void> {
    const pending = this.#pending
    this.#pending = null
    if (pending !== null) await this.#addParts(pending.key, pending.value)
    else await this.#put()
    this.#isDue = false
  }

  /** Null: the run has no records, and nothing was written. */
  async finish(): Promise<Run | null> {
    assert(!this.#isDue)
    if (this.#records === 0) return null
    if (this.#buffer.length > 0) await this.#put()
    await Promise.all(this.#uploads)
    this.#throwFailure()
    const { id } = this.#options
    const chunks = this.#chunks.length
    const storedBytes = this.#chunks.reduce((sum, chunk) => sum + chunk.storedBytes, 0)
    const plainBytes = this.#chunks.reduce((sum, chunk) => sum + chunk.plainBytes, 0)
    // Not sealed: it tells no more than the names of the objects, and whoever checks them needs no key.
    const list = await packChunk({ ...this.#options.codec, key: null }, encodeList(this.#chunks))
    await this.#store(list)
    this.#chunks.push(list)
    return {
      id,
      list: list.hash,
      pieces: chunks,
      records: this.#records,
      plainBytes,
      storedBytes: storedBytes + list.storedBytes,
    }
  }

  /** After a failure: what is under way has ended, and nothing more is written to the run. */
  async abandon(): Promise<void> {
    await Promise.all(this.#uploads)
  }

  /** Each part may end a chunk, so that none grows with the value. */
  async #addParts(key: ByteString, value: ByteString): Promise<void> {
    const partBytes = PART_LENGTHS * this.#pieceBytes
    let at = 0
    for (; value.length - at > partBytes; at += partBytes) {
      writePart(this.#buffer, key, value.slice(at, at + partBytes))
      await this.#put()
    }
    writeRecord(this.#buffer, key, value.slice(at))
    if (this.#buffer.length >= this.#pieceBytes) await this.#put()
  }

  async #put(): Promise<void> {
    const plain = this.#buffer.takeBytes()
    const at = this.#chunks.length
    if (at >= CHUNKS_MAX) {
      throw storageError('overloaded', {
        message: `a group's backup has more than ${CHUNKS_MAX} chunks`,
        hint: 'This version makes backups of up to about a terabyte per group.',
      })
    }
    this.#chunks.push({ hash: '', storedBytes: 0, plainBytes: 0 })
    while (this.#uploads.size >= UPLOADS_MAX) await Promise.race(this.#uploads)
    this.#throwFailure()
    await this.#options.beforePiece()
    const upload = this.#upload(plain, at)
      .catch((error: unknown) => {
        this.#failure ??= toStorageError(error)
      })
      .finally(() => this.#uploads.delete(upload))
    this.#uploads.add(upload)
  }

  async #upload(plain: Buffer, at: number): Promise<void> {
    const chunk = await packChunk(this.#options.codec, plain)
    const { hash, storedBytes, plainBytes } = chunk
    this.#chunks[at] = { hash, storedBytes, plainBytes }
    await this.#store(chunk)
  }

  async #store({ hash, bytes }: Chunk): Promise<void> {
    const { store, id, isResumed, onStored } = this.#options
    const name = chunkObject(id, hash)
    // Read back like all others before the backup counts: here its length is enough.
    const isThere = isResumed && (await store.head(name))?.sizeBytes === bytes.length
    if (isThere) return
    await store.put(name, bytes)
    onStored(bytes.length)
  }

  #throwFailure(): void {
    if (this.#failure !== null) throw this.#failure
  }
}

const HASH_BYTES = 32

function encodeList(chunks: readonly ChunkName[]): Buffer {
  const writer = new ByteWriter(4 + chunks.length * (HASH_BYTES + 8))
  writer.u32(chunks.length)
  for (const { hash, storedBytes, plainBytes } of chunks) {
    writer.raw(Buffer.from(hash, 'hex'))
    writer.u32(storedBytes)
    writer.u32(plainBytes)
  }
  return writer.takeBytes()
}
