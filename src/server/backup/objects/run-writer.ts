/**
 * Writes one run: splits records into chunks, packs them, and uploads as many at a time as the store's window allows
 * (docs/internals/formats/backup.md).
 *
 * `add` is synchronous. When it returns true, the caller must await `cut` before adding the next record. The
 * first upload failure is thrown by the next `cut` or by `finish`.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { ByteWriter } from '../../../base/byte-writer.ts'
import type { ByteString } from '../../../base/bytes.ts'
import { type StorageError, storageError, toStorageError } from '../../../base/errors/errors.ts'
import type { ObjectStore } from '../../../env/object-store.ts'
import { windowsOf } from '../../../env/pipelining.ts'
import { type Chunk, type ChunkCodec, type ChunkName, chunkObject, packChunk } from './chunk.ts'
import type { Run } from './run-records.ts'
import { writePart, writeRecord } from './run-records.ts'

/** The minimum size of every chunk but the last. */
const CHUNK_BYTES_MIN = 512 * 1024
/**
 * The maximum chunk size, as a multiple of the minimum. Record hashes choose the chunk boundaries, and a chunk averages
 * twice the minimum size.
 */
const CHUNK_SIZE_FACTOR_MAX = 4
/** Values larger than this multiple of the minimum chunk size are split into parts. */
const PART_SIZE_FACTOR = 2
/** The maximum number of chunks in a run, because the chunk list is a single object that is written in one call. */
export const CHUNKS_MAX = 1_000_000
const TWO_TO_32 = 0x1_0000_0000

export type RunWriterOptions = {
  readonly store: ObjectStore
  readonly codec: ChunkCodec
  readonly id: string
  /** True if an earlier attempt may already have stored chunks of this run. */
  readonly isResumed: boolean
  /** Called before each chunk. Throws if the writer may no longer write. */
  readonly beforeChunk: () => Promise<void>
  readonly onStored: (bytes: number) => void
  /** Overrides the minimum chunk size, for tests. */
  readonly chunkBytes?: number | undefined
}

export class RunWriter {
  readonly #options: RunWriterOptions
  readonly #buffer = new ByteWriter()
  readonly #chunkBytes: number
  readonly #chunks: ChunkName[] = []
  readonly #uploads = new Set<Promise<void>>()
  #failure: StorageError | null = null
  #records = 0
  #pending: { readonly key: ByteString; readonly value: ByteString } | null = null
  #isDue = false

  constructor(options: RunWriterOptions) {
    this.#options = options
    this.#chunkBytes = options.chunkBytes ?? CHUNK_BYTES_MIN
  }

  get records(): number {
    return this.#records
  }

  /** The run's objects, including its chunk list once it is finished. */
  get objects(): ReadonlySet<string> {
    return new Set(this.#chunks.map(({ hash }) => chunkObject(this.#options.id, hash)))
  }

  /**
   * Adds a record; keys must ascend. `lane` is 32 bits of the record's hash, which choose the chunk boundaries. Returns true
   * if `cut` must be called before the next record.
   */
  add(key: ByteString, value: ByteString | null, lane: number): boolean {
    assert(!this.#isDue, 'cut must be called before the next record')
    this.#records += 1
    const before = this.#buffer.length
    if (value !== null && value.length > PART_SIZE_FACTOR * this.#chunkBytes) {
      this.#pending = { key, value }
      this.#isDue = true
      return true
    }
    writeRecord(this.#buffer, key, value)
    const { length } = this.#buffer
    const isEnd = lane * this.#chunkBytes < (length - before) * TWO_TO_32
    this.#isDue = length >= CHUNK_SIZE_FACTOR_MAX * this.#chunkBytes || (length >= this.#chunkBytes && isEnd)
    return this.#isDue
  }

  async cut(): Promise<void> {
    const pending = this.#pending
    this.#pending = null
    if (pending !== null) await this.#addParts(pending.key, pending.value)
    else await this.#put()
    this.#isDue = false
  }

  /** Returns null, and writes nothing, if the run has no records. */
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
    // The list is not encrypted: it reveals no more than the object names, and verification then needs no
    // key.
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

  /** Waits for pending uploads after a failure, so that nothing more is written to the run. */
  async abandon(): Promise<void> {
    await Promise.all(this.#uploads)
  }

  /** Each part ends a chunk, so that chunk size does not grow with the value. */
  async #addParts(key: ByteString, value: ByteString): Promise<void> {
    const partBytes = PART_SIZE_FACTOR * this.#chunkBytes
    let at = 0
    for (; value.length - at > partBytes; at += partBytes) {
      writePart(this.#buffer, key, value.slice(at, at + partBytes))
      await this.#put()
    }
    writeRecord(this.#buffer, key, value.slice(at))
    if (this.#buffer.length >= this.#chunkBytes) await this.#put()
  }

  async #put(): Promise<void> {
    const plain = this.#buffer.takeBytes()
    const at = this.#chunks.length
    if (at >= CHUNKS_MAX) {
      throw storageError('overloaded', {
        message: `a group's backup has more than ${CHUNKS_MAX} chunks`,
        hint: 'This version supports backups of up to about a terabyte per group.',
      })
    }
    this.#chunks.push({ hash: '', storedBytes: 0, plainBytes: 0 })
    const window = windowsOf(this.#options.store).uploads
    while (this.#uploads.size > 0 && !window.hasRoom) await Promise.race(this.#uploads)
    this.#throwFailure()
    await this.#options.beforeChunk()
    const release = window.hold(plain.length)
    // The callback must not capture `plain`, which is garbage once it is packed.
    const storing = packChunk(this.#options.codec, plain).then((chunk) => {
      const { hash, storedBytes, plainBytes } = chunk
      this.#chunks[at] = { hash, storedBytes, plainBytes }
      return this.#store(chunk)
    })
    const upload = window
      .measure(plain.length, storing)
      .catch((error: unknown) => {
        this.#failure ??= toStorageError(error)
      })
      .finally(() => {
        release()
        this.#uploads.delete(upload)
      })
    this.#uploads.add(upload)
  }

  async #store({ hash, bytes }: Chunk): Promise<void> {
    const { store, id, isResumed, onStored } = this.#options
    const name = chunkObject(id, hash)
    // Comparing the length is enough here, because the chunk is verified with all others before the backup
    // commits.
    const isStored = isResumed && (await store.head(name))?.sizeBytes === bytes.length
    if (isStored) return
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
