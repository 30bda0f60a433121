/** The encoding of records within the chunks of a run (docs/internals/formats/backup.md). */

import type { ByteReader } from '../../../base/byte-reader.ts'
import { MalformedBytes } from '../../../base/byte-reader.ts'
import type { ByteWriter } from '../../../base/byte-writer.ts'
import type { ByteString } from '../../../base/bytes.ts'

export type Run = {
  readonly id: string
  /** The hash of the run's chunk list. */
  readonly list: string
  /** The number of chunks; manifests store it under this name. */
  readonly pieces: number
  readonly records: number
  readonly plainBytes: number
  readonly storedBytes: number
  /** In a backup's manifest, when the run was last read completely; 0 if never. Absent before release 0.11. */
  readonly readMs?: number
}

const RecordKind = { tombstone: 0, value: 1, part: 2 } as const

/** A null `value` is a tombstone. */
export type RunRecord = { readonly key: ByteString; readonly value: ByteString | null }

export function writeRecord(writer: ByteWriter, key: ByteString, value: ByteString | null): void {
  writer.byteString(key)
  writer.u8(value === null ? RecordKind.tombstone : RecordKind.value)
  if (value !== null) writer.byteString(value)
}

/** Writes one part of a large value. The next record has the same key and continues it. */
export function writePart(writer: ByteWriter, key: ByteString, part: ByteString): void {
  writer.byteString(key)
  writer.u8(RecordKind.part)
  writer.byteString(part)
}

/** Reassembles large values whose parts span chunks. */
export class RecordJoiner {
  #key: ByteString | null = null
  #parts: ByteString[] = []

  /** Returns the records that end in this chunk. */
  read(reader: ByteReader): readonly RunRecord[] {
    const records: RunRecord[] = []
    while (reader.remaining > 0) {
      const key = reader.byteString()
      const kind = reader.u8()
      if (this.#key !== null && (this.#key !== key || kind === RecordKind.tombstone)) {
        throw new MalformedBytes('a multi-part value is incomplete')
      }
      if (kind === RecordKind.tombstone) records.push({ key, value: null })
      else if (kind === RecordKind.value) records.push({ key, value: this.#join(reader.byteString()) })
      else if (kind === RecordKind.part) {
        this.#key = key
        this.#parts.push(reader.byteString())
      } else throw new MalformedBytes(`unknown kind of record ${kind}`)
    }
    return records
  }

  expectEnd(): void {
    if (this.#key !== null) throw new MalformedBytes('the last value is truncated')
  }

  #join(last: ByteString): ByteString {
    if (this.#key === null) return last
    const value = this.#parts.join('') + last
    this.#key = null
    this.#parts = []
    return value
  }
}
