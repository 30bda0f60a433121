/**
 * A key file lists every key of a group with a fingerprint of its value, as of this node's last backup
 * (docs/internals/formats/backup.md). The next backup compares against it to find the changes.
 *
 * It is only an optimisation. Checksums and lengths detect a torn or corrupt file, and `KeyFileUnusable` then
 * forces a full backup.
 */
import { Buffer } from 'node:buffer'
import { createHash } from 'node:crypto'
import { ByteReader } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import type { ByteString } from '../../base/bytes.ts'
import { crc32 } from '../../base/checksum.ts'
import { recordLanes, type StateHash } from '../../base/hash64.ts'
import type { Disk, DiskFile } from '../../env/disk.ts'

const BLOCK_BYTES = 256 * 1024
/** The maximum block size. A block ends after the entry that fills it, and a key is at most 1 MiB. */
const BLOCK_BYTES_MAX = 2 * 1024 * 1024
const HEADER_BYTES = 8
const SHA256_PREFIX_BYTES = 8
/**
 * A fingerprint ends with the record hash. For values longer than this, it begins with a SHA-256 prefix, because their record
 * hash has only 32 bits, too few to detect every change.
 */
const HASHED_VALUE_BYTES = 256

export type KeyFile = { readonly path: string; readonly entries: number; readonly sizeBytes: number }

export class KeyFileUnusable extends Error {
  override readonly name = 'KeyFileUnusable'
}

/** Call immediately after `recordHash` for the same record: this reads the hash words that it left in `recordLanes`. */
export function fingerprintOf(value: ByteString): ByteString {
  const a = recordLanes[0] as number
  const b = recordLanes[1] as number
  const lanes = String.fromCharCode(
    a >>> 24,
    (a >>> 16) & 0xff,
    (a >>> 8) & 0xff,
    a & 0xff,
    b >>> 24,
    (b >>> 16) & 0xff,
    (b >>> 8) & 0xff,
    b & 0xff,
  )
  if (value.length <= HASHED_VALUE_BYTES) return lanes
  return createHash('sha256').update(value, 'latin1').digest('latin1').slice(0, SHA256_PREFIX_BYTES) + lanes
}

/** Adds the record with this fingerprint to a state hash. */
export function addFingerprint(hash: StateHash, partition: number, fingerprint: ByteString): void {
  const { length } = fingerprint
  hash.addLanes(partition, wordAt(fingerprint, length - 8), wordAt(fingerprint, length - 4))
}

function wordAt(bytes: ByteString, at: number): number {
  let word = 0
  for (let byte = at; byte < at + 4; byte++) word = (word << 8) | bytes.charCodeAt(byte)
  return word
}

/**
 * Disk errors are recorded in `failure` instead of thrown, because the backup can proceed without a key file.
 */
export class KeyFileWriter {
  readonly #file: DiskFile
  readonly #block = new ByteWriter(BLOCK_BYTES + 1024)
  #offset = 0
  #entries = 0
  #failure: unknown = null

  private constructor(file: DiskFile) {
    this.#file = file
    this.#block.u64(0)
  }

  static async create(disk: Disk, path: string): Promise<KeyFileWriter> {
    return new KeyFileWriter(await disk.open(path, 'create'))
  }

  /** The error that prevented writing the file, or null. */
  get failure(): unknown {
    return this.#failure
  }

  /** Keys must ascend. If it returns true, call `flush` before adding the next key. */
  add(key: ByteString, fingerprint: ByteString): boolean {
    if (this.#failure !== null) return false
    this.#block.byteString(key)
    this.#block.byteString(fingerprint)
    this.#entries += 1
    return this.#block.length >= BLOCK_BYTES
  }

  async flush(): Promise<void> {
    const block = this.#block.takeBytes()
    this.#block.u64(0)
    const payload = block.subarray(HEADER_BYTES)
    block.writeUInt32LE(payload.length, 0)
    block.writeUInt32LE(crc32(payload), 4)
    const offset = this.#offset
    this.#offset += block.length
    await this.#attempt(() => this.#file.write([block], offset))
  }

  /** Returns null if writing failed; see `failure`. */
  async finish(): Promise<KeyFile | null> {
    if (this.#failure === null) await this.flush()
    if (this.#failure === null) await this.#attempt(() => this.#file.datasync())
    await this.#attempt(() => this.#file.close())
    if (this.#failure !== null) return null
    return { path: this.#file.path, entries: this.#entries, sizeBytes: this.#offset }
  }

  async #attempt(write: () => Promise<void>): Promise<void> {
    try {
      await write()
    } catch (error) {
      this.#failure ??= error
    }
  }
}

/** A cursor over a key file. `key` is null at the end. */
export class KeyFileReader {
  readonly #file: DiskFile
  readonly #expected: KeyFile
  #offset = 0
  #entries = 0
  #block = new ByteReader(Buffer.alloc(0))
  key: ByteString | null = null
  fingerprint: ByteString = ''

  private constructor(file: DiskFile, expected: KeyFile) {
    this.#file = file
    this.#expected = expected
  }

  /** Returns a reader positioned at the first entry. */
  static async open(disk: Disk, expected: KeyFile): Promise<KeyFileReader> {
    const file = await orUnusable(expected, disk.open(expected.path, 'read'))
    const reader = new KeyFileReader(file, expected)
    try {
      const sizeBytes = await orUnusable(expected, file.size())
      if (sizeBytes !== expected.sizeBytes)
        throw new KeyFileUnusable(`${expected.path} has ${sizeBytes} bytes`)
      await reader.load()
      return reader
    } catch (error) {
      await reader.close()
      throw error
    }
  }

  /** Returns false if the block is exhausted; call `load` for the next entry. */
  advance(): boolean {
    if (this.#block.remaining === 0) return false
    this.key = this.#block.byteString()
    this.fingerprint = this.#block.byteString()
    this.#entries += 1
    return true
  }

  async load(): Promise<void> {
    do {
      if (this.#offset === this.#expected.sizeBytes) {
        if (this.#entries !== this.#expected.entries) throw this.#unusable('entries are missing')
        this.key = null
        return
      }
      const header = await orUnusable(this.#expected, this.#file.read(this.#offset, HEADER_BYTES))
      const length = header.length === HEADER_BYTES ? header.readUInt32LE(0) : BLOCK_BYTES_MAX
      if (length >= BLOCK_BYTES_MAX) throw this.#unusable('a block has no header')
      const reading = this.#file.read(this.#offset + HEADER_BYTES, length)
      const payload = await orUnusable(this.#expected, reading)
      if (payload.length !== length || crc32(payload) !== header.readUInt32LE(4)) {
        throw this.#unusable('block checksum mismatch')
      }
      this.#offset += HEADER_BYTES + length
      this.#block = new ByteReader(payload)
    } while (!this.advance())
  }

  /** The file is read-only, so a failed close does not affect the data that was read. */
  async close(): Promise<void> {
    await this.#file.close().catch(() => undefined)
  }

  #unusable(detail: string): KeyFileUnusable {
    return new KeyFileUnusable(`${this.#expected.path} at ${this.#offset}: ${detail}`)
  }
}

/** Treats any read error as an unusable key file. */
async function orUnusable<Result>({ path }: KeyFile, reading: Promise<Result>): Promise<Result> {
  try {
    return await reading
  } catch (error) {
    throw new KeyFileUnusable(`${path} cannot be read`, { cause: error })
  }
}
