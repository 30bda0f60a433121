/**
 * Numbered keys with incompressible values. A value is a section of an AES-CTR key stream, so the drill can check any key
 * without remembering its value, and generating gigabytes takes little CPU time.
 */
import { Buffer } from 'node:buffer'
import { createCipheriv, createHash } from 'node:crypto'
import type { Database } from '../../api/api.ts'
import type { Audit } from './drill-plan.ts'

export const VALUE_BYTES = 1_000
const CIPHER_BLOCK_BYTES = 16
const BLOCKS_PER_VALUE = Math.ceil(VALUE_BYTES / CIPHER_BLOCK_BYTES)
const STRIDE_BYTES = BLOCKS_PER_VALUE * CIPHER_BLOCK_BYTES
const AUDIT_BATCH_KEYS = 500

export class KeySeries {
  readonly #prefix: string
  readonly #cipherKey: Buffer

  constructor(prefix: string) {
    this.#prefix = prefix
    this.#cipherKey = createHash('sha256').update(prefix).digest()
  }

  key(number: number): string {
    return `${this.#prefix}:${number}`
  }

  value(number: number): Buffer {
    return this.values(number, 1)[0] as Buffer
  }

  /** The values of `count` consecutive keys. */
  values(first: number, count: number): Buffer[] {
    const counter = Buffer.alloc(CIPHER_BLOCK_BYTES)
    counter.writeBigUInt64BE(BigInt(first * BLOCKS_PER_VALUE), 8)
    const stream = createCipheriv('aes-256-ctr', this.#cipherKey, counter).update(
      Buffer.alloc(count * STRIDE_BYTES),
    )
    return Array.from({ length: count }, (_, at) =>
      stream.subarray(at * STRIDE_BYTES, at * STRIDE_BYTES + VALUE_BYTES),
    )
  }

  /** Reads the keys. A missing or wrong value counts as lost, and one that was appended more than once as duplicated. */
  async audit(db: Database, numbers: readonly number[]): Promise<Audit> {
    let [lostWrites, doubledWrites] = [0, 0]
    for (let from = 0; from < numbers.length; from += AUDIT_BATCH_KEYS) {
      const batch = numbers.slice(from, from + AUDIT_BATCH_KEYS)
      const values = (await db.keys.bytes.command(
        'MGET',
        ...batch.map((number) => this.key(number)),
      )) as (Uint8Array | null)[]
      for (const [at, number] of batch.entries()) {
        const found = values[at] ?? new Uint8Array()
        if (!this.value(number).equals(found.subarray(0, VALUE_BYTES))) lostWrites += 1
        else if (found.length > VALUE_BYTES) doubledWrites += 1
      }
    }
    return { lostWrites, doubledWrites }
  }
}
