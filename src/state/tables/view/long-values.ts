/**
 * The long values of one column, back to back in a file. Memory holds an offset and a CRC32 checksum per row. A small column gets
 * no file.
 *
 * Failure model: values stay in memory until a write succeeds. A failed read or a checksum mismatch is reported to the storage and
 * throws a corruption error, so no caller sees a corrupt value.
 */
import { crc32OfRange } from '../../../base/checksum.ts'
import { reportCorruption, type SpillFile, type VectorStorage } from '../distance/vector-storage.ts'
import type { TextColumn } from '../text/inverted-index.ts'
import { withCapacity } from '../text/with-capacity.ts'
import { ByteBlocks } from './byte-blocks.ts'

const READ_BACK_BYTES = 1024 * 1024

export class LongValues {
  readonly #storage: VectorStorage
  #file: SpillFile | null = null
  /** Row i is the bytes from `offsets[i]` to `offsets[i + 1]`. A row without a long value is empty. */
  #offsets = new Uint32Array(1)
  #checksums = new Uint32Array(0)
  #count = 0
  #writtenBytes = 0
  /** The values of the rows below this are in the file. */
  #writtenCount = 0
  /** The values that follow the file's, at their offsets. */
  readonly #unwritten = new ByteBlocks()

  constructor(storage: VectorStorage) {
    this.#storage = storage
  }

  get sizeBytes(): number {
    return this.#offsets[this.#count] as number
  }

  get unwrittenBytes(): number {
    return this.sizeBytes - this.#writtenBytes
  }

  get memoryBytes(): number {
    return this.#offsets.byteLength + this.#checksums.byteLength + this.unwrittenBytes
  }

  /** 0 if the row has no long value. */
  bytesAt(row: number): number {
    return row < this.#count ? (this.#offsets[row + 1] as number) - (this.#offsets[row] as number) : 0
  }

  /** `column` has one value for each of `rows`, which must ascend and follow all earlier rows. It is not retained. */
  append(rows: Uint32Array, { offsets, values }: TextColumn): void {
    const start = this.sizeBytes
    const end = (rows.at(-1) as number) + 1
    this.#offsets = withCapacity(this.#offsets, end + 1)
    this.#checksums = withCapacity(this.#checksums, end)
    for (const [at, row] of rows.entries()) {
      const [from, to] = [offsets[at] as number, offsets[at + 1] as number]
      this.#offsets.fill(start + from, this.#count + 1, row + 1)
      this.#offsets[row + 1] = start + to
      this.#checksums[row] = crc32OfRange(values, from, to)
      this.#count = row + 1
    }
    this.spill(start)
    const bytes = values.subarray(0, offsets[rows.length])
    if (this.#writtenBytes === start && this.#write(bytes)) this.#writtenCount = end
    else this.#unwritten.write(bytes, start)
  }

  /** Writes the values below the offset `end` that are still in memory, if it can. */
  spill(end: number = this.sizeBytes): void {
    for (; this.#writtenBytes < end; this.#writtenCount++) {
      const length = this.bytesAt(this.#writtenCount)
      if (length === 0) continue
      if (!this.#mayWrite) return
      const value = new Uint8Array(length)
      this.#unwritten.read(value, this.#writtenBytes)
      if (!this.#write(value)) return
      this.#unwritten.freeBefore(this.#writtenBytes)
    }
    this.#unwritten.clear()
  }

  /** Moves the last values of the file to memory, and shortens the file. False if that frees no disk space. */
  readBack(): boolean {
    if (this.#file === null || this.#writtenBytes === 0) return false
    const keptBytesMax = Math.max(0, this.#writtenBytes - READ_BACK_BYTES)
    for (; this.#writtenBytes > keptBytesMax; this.#writtenCount--) {
      const row = this.#writtenCount - 1
      if (this.bytesAt(row) === 0) continue
      const values = new Uint8Array(this.bytesAt(row))
      this.read(Uint32Array.of(row), { offsets: Int32Array.of(0, values.length), values })
      this.#writtenBytes -= values.length
      this.#unwritten.write(values, this.#writtenBytes)
    }
    try {
      this.#file.truncate(this.#writtenBytes)
      return true
    } catch (error) {
      this.#storage.onWriteFailure(error)
      return false
    }
  }

  /** Copies the long value of each of `rows` that has one to its position in the given column. */
  read(rows: Uint32Array, { offsets, values }: Pick<TextColumn, 'offsets' | 'values'>): void {
    for (let at = 0; at < rows.length;) {
      const first = at++
      const row = rows[first] as number
      if (this.bytesAt(row) === 0) continue
      if (!this.#isWritten(row)) {
        this.#unwritten.read(values.subarray(offsets[first], offsets[at]), this.#offsets[row] as number)
        continue
      }
      // One read covers a run of consecutive rows.
      while (rows[at] === row + at - first && this.#isWritten(rows[at] as number)) at++
      this.#readRun(values.subarray(offsets[first], offsets[at]), row)
      for (let one = first; one < at; one++) {
        const checksum = crc32OfRange(values, offsets[one] as number, offsets[one + 1] as number)
        if (checksum !== this.#checksums[rows[one] as number])
          throw reportCorruption(this.#storage, `checksum mismatch in the value of row ${rows[one]}`)
      }
    }
  }

  free(): void {
    this.#file?.remove()
    this.#file = null
  }

  #isWritten(row: number): boolean {
    return this.bytesAt(row) > 0 && (this.#offsets[row] as number) < this.#writtenBytes
  }

  get #mayWrite(): boolean {
    const { isWritable, residentBytesMax = 0 } = this.#storage
    return isWritable && this.sizeBytes > residentBytesMax && this.#storage.prefersMemory !== true
  }

  #write(bytes: Uint8Array): boolean {
    if (!this.#mayWrite) return false
    try {
      this.#file ??= this.#storage.create()
      this.#file.write(bytes, this.#writtenBytes)
    } catch (error) {
      this.#storage.onWriteFailure(error)
      return false
    }
    this.#writtenBytes += bytes.length
    return true
  }

  #readRun(into: Uint8Array, first: number): void {
    try {
      ;(this.#file as SpillFile).read(into, this.#offsets[first] as number)
    } catch (cause) {
      throw reportCorruption(this.#storage, `reading the value of row ${first} failed`, cause)
    }
  }
}
