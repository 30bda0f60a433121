/** The primitives of Redis' RDB encoding: lengths, and strings that are plain, integers or LZF-compressed. */
import { Buffer } from 'node:buffer'
import { MalformedBytes } from '../../../base/byte-reader.ts'
import { type ByteString, bufferToBytes } from '../../../base/bytes.ts'
import { COMMAND_WRITE_BYTES_MAX } from '../../../base/machine.ts'
import { readU32, u64Bytes } from '../record-keys.ts'
import { littleEndian } from './listpack.ts'

const SPECIAL = 0xc0
const LENGTH_32 = 0x80
const LENGTH_64 = 0x81
const COMPRESSED = 3

export function malformed(): never {
  throw new MalformedBytes('malformed DUMP payload')
}

/**
 * The maximum number of elements in a payload. Compression lets a small payload expand to more elements than fit in a node's
 * memory.
 */
export const DUMP_ELEMENTS_MAX = 4_000_000

/**
 * Limits the number of long names with the same length and prefix. V8 hashes a long string by its length alone, so a `Map`
 * compares it with every other key of that length. That takes quadratic time if the keys also share a long prefix, and such
 * keys compress into a very small payload.
 */
export const SIMILAR_NAMES = { countMax: 32, bytesMin: 16_000, prefixBytes: 256 } as const

/** What a decoded element counts towards a memory limit. */
const ELEMENT_BYTES = 16

export type DumpLimit = 'noMemory' | 'tooLong' | 'tooMany' | 'tooSimilar'

export class RdbInput {
  readonly #bytes: ByteString
  readonly #stringBytesMax: number
  /** The number of long names seen for each combination of length and prefix. */
  readonly #similarNames = new Map<string, number>()
  #elementsLeft: number
  #memoryBytesLeft: number
  #at = 0
  #expandedBytes = 0
  /** The limit at which reading stopped. */
  exceeded: DumpLimit | null = null

  constructor(
    bytes: ByteString,
    stringBytesMax: number,
    elementsMax: number = DUMP_ELEMENTS_MAX,
    memoryBytesMax: number = Number.POSITIVE_INFINITY,
  ) {
    this.#memoryBytesLeft = memoryBytesMax
    this.#bytes = bytes
    this.#stringBytesMax = stringBytesMax
    this.#elementsLeft = elementsMax
  }

  countElements(count: number): void {
    this.#elementsLeft -= count
    if (this.#elementsLeft < 0) this.#exceed('tooMany')
    this.#countMemory(count * ELEMENT_BYTES)
  }

  /**
   * Counts a field, member, group or consumer name towards `SIMILAR_NAMES` before it becomes the key of a `Map`. The check
   * is skipped if there is no element limit.
   */
  countName(name: ByteString): ByteString {
    if (name.length < SIMILAR_NAMES.bytesMin || this.#elementsLeft === Number.POSITIVE_INFINITY) return name
    const key = `${name.length} ${name.slice(0, SIMILAR_NAMES.prefixBytes)}`
    const count = (this.#similarNames.get(key) ?? 0) + 1
    if (count > SIMILAR_NAMES.countMax) this.#exceed('tooSimilar')
    this.#similarNames.set(key, count)
    return name
  }

  /** Counts bytes that decoding adds to the value, beyond those in the payload, towards the write limit. */
  countExpansion(bytes: number): void {
    this.#expandedBytes += bytes
    if (this.#expandedBytes > COMMAND_WRITE_BYTES_MAX) this.#exceed('tooLong')
    this.#countMemory(bytes)
  }

  #countMemory(bytes: number): void {
    this.#memoryBytesLeft -= bytes
    if (this.#memoryBytesLeft < 0) this.#exceed('noMemory')
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length
  }

  byte(): number {
    return this.take(1).charCodeAt(0)
  }

  length(): number {
    const first = this.byte()
    if (first < 0x40) return first
    if (first < LENGTH_32) return ((first & 0x3f) << 8) | this.byte()
    return first === LENGTH_32 ? readU32(this.take(4), 0) : malformed()
  }

  /** A length of up to 64 bits, as 8 big-endian bytes. */
  wideLength(): ByteString {
    return this.#bytes.charCodeAt(this.#at) === LENGTH_64 ? this.take(9).slice(1) : u64Bytes(this.length())
  }

  /** A count, then that many items. Each item must consume input, and counts as `weight` elements. */
  repeated<Item>(read: () => Item, weight: number = 1): Item[] {
    return [...this.each(read, weight)]
  }

  /** Like `repeated`, but reads the items lazily. */
  *each<Item>(read: () => Item, weight: number = 1): Generator<Item, void, undefined> {
    for (let count = this.length(); count > 0; count--) {
      this.countElements(weight)
      yield read()
    }
  }

  /** Counts the items of a compact encoding while they are decoded. */
  *counted(items: Iterable<ByteString>): Generator<ByteString, void, undefined> {
    for (const item of items) {
      this.countElements(1)
      yield item
    }
  }

  string(): ByteString {
    if (!(this.#bytes.charCodeAt(this.#at) >= SPECIAL)) return this.take(this.length())
    const encoding = this.byte() - SPECIAL
    if (encoding < COMPRESSED) return String(this.signed(1 << encoding))
    return encoding === COMPRESSED ? this.#compressed() : malformed()
  }

  /** Little-endian. */
  signed(size: number): bigint {
    return BigInt.asIntN(size * 8, littleEndian(this.take(size), 0, size))
  }

  take(length: number): ByteString {
    if (this.#at + length > this.#bytes.length) malformed()
    this.#at += length
    return this.#bytes.slice(this.#at - length, this.#at)
  }

  #compressed(): ByteString {
    const [compressedLength, length] = [this.length(), this.length()]
    if (length > this.#stringBytesMax) this.#exceed('tooLong')
    this.countExpansion(length)
    return decompress(this.take(compressedLength), length) ?? malformed()
  }

  #exceed(limit: DumpLimit): never {
    this.exceeded = limit
    return malformed()
  }
}

/** One input byte expands to at most this many bytes, so a larger declared length is invalid. */
const LZF_RATIO_MAX = 264

/**
 * LZF: a control byte n below 32 is followed by n + 1 literals. Any other is a back-reference: its upper three bits (if
 * 7, plus another byte) are the length minus 2, and its lower five bits with the next byte are the distance minus 1.
 */
function decompress(bytes: ByteString, length: number): ByteString | null {
  if (length > bytes.length * LZF_RATIO_MAX) return null
  const output = Buffer.alloc(length)
  let written = 0
  for (let at = 0; at < bytes.length;) {
    const control = bytes.charCodeAt(at++)
    if (control < 32) {
      const end = at + control + 1
      if (end > bytes.length || written + control + 1 > length) return null
      while (at < end) output[written++] = bytes.charCodeAt(at++)
      continue
    }
    let run = control >>> 5
    if (run === 7) run += at < bytes.length ? bytes.charCodeAt(at++) : Number.NaN
    const distance = (((control & 0x1f) << 8) | bytes.charCodeAt(at++)) + 1
    const end = written + run + 2
    if (at > bytes.length || !(end <= length) || distance > written) return null
    for (; written < end; written++) output[written] = output[written - distance] as number
  }
  return written === length ? bufferToBytes(output) : null
}
