/**
 * Writes the files of a peer's checkpoint into a new engine directory (docs/internals/formats/file-copy.md).
 *
 * A file is written under a temporary name, and renamed once it matches its checksum and is synced. `CURRENT` is written last, and
 * makes the directory an engine. Until then, the `TRANSFER` file holds the listing, so that a later process can continue.
 *
 * Failure model: after a crash, a renamed file is intact, and so is all but the end of a temporary one.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { copyFile, type FileHandle, open, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import type { ByteString } from '../../base/bytes.ts'
import type { EngineFault } from '../../env/engine.ts'
import type { IncomingEngine } from '../../env/engine-files.ts'
import { rename } from '../files/busy-files.ts'
import {
  CHECKPOINT_FORMAT,
  decodeListing,
  filesOf,
  type ListedFile,
  type ListedTable,
  type Listing,
  totalBytesOf,
} from './checkpoint-listing.ts'
import { corruption, readIfExists, replaceFile, sizeOf, type TableSum, writeWitness } from './engine-files.ts'
import { type EngineFolder, sumPrefix } from './engine-verify.ts'
import { encodeDropEdit } from './manifest-edit.ts'
import { faultOf } from './rocksdb-fault.ts'

const TRANSFER = 'TRANSFER'
/** The sender's MANIFEST, from which `finish` derives the engine's own. */
const SENT_MANIFEST = 'SENT-MANIFEST'
const PARTIAL_SUFFIX = '.part'
/**
 * A file is synced at each multiple of this size, while the next bytes are written. Short syncs keep the WAL's from waiting behind
 * a whole table, and bound what a power loss can undo. Earlier processes' files rely on this value.
 */
export const SYNC_BYTES = 4 * 1024 * 1024

/** `release` is called once, when the last file is closed. */
export type IncomingPlace = EngineFolder & { readonly release: () => void }

type Position = { readonly file: number; readonly offset: number; readonly crc: number }

/** The directory must be empty. */
export async function startIncoming(
  place: IncomingPlace,
  listing: ByteString,
  label: ByteString,
): Promise<IncomingEngine> {
  const decoded = decodeListing(place.name, listing)
  const line = JSON.stringify({ format: CHECKPOINT_FORMAT, label, listing })
  await replaceFile(place.folder, TRANSFER, Buffer.from(`${line}\n${crc32(line)}\n`))
  return new IncomingFiles(place, decoded, label, { file: 0, offset: 0, crc: 0 })
}

/** Returns null if the directory is an engine already, or has no valid `TRANSFER` file of this format. */
export async function resumeIncoming(place: IncomingPlace): Promise<IncomingEngine | null> {
  const { folder, name } = place
  const present = new Set(await readdir(folder))
  const [line = '', checksum] = (await readIfExists(join(folder, TRANSFER)))?.toString().split('\n') ?? []
  if (present.has('CURRENT') || checksum !== String(crc32(line))) return null
  const stored = JSON.parse(line) as Record<'format' | 'label' | 'listing', string>
  if (stored.format !== CHECKPOINT_FORMAT) return null
  const listing = decodeListing(name, stored.listing)
  const names = filesOf(listing).map(storedName)
  const file = names.findIndex((one) => !present.has(one))
  if (file < 0)
    return new IncomingFiles(place, listing, stored.label, { file: names.length, offset: 0, crc: 0 })
  const partial = `${names[file]}${PARTIAL_SUFFIX}`
  // The last interval may have been unsynced, and the sync of the one before it may have been running.
  const offset = Math.max(0, Math.ceil((await sizeOf(join(folder, partial))) / SYNC_BYTES) - 2) * SYNC_BYTES
  const crc = await sumPrefix(place, partial, offset)
  return new IncomingFiles(place, listing, stored.label, { file, offset, crc })
}

function storedName({ name }: ListedFile): string {
  return name.endsWith('.sst') ? name : SENT_MANIFEST
}

class IncomingFiles implements IncomingEngine {
  readonly label: ByteString
  readonly totalBytes: number
  readonly #place: IncomingPlace
  readonly #listing: Listing
  readonly #files: readonly ListedFile[]
  #position: Position
  #doneBytes: number
  /** The number of files that have their final names. */
  #completeFiles: number
  #handle: FileHandle | null = null
  /** The running sync, and the rename that follows the last one of a file. Never rejects. */
  #syncing: Promise<void> = Promise.resolve()
  #failure: EngineFault | null = null

  constructor(place: IncomingPlace, listing: Listing, label: ByteString, position: Position) {
    this.label = label
    this.#place = place
    this.#listing = listing
    this.#files = filesOf(listing)
    this.totalBytes = totalBytesOf(this.#files)
    this.#position = position
    this.#completeFiles = position.file
    this.#doneBytes = totalBytesOf(this.#files.slice(0, position.file)) + position.offset
  }

  get doneBytes(): number {
    return this.#doneBytes
  }

  async append(bytes: Uint8Array): Promise<void> {
    assert(this.#doneBytes + bytes.length <= this.totalBytes, 'the bytes exceed the checkpoint')
    try {
      for (let at = 0; at < bytes.length && this.#failure === null;)
        at += await this.#write(bytes.subarray(at))
    } catch (error) {
      this.#fail(error)
    }
    if (this.#failure !== null) throw this.#failure
  }

  /** Writes up to the next sync at most, and returns the number of bytes written. */
  async #write(bytes: Uint8Array): Promise<number> {
    const { file: number, offset: from } = this.#position
    const file = this.#files[number] as ListedFile
    const path = join(this.#place.folder, storedName(file))
    const length = Math.min(bytes.length, file.bytes - from, SYNC_BYTES - (from % SYNC_BYTES))
    this.#handle ??= await open(path + PARTIAL_SUFFIX, from === 0 ? 'w' : 'r+')
    const handle = this.#handle
    const { bytesWritten } = await handle.write(bytes, 0, length, from)
    const offset = from + bytesWritten
    const crc = crc32(bytes.subarray(0, bytesWritten), this.#position.crc)
    if (offset < file.bytes) {
      this.#position = { file: number, offset, crc }
      if (offset % SYNC_BYTES === 0) await this.#startSync(() => handle.datasync())
    } else {
      if (crc !== file.crc)
        throw corruption(`${this.#place.name}/${file.name}`, "differs from the sender's checksum")
      this.#position = { file: number + 1, offset: 0, crc: 0 }
      this.#handle = null
      await this.#startSync(() => this.#complete(handle, path))
    }
    this.#doneBytes += bytesWritten
    return bytesWritten
  }

  async #startSync(sync: () => Promise<void>): Promise<void> {
    await this.#syncing
    this.#syncing = sync().catch((error: unknown) => this.#fail(error))
  }

  async #complete(handle: FileHandle, path: string): Promise<void> {
    await handle.datasync().finally(() => handle.close())
    // After a failed sync, a later one can succeed although the bytes are lost.
    if (this.#failure !== null) return
    await rename(path + PARTIAL_SUFFIX, path)
    this.#completeFiles += 1
  }

  #fail(error: unknown): void {
    this.#failure ??= faultOf(this.#place.name, error)
  }

  finish(): Promise<boolean> {
    return this.#end(async () => {
      await this.#writeIdentity()
      return this.#completeFiles === this.#files.length
    })
  }

  close(): Promise<void> {
    return this.#end(() => Promise.resolve())
  }

  async #end<Result>(lastStep: () => Promise<Result>): Promise<Result> {
    try {
      await this.#syncing
      await this.#handle?.close()
      return await lastStep()
    } catch (error) {
      throw faultOf(this.#place.name, error)
    } finally {
      this.#place.release()
    }
  }

  /** Writes the MANIFEST, the witness and CURRENT for the complete tables. Without a MANIFEST, the engine is empty. */
  async #writeIdentity(): Promise<void> {
    const { folder } = this.#place
    const { manifest, tables, largest } = this.#listing
    const complete = tables.slice(0, Math.max(0, this.#completeFiles - 1))
    if (this.#completeFiles > 0) {
      const written = await this.#writeManifest(tables.slice(complete.length))
      // This also syncs the directory, and so the names of the MANIFEST and the tables.
      await writeWitness(folder, {
        manifest: manifest.name,
        manifestBytes: written.bytes,
        manifestCrc: written.crc,
        tables: new Map(complete.map(({ name, bytes, crc }) => [name, { bytes, crc }])),
        largest,
      })
      await replaceFile(folder, 'CURRENT', Buffer.from(`${manifest.name}\n`))
    }
    const kept = new Set(['CURRENT', 'WITNESS', manifest.name, ...complete.map(({ name }) => name)])
    for (const file of await readdir(folder)) if (!kept.has(file)) await rm(join(folder, file))
  }

  /** Copies the sender's MANIFEST, and drops the `missing` tables from the copy. A crash leaves the original for another attempt. */
  async #writeManifest(missing: readonly ListedTable[]): Promise<TableSum> {
    const { folder } = this.#place
    const { name, bytes, crc } = this.#listing.manifest
    await copyFile(join(folder, SENT_MANIFEST), join(folder, name))
    if ((await sumPrefix(this.#place, name, Number.POSITIVE_INFINITY)) !== crc)
      throw corruption(`${this.#place.name}/${SENT_MANIFEST}`, 'has changed')
    const edit = encodeDropEdit(bytes, missing)
    const handle = await open(join(folder, name), 'a')
    try {
      await handle.appendFile(edit)
      await handle.sync()
    } finally {
      await handle.close()
    }
    return { bytes: bytes + edit.length, crc: crc32(edit, crc) }
  }
}
