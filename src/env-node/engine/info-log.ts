/**
 * Bounds RocksDB's info log, `LOG`. It grows by about 5 KB with each flush, and the binding has no option to rotate it.
 *
 * RocksDB keeps the file open and writes at its own offset, so truncating it frees the blocks but leaves a sparse file whose length
 * keeps growing. A copy of the directory would fill that hole with zeros. The first trim therefore unlinks the file, and keeps it open to
 * truncate it again. From then on, `LOG` is a copy of the latest messages, which each trim and the engine's close replace.
 *
 * Failure model: nothing depends on the log, so a failure is only logged. A crash loses the messages since the last trim, and a
 * trim loses those that RocksDB writes while it runs. Without sparse files, as on Windows, the log grows until the engine is reopened.
 */
import { Buffer } from 'node:buffer'
import { type FileHandle, open, readdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { sizeOf } from './engine-files.ts'
import { allocatedBytes, STAT_BLOCK_BYTES } from './rocksdb-space.ts'

const NAME = 'LOG'
const TRIM_BYTES = 256 * 1024
/** The space for the open file, its copy and the log of the previous run. */
export const INFO_LOG_BYTES = 3 * TRIM_BYTES

/** Call before RocksDB opens the directory, which renames `LOG` to `LOG.old.TIME`. Keeps only that log, unless it is oversized. */
export async function removeOldInfoLogs(folder: string): Promise<void> {
  const isOversized = (await sizeOf(join(folder, NAME))) > 2 * TRIM_BYTES
  for (const file of await listInfoLogs(folder))
    if (file !== NAME || isOversized) await rm(join(folder, file), { force: true })
}

async function listInfoLogs(folder: string): Promise<string[]> {
  return (await readdir(folder)).filter((file) => file === NAME || file.startsWith(`${NAME}.old.`))
}

export class InfoLog {
  readonly #folder: string
  readonly #onError: (error: unknown) => void
  /** The file to which RocksDB writes. Null until the first trim. */
  #unlinked: FileHandle | null = null
  /** The offset at which the messages since the last trim begin. */
  #start = 0
  #canTrim = process.platform !== 'win32'

  constructor(folder: string, onError: (error: unknown) => void) {
    this.#folder = folder
    this.#onError = onError
  }

  /** The disk space of all info logs of the engine. */
  async measure(): Promise<number> {
    let bytes = ((await this.#unlinked?.stat())?.blocks ?? 0) * STAT_BLOCK_BYTES
    for (const file of await listInfoLogs(this.#folder))
      bytes += await allocatedBytes(join(this.#folder, file))
    return bytes
  }

  /** Calls must not overlap. */
  async trim(): Promise<void> {
    if (this.#canTrim) await this.#trim(TRIM_BYTES).catch(this.#onError)
  }

  /** Call after RocksDB has closed. Writes nothing unless this process still owns the directory. */
  async close(ownsDirectory: boolean): Promise<void> {
    if (this.#unlinked === null) return
    if (ownsDirectory) await this.#trim(1).catch(this.#onError)
    await this.#unlinked.close()
  }

  async #trim(newBytesMin: number): Promise<void> {
    const path = join(this.#folder, NAME)
    const length = this.#unlinked === null ? await sizeOf(path) : (await this.#unlinked.stat()).size
    if (length - this.#start < newBytesMin) return
    this.#unlinked ??= await open(path, 'r+')
    // A filesystem without sparse files has filled the hole with zeros, and would do so after every trim.
    if (this.#start > 0)
      this.#canTrim = (await this.#unlinked.stat()).blocks * STAT_BLOCK_BYTES < length - this.#start / 2
    const latest = Buffer.allocUnsafe(Math.min(length - this.#start, TRIM_BYTES))
    const { bytesRead } = await this.#unlinked.read(latest, 0, latest.length, length - latest.length)
    await rm(path, { force: true })
    await this.#unlinked.truncate(0)
    this.#start = length
    // If RocksDB wrote between the previous trim's read and its truncation, those bytes now read as zeros.
    const copy = latest.subarray(0, bytesRead)
    await writeFile(path, copy.subarray(copy.lastIndexOf(0) + 1))
  }
}
