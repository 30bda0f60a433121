/**
 * The leading rows of a vector table, in a file that holds them back to back in the kernel's layout. Only their CRC32 checksums stay
 * in memory.
 *
 * Failure model: a failed write changes nothing, and the caller keeps the rows. A failed read or a checksum mismatch is reported to
 * the storage and throws a corruption error, so no caller sees a corrupt row.
 */
import { crc32OfRange } from '../../../base/checksum.ts'
import { reportCorruption, type SpillFile, type VectorStorage } from './vector-storage.ts'

/** Reading this many unneeded bytes between two rows costs as much as a second read. */
const GAP_BYTES_MAX = 16 * 1024

export class SpilledRows {
  readonly #storage: VectorStorage
  /** The size of a vector in bytes, and the distance between rows. */
  readonly #width: number
  readonly #stride: number
  #file: SpillFile | null = null
  #checksums = new Uint32Array()
  #count = 0

  constructor(storage: VectorStorage, width: number, stride: number) {
    this.#storage = storage
    this.#width = width
    this.#stride = stride
  }

  get count(): number {
    return this.#count
  }

  get memoryBytes(): number {
    return this.#checksums.byteLength
  }

  /** The CRC32 of a vector, without its padding. */
  checksumOf(row: number): number {
    return this.#checksums[row] as number
  }

  /** False if the rows were not written. */
  append(rows: Uint8Array): boolean {
    if (!this.#storage.isWritable) return false
    try {
      this.#file ??= this.#storage.create()
      this.#file.write(rows, this.#count * this.#stride)
    } catch (error) {
      this.#storage.onWriteFailure(error)
      return false
    }
    const end = this.#count + rows.length / this.#stride
    if (end > this.#checksums.length) {
      const checksums = new Uint32Array(Math.max(end, 2 * this.#checksums.length))
      checksums.set(this.#checksums)
      this.#checksums = checksums
    }
    for (let at = 0; at < rows.length; at += this.#stride)
      this.#checksums[this.#count++] = crc32OfRange(rows, at, at + this.#width)
    return true
  }

  /**
   * Reads rows into `into`, starting at `rows[from]`, until `into` is full or a row is not in the file. Writes each row's
   * position in `into`, counted in rows and ascending, to `picks`. Returns the number of rows read.
   */
  read(rows: Uint32Array, from: number, into: Uint8Array, picks: Uint32Array): number {
    const stride = this.#stride
    const capacity = into.length / stride
    const end = Math.min(rows.length, from + picks.length)
    let next = from
    for (let used = 0; used < capacity && next < end && (rows[next] as number) < this.#count;) {
      // One read covers a run of ascending rows that lie close together.
      const first = rows[next] as number
      let last = first
      picks[next++ - from] = used
      for (; next < end; next++) {
        const row = rows[next] as number
        if (row <= last || row >= this.#count || used + row - first >= capacity) break
        if ((row - last - 1) * stride > GAP_BYTES_MAX) break
        picks[next - from] = used + row - first
        last = row
      }
      const length = last - first + 1
      this.#readRun(into.subarray(used * stride, (used + length) * stride), first)
      used += length
    }
    for (let at = from; at < next; at++)
      this.#verify(rows[at] as number, into, (picks[at - from] as number) * stride)
    return next - from
  }

  /** Removes the file and all rows. */
  clear(): void {
    this.#file?.remove()
    this.#file = null
    this.#checksums = new Uint32Array()
    this.#count = 0
  }

  #readRun(into: Uint8Array, first: number): void {
    try {
      ;(this.#file as SpillFile).read(into, first * this.#stride)
    } catch (cause) {
      throw reportCorruption(this.#storage, `reading row ${first} failed`, cause)
    }
  }

  #verify(row: number, bytes: Uint8Array, at: number): void {
    if (crc32OfRange(bytes, at, at + this.#width) !== this.#checksums[row])
      throw reportCorruption(this.#storage, `checksum mismatch in row ${row}`)
    // Zero the padding, which the kernel reads but the checksum does not cover.
    if (this.#width < this.#stride) bytes.fill(0, at + this.#width, at + this.#stride)
  }
}
