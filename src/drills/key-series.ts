/**
 * Numbered keys with incompressible values. A value is a section of an AES-CTR key stream, so the drill can check any key
 * without remembering its value, and generating gigabytes takes little CPU time.
 */
import { Buffer } from 'node:buffer'
import { createCipheriv, createHash } from 'node:crypto'
import type { Database } from '../api/api.ts'
import type { Audit } from './drill-plan.ts'

const CIPHER_BLOCK_BYTES = 16
const AUDIT_BATCH_BYTES = 500_000
/** A batch of small values ends at this many keys, so that one command does not occupy a node for long. */
const BATCH_KEYS_MAX = 1_000

export class KeySeries {
  readonly valueBytes: number
  readonly #prefix: string
  readonly #cipherKey: Buffer

  constructor(prefix: string, valueBytes: number) {
    this.valueBytes = valueBytes
    this.#prefix = prefix
    this.#cipherKey = createHash('sha256').update(prefix).digest()
  }

  key(number: number): string {
    return `${this.#prefix}:${number}`
  }

  /** The number of keys in a batch whose values have about this size. */
  batchKeys(bytes: number): number {
    return Math.min(BATCH_KEYS_MAX, Math.ceil(bytes / this.valueBytes))
  }

  value(number: number): Buffer {
    return this.values(number, 1)[0] as Buffer
  }

  /** The values of `count` consecutive keys. */
  values(first: number, count: number): Buffer[] {
    const blocksPerValue = Math.ceil(this.valueBytes / CIPHER_BLOCK_BYTES)
    const strideBytes = blocksPerValue * CIPHER_BLOCK_BYTES
    const counter = Buffer.alloc(CIPHER_BLOCK_BYTES)
    counter.writeBigUInt64BE(BigInt(first * blocksPerValue), 8)
    const stream = createCipheriv('aes-256-ctr', this.#cipherKey, counter).update(
      Buffer.alloc(count * strideBytes),
    )
    return Array.from({ length: count }, (_, at) =>
      stream.subarray(at * strideBytes, at * strideBytes + this.valueBytes),
    )
  }

  /** Reads the keys. A missing or wrong value counts as lost, and one that was appended more than once as duplicated. */
  async audit(db: Database, numbers: readonly number[]): Promise<Audit> {
    let [lostWrites, doubledWrites] = [0, 0]
    const batchKeys = this.batchKeys(AUDIT_BATCH_BYTES)
    for (let from = 0; from < numbers.length; from += batchKeys) {
      const batch = numbers.slice(from, from + batchKeys)
      const values = (await db.keys.bytes.command(
        'MGET',
        ...batch.map((number) => this.key(number)),
      )) as (Uint8Array | null)[]
      for (const [at, number] of batch.entries()) {
        const found = values[at] ?? new Uint8Array()
        if (!this.value(number).equals(found.subarray(0, this.valueBytes))) lostWrites += 1
        else if (found.length > this.valueBytes) doubledWrites += 1
      }
    }
    return { lostWrites, doubledWrites }
  }
}
