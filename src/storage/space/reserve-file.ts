/**
 * A ballast file that holds disk space for recovery (docs/operations/disk-space.md). When the filesystem runs out, a running node
 * releases half of it and a starting node the rest, so a restart still finds space after another process has taken the first half.
 *
 * Failure model: the file holds no data and is never synced. Any length is valid, and so is its absence.
 */
import { Buffer } from 'node:buffer'
import type { Disk, DiskFile } from '../../env/disk.ts'
import type { Random } from '../../env/random.ts'

/** With a leading dot, so that a directory with nothing else still counts as empty. */
export const RESERVE_FILE = '.reserve'
const CHUNK_BYTES = 256 * 1024

export class ReserveFile {
  readonly #disk: Disk
  readonly #random: Random
  #bytes: number | null = null

  constructor(disk: Disk, random: Random) {
    this.#disk = disk
    this.#random = random
  }

  /** Calls must not overlap with each other or with `resize`. */
  async size(): Promise<number> {
    if (!(await this.#disk.exists(RESERVE_FILE))) this.#bytes = 0
    this.#bytes ??= await this.#withFile('read', (file) => file.size())
    return this.#bytes
  }

  async resize(bytes: number): Promise<void> {
    const mode = (await this.#disk.exists(RESERVE_FILE)) ? 'write' : 'create'
    this.#bytes = null
    await this.#withFile(mode, async (file) => {
      const size = await file.size()
      if (bytes <= size) return file.truncate(bytes)
      // Random bytes: a compressing filesystem allocates nothing for zeros.
      const chunk = Buffer.alloc(Math.min(CHUNK_BYTES, bytes - size))
      for (let at = 0; at + 4 <= chunk.length; at += 4) chunk.writeUInt32LE(this.#random.u32(), at)
      const chunks: Buffer[] = []
      for (let at = size; at < bytes; at += chunk.length) chunks.push(chunk.subarray(0, bytes - at))
      return file.write(chunks, size)
    })
  }

  async #withFile<Result>(
    mode: 'create' | 'write' | 'read',
    use: (file: DiskFile) => Promise<Result>,
  ): Promise<Result> {
    const file = await this.#disk.open(RESERVE_FILE, mode)
    try {
      return await use(file)
    } finally {
      await file.close()
    }
  }
}
