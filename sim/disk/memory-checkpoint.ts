/**
 * Checkpoints of in-memory engines. A checkpoint is a sequence of small tables, each with a checksum, so that the simulator meets
 * partly received and corrupt files as a real disk has them.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { crc32 } from 'node:zlib'
import { ByteReader } from '../../src/base/byte-reader.ts'
import { ByteWriter } from '../../src/base/byte-writer.ts'
import type { ByteString } from '../../src/base/bytes.ts'
import { EngineFault } from '../../src/env/engine.ts'
import type { EngineCheckpoint, IncomingEngine } from '../../src/env/engine-files.ts'
import { MemoryTable } from './memory-table.ts'

const TABLE_BYTES = 32 * 1024

type ListedTable = { readonly bytes: number; readonly crc: number }

/** `faultOf` is called for each read. A corruption fault silently changes a byte, as a disk would. */
export function checkpointOf(
  records: MemoryTable,
  key: ByteString,
  faultOf: () => EngineFault | null,
): EngineCheckpoint {
  const tables: Uint8Array[] = []
  for (let from = ''; ;) {
    const page = records.range({ from, to: '\xff'.repeat(8), limit: records.size, bytesMax: TABLE_BYTES })
    if (page.length === 0) break
    const writer = new ByteWriter()
    for (const record of page) for (const field of [record.key, record.value]) writer.byteString(field)
    tables.push(writer.takeBytes())
    from = `${page.at(-1)?.key}\x00`
  }
  const content = Buffer.concat(tables)
  return {
    listing: JSON.stringify(tables.map((table) => ({ bytes: table.length, crc: crc32(table) }))),
    totalBytes: content.length,
    value: records.get(key) ?? null,
    read: async (offset, bytes) => {
      const fault = faultOf()
      if (fault !== null && fault.kind !== 'corruption') throw fault
      const chunk = Buffer.from(content.subarray(offset, offset + bytes))
      if (fault !== null && chunk.length > 0) chunk[0] = ~(chunk[0] as number)
      return chunk
    },
    close: async () => {},
  }
}

/** The files of an unfinished engine. They outlive the process that receives them. */
export class ReceivedTables {
  readonly #name: string
  readonly #label: ByteString
  readonly #listed: readonly ListedTable[]
  readonly #complete: Buffer[] = []
  #partial = Buffer.alloc(0)

  constructor(name: string, listing: ByteString, label: ByteString) {
    this.#name = name
    this.#label = label
    try {
      this.#listed = (JSON.parse(listing) as ListedTable[]).map(({ bytes, crc }) => ({ bytes, crc }))
    } catch {
      throw new EngineFault('corruption', name, 'the listing of its files is malformed')
    }
  }

  /** A crash keeps the complete tables, and this share of the next one. */
  crash(keptShare: number): void {
    this.#partial = this.#partial.subarray(0, Math.floor(keptShare * this.#partial.length))
  }

  /** `mayFail` throws the disk's faults. `onEnd` receives the records of a finished engine, or null after `close`. */
  open(
    mayFail: (call: 'write' | 'persist') => void,
    onEnd: (records: MemoryTable | null) => void,
  ): IncomingEngine {
    const doneBytes = (): number =>
      this.#complete.reduce((sum, { length }) => sum + length, this.#partial.length)
    const totalBytes = this.#listed.reduce((sum, { bytes }) => sum + bytes, 0)
    let failure: Error | null = null
    return {
      label: this.#label,
      totalBytes,
      get doneBytes() {
        return doneBytes()
      },
      append: async (bytes) => {
        assert(doneBytes() + bytes.length <= totalBytes, 'the bytes exceed the checkpoint')
        try {
          if (failure !== null) throw failure
          mayFail('write')
          this.#append(bytes)
        } catch (error) {
          failure = error as Error
          throw error
        }
      },
      finish: async () => {
        onEnd(null)
        mayFail('persist')
        onEnd(this.#records())
        return this.#complete.length === this.#listed.length
      },
      close: async () => onEnd(null),
    }
  }

  #append(bytes: Uint8Array): void {
    this.#partial = Buffer.concat([this.#partial, bytes])
    for (const { bytes: length, crc } of this.#listed.slice(this.#complete.length)) {
      if (this.#partial.length < length) return
      const table = this.#partial.subarray(0, length)
      const isIntact = crc32(table) === crc
      this.#partial = this.#partial.subarray(isIntact ? length : this.#partial.length)
      if (!isIntact) throw new EngineFault('corruption', this.#name, "differs from the sender's checksum")
      this.#complete.push(table)
    }
  }

  #records(): MemoryTable {
    const records = new MemoryTable()
    for (const table of this.#complete)
      for (const reader = new ByteReader(table); reader.remaining > 0;)
        records.put(reader.byteString(), reader.byteString())
    return records
  }
}
