/** MurmurHash64A with Redis' HyperLogLog seed. The words are pairs of 32-bit halves, since bigints are slow. */
import type { ByteString } from '../../../../base/bytes.ts'

const SEED = 0xadc8_3b19
const MULTIPLIER_HIGH = 0xc6a4_a793
const MULTIPLIER_LOW = 0x5bd1_e995

export class Word {
  high: number
  low: number

  constructor(high: number, low: number) {
    this.high = high
    this.low = low
  }

  multiply(): this {
    const upper = (this.low >>> 16) * MULTIPLIER_LOW
    const lower = (this.low & 0xffff) * MULTIPLIER_LOW
    const carry = Math.floor((upper + Math.floor(lower / 0x1_0000)) / 0x1_0000)
    this.high = (carry + Math.imul(this.high, MULTIPLIER_LOW) + Math.imul(this.low, MULTIPLIER_HIGH)) | 0
    this.low = Math.imul(this.low, MULTIPLIER_LOW)
    return this
  }

  /** `word ^= word >> 47` */
  fold(): this {
    this.low ^= this.high >>> 15
    return this
  }

  xor(other: Word): this {
    this.high ^= other.high
    this.low ^= other.low
    return this
  }
}

/** Little-endian. Bytes beyond the end read as zero. */
function wordAt(bytes: ByteString, at: number): Word {
  const half = (from: number): number =>
    bytes.charCodeAt(from) |
    (bytes.charCodeAt(from + 1) << 8) |
    (bytes.charCodeAt(from + 2) << 16) |
    (bytes.charCodeAt(from + 3) << 24)
  return new Word(half(at + 4), half(at))
}

export function murmurHash(bytes: ByteString): Word {
  const hash = new Word(0, bytes.length).multiply().xor(new Word(0, SEED))
  let at = 0
  for (; at + 8 <= bytes.length; at += 8) hash.xor(wordAt(bytes, at).multiply().fold().multiply()).multiply()
  if (at < bytes.length) hash.xor(wordAt(bytes, at)).multiply()
  return hash.fold().multiply().fold()
}
