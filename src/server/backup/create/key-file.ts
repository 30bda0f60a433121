/**
 * A key file lists every key of a group with a fingerprint of its value, as of this node's last backup
 * (docs/internals/formats/backup.md). The next backup compares against it to find the changes.
 *
 * It is only an optimisation. Checksums and lengths detect a torn or corrupt file, and `KeyFileUnusable` then
 * makes the backup derive the list from the store (stored-keys.ts).
 */
import { Buffer } from 'node:buffer'
import { createHash } from 'node:crypto'
import { ByteReader } from '../../../base/byte-reader.ts'
import { ByteWriter } from '../../../base/byte-writer.ts'
import type { ByteString } from '../../../base/bytes.ts'
import { crc32 } from '../../../base/checksum.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { recordLanes, type StateHash } from '../../../base/hash64.ts'
import type { Disk, DiskFile } from '../../../env/disk.ts'

const BLOCK_BYTES = 256 * 1024
/** The maximum block size. A block ends after the entry that fills it, and a key is at most 1 MiB. */
const BLOCK_BYTES_MAX = 2 * 1024 * 1024
const HEADER_BYTES = 8
/** No key file is written if less than this share of the disk is free. */
const FREE_SHARE_MIN = 0.1
const SHA256_PREFIX_BYTES = 8
/**
 * A fingerprint ends with the record hash. For values longer than this, it begins with a SHA-256 prefix, because their record
 * hash has only 32 bits, too few to detect every change.
 */
const HASHED_VALUE_BYTES = 256

export type KeyFile = { readonly path: string; readonly entries: number; readonly sizeBytes: number }

/** A cursor over a sorted key list. */
export interface KeyCursor {
  /** Null at the end. */
  readonly key: ByteString | null
  readonly fingerprint: ByteString
  /** Moves to the next entry. Returns false if that needs I/O; call `load` then. */
  advance(): boolean
  load(): Promise<void>
  close(): Promise<void>
}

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

export type KeyFileOptions = {
  /** The file is created once this has settled. */
  readonly after?: Promise<unknown>
  /** False for a file that no later process reads. */
  readonly isSynced?: boolean
}

/**
 * Creates its file in the background, and queues the writes behind that. Disk errors are recorded in `failure` instead of thrown,
 * because a backup can proceed without the file.
 */
export class KeyFileWriter {
  readonly #disk: Disk
  readonly #path: string
  readonly #isSynced: boolean
  readonly #block = new ByteWriter(BLOCK_BYTES + 1024)
  /** Null before the file is created and after it is closed. */
  #file: DiskFile | null = null
  /** Settles when the last queued disk operation has ended. */
  #queue: Promise<unknown>
  #offset = 0
  #entries = 0
  #isFinished = false
  #failure: unknown = null

  constructor(disk: Disk, path: string, { after = Promise.resolve(), isSynced = true }: KeyFileOptions = {}) {
    this.#disk = disk
    this.#path = path
    this.#isSynced = isSynced
    this.#queue = after
    this.#block.u64(0)
    void this.#enqueue(async () => {
      await assertFreeSpace(disk)
      await disk.makeDirectory(path.split('/').slice(0, -1).join('/'))
      if (await disk.exists(path)) await disk.remove(path)
      this.#file = await disk.open(path, 'create')
    })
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

  /** Ends the block at once. The result settles when the block is written, and never rejects. */
  flush(): Promise<void> {
    const block = this.#block.takeBytes()
    this.#block.u64(0)
    const payload = block.subarray(HEADER_BYTES)
    block.writeUInt32LE(payload.length, 0)
    block.writeUInt32LE(crc32(payload), 4)
    const offset = this.#offset
    this.#offset += block.length
    return this.#enqueue(async () => {
      if (this.#failure === null) await this.#file?.write([block], offset)
    })
  }

  /** Null before `finish`, and if writing failed; see `failure`. */
  get result(): KeyFile | null {
    if (!this.#isFinished || this.#failure !== null) return null
    return { path: this.#path, entries: this.#entries, sizeBytes: this.#offset }
  }

  /** Returns `result`. */
  async finish(): Promise<KeyFile | null> {
    await this.flush()
    if (this.#isSynced && this.#failure === null) await this.#enqueue(async () => this.#file?.datasync())
    await this.#close()
    this.#isFinished = true
    return this.result
  }

  /** Closes and removes the file. */
  async abandon(): Promise<void> {
    await this.#close()
    await this.#enqueue(async () => {
      if (await this.#disk.exists(this.#path)) await this.#disk.remove(this.#path)
    })
  }

  #close(): Promise<void> {
    return this.#enqueue(async () => {
      const file = this.#file
      this.#file = null
      await file?.close()
    })
  }

  #enqueue(operation: () => Promise<void>): Promise<void> {
    const done = this.#queue.then(operation).catch((error: unknown) => {
      this.#failure ??= error
    })
    this.#queue = done
    return done
  }
}

/**
 * Throws if the disk is too full for a key file. A key file is only an optimisation, and the space it takes could cause
 * client writes to be rejected.
 */
async function assertFreeSpace(disk: Disk): Promise<void> {
  const { freeBytes, totalBytes } = await disk.freeSpace()
  if (freeBytes >= totalBytes * FREE_SHARE_MIN) return
  throw storageError('diskFull', {
    message:
      'less than 10% of the disk is free: the key list was not saved, so the next backup reads it from the store',
  })
}

export class KeyFileReader implements KeyCursor {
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
