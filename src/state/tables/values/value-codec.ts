/**
 * The binary encoding of the arguments and results of remote operations (docs/internals/formats/library-calls.md), of small
 * messages between threads, and of the frames that a gateway forwards to a commit queue.
 *
 * Failure model: both directions throw `parameterInvalid` and nothing else. The decoder reads untrusted bytes: it checks
 * each length against the input before it allocates, bounds the recursion and the number of values, and sets no prototype.
 */

import { Buffer } from 'node:buffer'
import { isDate, isTypedArray } from 'node:util/types'
import type { ByteString } from '../../../base/bytes.ts'
import { isPlainObject } from '../../../base/json/json-shape.ts'
import { pooledArray } from '../../../base/pooled-array.ts'
import { RequestError } from '../refusals/request-error.ts'
import { DIGITS_MAX } from './exact-json.ts'
import { setMember } from './stored-values.ts'

const Tag = {
  undefined: 0,
  null: 1,
  false: 2,
  true: 3,
  int32: 4,
  float64: 5,
  bigint: 6,
  latin1: 7,
  utf16: 8,
  date: 9,
  array: 10,
  object: 11,
  float32List: 12,
  float64List: 13,
  typedArray: 14,
  /** Only between threads: the position of a property name in a list that both have. */
  listedName: 15,
} as const

/** Each type's index in this array is its number in the encoding. */
const TYPED_ARRAYS = [
  Uint8Array,
  Int8Array,
  Uint8ClampedArray,
  Uint16Array,
  Int16Array,
  Uint32Array,
  Int32Array,
  Float32Array,
  Float64Array,
  BigUint64Array,
  BigInt64Array,
] as const
const TYPED_ARRAY_NUMBERS = new Map<string, number>(TYPED_ARRAYS.map(({ name }, number) => [name, number]))

/** Deeper values are encoded and decoded without recursion. */
export const SHALLOW_DEPTH = 512
/** A type tag and a count. */
const HEADER_BYTES = 5
const SHORT_BIGINT_CHARS = 400
/** The cost of a value against the decoder's budget, roughly proportional to its memory. Any other value costs 1. */
const [CONTAINER_COST, TYPED_ARRAY_COST, DEEP_CONTAINER_COST] = [4, 8, 32]
/** Shorter arrays of numbers are encoded item by item. */
const LIST_LENGTH_MIN = 8
/** Up to this length, a loop is faster than a call into Buffer. */
const SHORT_STRING_CHARS = 32
const INITIAL_BYTES = 2_048
const SPARE_BYTES_MAX = 64 * 1024
const KNOWN_STRING_BITS = 10
/** Recently decoded short strings, by hash. Names repeat, and V8 must intern a new string before it can name a property. */
const knownStrings = Array.from({ length: 1 << KNOWN_STRING_BITS }, () => '')
/** Their bytes, which compare faster than their characters. */
const knownWords = new Int32Array((knownStrings.length * SHORT_STRING_CHARS) / 4)
const NO_NAMES: readonly string[] = []
const NO_SPACE = new RangeError('the value exceeds its space')

/** A value that another thread has encoded. The encoder copies its bytes, so the receiver decodes the value itself. */
export class EncodedValue {
  readonly bytes: ByteString

  constructor(bytes: ByteString) {
    this.bytes = bytes
  }
}

export function encodeValue(value: unknown): Buffer {
  const encoder = new Encoder(Buffer.allocUnsafe(INITIAL_BYTES))
  encoder.value(value, 0)
  return encoder.bytes.subarray(0, encoder.at)
}

/** Null while it is in use, because a getter in a value may encode another. */
let spareEncoder: Encoder | null = null

/** Returns the result of `use`, which must not keep the buffer. Reusing it saves two allocations for most values. */
export function withEncoding<Result>(value: unknown, use: (bytes: Buffer, length: number) => Result): Result {
  const encoder = spareEncoder ?? new Encoder(Buffer.allocUnsafe(INITIAL_BYTES))
  spareEncoder = null
  encoder.at = 0
  encoder.value(value, 0)
  const result = use(encoder.bytes, encoder.at)
  if (encoder.bytes.length <= SPARE_BYTES_MAX) spareEncoder = encoder
  return result
}

/** Returns null if the value is not plain data. */
export function encodeIfPlain(value: unknown): ByteString | null {
  try {
    return withEncoding(value, (bytes, length) => bytes.latin1Slice(0, length))
  } catch {
    // The caller keeps the value, and its validation or its transport reports what is wrong with it.
    return null
  }
}

/** `budget` bounds the memory of the result: one byte of input can describe an object. */
export function decodeValue(bytes: Buffer, budget = Number.POSITIVE_INFINITY): unknown {
  return new Decoder(bytes, { budget }).decodeAll()
}

let spareDecoder: Decoder | undefined

/** As `decodeValue`. Short inputs share one decoder and its buffer, which cost more to create than to use. */
export function decodeByteString(input: ByteString, budget = Number.POSITIVE_INFINITY): unknown {
  if (input.length > SPARE_BYTES_MAX) return decodeValue(Buffer.from(input, 'latin1'), budget)
  spareDecoder ??= new Decoder(Buffer.alloc(SPARE_BYTES_MAX))
  return spareDecoder.decodeCopy(input, budget)
}

let pooledDecoder: Decoder | undefined

/** Decodes a read that another thread has forwarded, of at most 64 KiB. Its typed arrays may share their buffer, so they must not outlive the read. */
export function decodeForwarded(input: ByteString): unknown {
  pooledDecoder ??= new Decoder(Buffer.alloc(SPARE_BYTES_MAX), { isPooled: true })
  return pooledDecoder.decodeCopy(input, Number.POSITIVE_INFINITY)
}

export class Encoder {
  bytes: Buffer
  at = 0
  readonly #names: ReadonlyMap<string, number> | null
  #view: DataView
  #end: number
  #mayGrow = true

  /** `names` are for another thread of this process, to which an undefined property and an absent one are the same. */
  constructor(bytes: Buffer, names?: readonly string[]) {
    this.#names = names === undefined ? null : new Map(names.map((name, at) => [name, at]))
    this.bytes = bytes
    this.#view = viewOf(bytes)
    this.#end = bytes.length
  }

  /** Encodes in place, and returns the offset after the value. Null if it does not fit before `end`, or is not plain data. */
  encodeAt(value: unknown, start: number, end: number): number | null {
    this.at = start
    this.#end = end
    this.#mayGrow = false
    try {
      this.value(value, 0)
      return this.at
    } catch {
      // The caller sends the value by structured cloning instead, which reports what it cannot copy.
      return null
    }
  }

  value(value: unknown, depth: number): void {
    if (typeof value === 'string') this.#string(value)
    else if (typeof value === 'number') {
      if (Object.is(value | 0, value)) this.#header(Tag.int32, value >>> 0, 0)
      else this.#float64(Tag.float64, value)
    } else if (typeof value === 'boolean') this.#tag(value ? Tag.true : Tag.false, 0)
    else if (value === undefined || value === null) this.#tag(value === null ? Tag.null : Tag.undefined, 0)
    else if (typeof value === 'bigint') this.#bigint(value)
    else if (depth >= SHALLOW_DEPTH) this.#deep(value)
    else if (Array.isArray(value)) this.#array(value, depth + 1)
    else if (ArrayBuffer.isView(value) && isTypedArray(value)) this.#typedArray(value)
    else if (value instanceof EncodedValue) this.#copy(value)
    else if (isPlainObject(value)) this.#object(value, depth + 1)
    else if (isDate(value)) this.#float64(Tag.date, value.getTime())
    else throw notPlain(`${Object.prototype.toString.call(value)} cannot be sent`)
  }

  #copy({ bytes }: EncodedValue): void {
    // This only reserves the space. The bytes start with their own tag, which overwrites this one.
    this.#tag(Tag.null, bytes.length - 1)
    this.at += this.bytes.latin1Write(bytes, this.at - 1, bytes.length) - 1
  }

  #deep(root: unknown): void {
    const ancestors = new Set<unknown>()
    const frames = [{ container: null as unknown, items: [root].values() }]
    for (let frame = frames.at(-1); frame !== undefined; frame = frames.at(-1)) {
      const { done, value } = frame.items.next()
      if (done === true) ancestors.delete(frames.pop()?.container)
      else if (ancestors.has(value)) throw notPlain('they are circular')
      else if (Array.isArray(value) || isPlainObject(value)) {
        const isList = Array.isArray(value)
        const items: unknown[] = isList ? value : namesAndValues(value)
        this.#header(isList ? Tag.array : Tag.object, isList ? items.length : items.length / 2, 0)
        ancestors.add(value)
        frames.push({ container: value, items: items.values() })
      } else this.value(value, 0)
    }
  }

  /** Writes a type tag, and reserves space for `moreBytes` after it. */
  #tag(tag: number, moreBytes: number): void {
    if (this.at + 1 + moreBytes > this.#end) this.#grow(1 + moreBytes)
    this.bytes[this.at++] = tag
  }

  /** As `#tag`, with a count after the tag. */
  #header(tag: number, count: number, moreBytes: number): void {
    if (this.at + HEADER_BYTES + moreBytes > this.#end) this.#grow(HEADER_BYTES + moreBytes)
    this.bytes[this.at] = tag
    this.#view.setUint32(this.at + 1, count, true)
    this.at += HEADER_BYTES
  }

  #grow(moreBytes: number): void {
    if (!this.#mayGrow) throw NO_SPACE
    const grown = Buffer.allocUnsafe(Math.max(this.at + moreBytes + INITIAL_BYTES, this.bytes.length * 2))
    this.bytes.copy(grown, 0, 0, this.at)
    this.bytes = grown
    this.#view = viewOf(grown)
    this.#end = grown.length
  }

  #float64(tag: number, value: number): void {
    this.#tag(tag, 8)
    this.#view.setFloat64(this.at, value, true)
    this.at += 8
  }

  #bigint(value: bigint): void {
    const digits = String(value)
    this.#header(Tag.bigint, digits.length, digits.length)
    this.at += this.bytes.write(digits, this.at, 'latin1')
  }

  #string(text: string): void {
    const { length } = text
    if (length <= SHORT_STRING_CHARS) {
      this.#header(Tag.latin1, length, length)
      const { bytes, at } = this
      let bits = 0
      for (let index = 0; index < length; index++) {
        const code = text.charCodeAt(index)
        bits |= code
        bytes[at + index] = code
      }
      this.at += bits <= 0xff ? length : -HEADER_BYTES
      if (bits <= 0xff) return
    }
    const isWide = /[\u0100-\uffff]/.test(text)
    this.#header(isWide ? Tag.utf16 : Tag.latin1, length, isWide ? 2 * length : length)
    this.at += isWide
      ? this.bytes.write(text, this.at, 'utf16le')
      : this.bytes.latin1Write(text, this.at, length)
  }

  #array(items: readonly unknown[], depth: number): void {
    const { length } = items
    const width = length < LIST_LENGTH_MIN ? 0 : floatWidthOf(items)
    if (width === 0) {
      this.#header(Tag.array, length, 0)
      for (let index = 0; index < length; index++) this.value(items[index], depth)
      return
    }
    this.#header(width === 4 ? Tag.float32List : Tag.float64List, length, length * width)
    const view = this.#view
    const { at } = this
    const numbers = items as readonly number[]
    for (let index = 0; index < length; index++)
      if (width === 4) view.setFloat32(at + 4 * index, numbers[index] as number, true)
      else view.setFloat64(at + 8 * index, numbers[index] as number, true)
    this.at += length * width
  }

  #object(object: Record<string, unknown>, depth: number): void {
    this.#header(Tag.object, 0, 0)
    const start = this.at
    let count = 0
    for (const name in object) {
      if (!Object.prototype.hasOwnProperty.call(object, name)) continue
      const member = object[name]
      if (member === undefined && this.#names !== null) continue
      const position = this.#names?.get(name)
      if (position === undefined) this.#string(name)
      else {
        if (this.at + 2 > this.#end) this.#grow(2)
        this.bytes[this.at++] = Tag.listedName
        this.bytes[this.at++] = position
      }
      this.value(member, depth)
      count += 1
    }
    this.#view.setUint32(start - 4, count, true)
  }

  #typedArray(array: NodeJS.TypedArray): void {
    const type = TYPED_ARRAY_NUMBERS.get(array[Symbol.toStringTag])
    if (type === undefined) throw notPlain(`a ${array[Symbol.toStringTag]} cannot be sent; send its bytes`)
    this.#header(Tag.typedArray, array.length, 1 + array.byteLength)
    this.bytes[this.at++] = type
    // `set` copies byte by byte into unaligned shared memory.
    Buffer.from(array.buffer, array.byteOffset, array.byteLength).copy(this.bytes, this.at)
    this.at += array.byteLength
  }
}

/** Refuses getters, which could generate levels without end. */
function namesAndValues(object: object): unknown[] {
  return Object.keys(object).flatMap((name) => {
    const property = Object.getOwnPropertyDescriptor(object, name)
    if (property?.get !== undefined) throw notPlain(`a getter is nested more than ${SHALLOW_DEPTH} deep`)
    return [name, property?.value as unknown]
  })
}

/** The smallest float width, in bytes, that represents every item exactly; 0 if any item is not a number. */
function floatWidthOf(items: readonly unknown[]): 0 | 4 | 8 {
  let width: 4 | 8 = 4
  for (let index = 0; index < items.length; index++) {
    const item = items[index]
    if (typeof item !== 'number') return 0
    if (Math.fround(item) !== item) width = 8
  }
  return width
}

export class Decoder {
  at = 0
  readonly #bytes: Buffer
  readonly #view: DataView
  #length: number
  readonly #isPooled: boolean
  readonly #names: readonly string[]
  #budget: number

  /** With `isPooled`, typed arrays may share their buffer, so they must not reach an application. */
  constructor(bytes: Buffer, { budget = Number.POSITIVE_INFINITY, isPooled = false, names = NO_NAMES } = {}) {
    this.#names = names
    this.#isPooled = isPooled
    this.#bytes = bytes
    this.#length = bytes.length
    this.#view = viewOf(bytes)
    this.#budget = budget
  }

  /** Copies `input` to the start of the buffer, which must be large enough, and decodes it. */
  decodeCopy(input: ByteString, budget: number): unknown {
    this.#length = this.#bytes.latin1Write(input, 0, input.length)
    this.#budget = budget
    return this.decodeAll()
  }

  decodeAll(): unknown {
    const value = this.decodeAt(0)
    if (this.at !== this.#length) throw malformed('bytes follow the value')
    return value
  }

  /** Afterwards `at` is the offset after the value, which shares no memory with the input. */
  decodeAt(start: number): unknown {
    this.at = start
    return this.value(0)
  }

  value(depth: number): unknown {
    // Every value passes here, so this method and #count() check their bounds without a call.
    if (this.at >= this.#length) throw malformed('it is truncated')
    if (--this.#budget < 0) throw tooManyValues()
    const tag = this.#bytes[this.at++]
    switch (tag) {
      case Tag.undefined:
        return undefined
      case Tag.null:
        return null
      case Tag.false:
      case Tag.true:
        return tag === Tag.true
      case Tag.int32:
        return this.#view.getInt32(this.#take(4), true)
      case Tag.float64:
        return this.#view.getFloat64(this.#take(8), true)
      case Tag.bigint:
        return this.#bigint()
      case Tag.latin1:
        return this.#latin1()
      case Tag.utf16:
        return this.#bytes.toString('utf16le', this.#take(2 * this.#count()), this.at)
      case Tag.date:
        this.#spend(CONTAINER_COST - 1)
        // oxlint-disable-next-line eslint/no-restricted-globals -- decodes a stored time, and reads no clock
        return new Date(this.#view.getFloat64(this.#take(8), true))
      case Tag.array:
        return depth < SHALLOW_DEPTH ? this.#array(depth + 1) : this.#deep(tag)
      case Tag.object:
        return depth < SHALLOW_DEPTH ? this.#object(depth + 1) : this.#deep(tag)
      case Tag.float32List:
      case Tag.float64List:
        return this.#list(tag === Tag.float32List ? 4 : 8)
      case Tag.typedArray:
        return this.#typedArray()
      default:
        throw malformed(`unknown tag ${tag}`)
    }
  }

  /** Consumes `length` bytes and returns their start offset. */
  #take(length: number): number {
    const { at } = this
    if (length > this.#length - at) throw malformed('it is truncated')
    this.at = at + length
    return at
  }

  /** Reads the count after a tag, and charges the `cost` that the value has in addition to the 1 of every value. */
  #count(cost = 0): number {
    if (this.#length - this.at < 4) throw malformed('it is truncated')
    if ((this.#budget -= cost) < 0) throw tooManyValues()
    this.at += 4
    return this.#view.getUint32(this.at - 4, true)
  }

  #spend(cost: number): void {
    this.#budget -= cost
    if (this.#budget < 0) throw tooManyValues()
  }

  #latin1(): string {
    const length = this.#count()
    const start = this.at
    const end = start + length
    if (end > this.#length) throw malformed('it is truncated')
    this.at = end
    if (length > SHORT_STRING_CHARS) return this.#bytes.latin1Slice(start, end)
    // Words are read from the end. The last one may reach into the length that precedes the string.
    const view = this.#view
    let hash = length
    for (let at = end; at > start; at -= 4) hash = Math.imul(hash ^ view.getInt32(at - 4, true), 0x9e37_79b1)
    const slot = hash >>> (32 - KNOWN_STRING_BITS)
    let differs = (knownStrings[slot] as string).length ^ length
    for (let at = end, index = (slot * SHORT_STRING_CHARS) / 4; at > start; at -= 4, index++) {
      const word = view.getInt32(at - 4, true)
      differs |= word ^ (knownWords[index] as number)
      knownWords[index] = word
    }
    if (differs !== 0) knownStrings[slot] = this.#bytes.latin1Slice(start, end)
    return knownStrings[slot] as string
  }

  #bigint(): bigint {
    const digits = this.#bytes.latin1Slice(this.#take(this.#count()), this.at)
    // Parsing takes more than linear time.
    if (digits.length > SHORT_BIGINT_CHARS) this.#spend(digits.length * Math.ceil(digits.length / DIGITS_MAX))
    if (!/^-?\d+$/.test(digits)) throw malformed('a bigint is invalid')
    return BigInt(digits)
  }

  #array(depth: number): unknown[] {
    const length = this.#count(CONTAINER_COST - 1)
    // Most arrays are this short, and the first `push` allocates 17 elements. V8 would clone a preallocated array as a sparse one.
    if (length === 1) return [this.value(depth)]
    if (length === 2) return [this.value(depth), this.value(depth)]
    if (length === 3) return [this.value(depth), this.value(depth), this.value(depth)]
    if (length === 4) return [this.value(depth), this.value(depth), this.value(depth), this.value(depth)]
    const items: unknown[] = []
    for (let left = length; left > 0; left--) items.push(this.value(depth))
    return items
  }

  #object(depth: number): object {
    const count = this.#count(CONTAINER_COST - 1)
    // Each name costs as much as a value. The check at the first value covers them.
    this.#budget -= count
    const object: Record<string, unknown> = {}
    const bytes = this.#bytes
    for (let left = count; left > 0; left--) {
      // No listed name is `__proto__`. The value's check of the bounds covers the two bytes of the name.
      const listed = bytes[this.at] === Tag.listedName ? this.#names[bytes[this.at + 1] as number] : undefined
      if (listed === undefined) setMember(object, this.#name(), this.value(depth))
      else {
        this.at += 2
        object[listed] = this.value(depth)
      }
    }
    return object
  }

  /** Every form of a name checks the bounds of the bytes after its tag, which covers the tag. */
  #name(): string {
    const tag = this.#bytes[this.at++]
    if (tag === Tag.latin1) return this.#latin1()
    if (tag === Tag.utf16) return this.#bytes.toString('utf16le', this.#take(2 * this.#count()), this.at)
    const name = tag === Tag.listedName ? this.#names[this.#bytes[this.#take(1)] as number] : undefined
    if (name === undefined) throw malformed('a property name is not a string')
    return name
  }

  #deep(rootTag: number): unknown {
    const frames: { readonly container: unknown[] | Record<string, unknown>; left: number }[] = []
    const begin = (tag: number | undefined): object => {
      const left = this.#count()
      this.#spend(DEEP_CONTAINER_COST + (tag === Tag.array ? 0 : left))
      const container = tag === Tag.array ? [] : {}
      frames.push({ container, left })
      return container
    }
    const next = (): unknown => {
      const tag = this.#bytes[this.at]
      return tag === Tag.array || tag === Tag.object ? begin(this.#bytes[this.#take(1)]) : this.value(0)
    }
    const root = begin(rootTag)
    for (let frame = frames.at(-1); frame !== undefined; frame = frames.at(-1))
      if (frame.left-- === 0) frames.pop()
      else if (Array.isArray(frame.container)) frame.container.push(next())
      else setMember(frame.container, this.#name(), next())
    return root
  }

  #list(width: 4 | 8): number[] {
    const length = this.#count()
    const view = this.#view
    const at = this.#take(length * width)
    this.#spend(CONTAINER_COST - 1 + length / LIST_LENGTH_MIN)
    // oxlint-disable-next-line unicorn/no-new-array -- allocates once
    const numbers = new Array<number>(length)
    for (let index = 0; index < length; index++)
      numbers[index] =
        width === 4 ? view.getFloat32(at + 4 * index, true) : view.getFloat64(at + 8 * index, true)
    return numbers
  }

  #typedArray(): ArrayBufferView {
    const length = this.#count(TYPED_ARRAY_COST - 1)
    const Type = TYPED_ARRAYS[this.#bytes[this.#take(1)] as number]
    if (Type === undefined) throw malformed('unknown type of array')
    const from = this.#take(length * Type.BYTES_PER_ELEMENT)
    const copy = this.#isPooled ? pooledArray(Uint8Array, this.at - from) : new Uint8Array(this.at - from)
    this.#bytes.copy(copy, 0, from, this.at)
    return Type === Uint8Array ? copy : new Type(copy.buffer, copy.byteOffset, length)
  }
}

function viewOf(bytes: Buffer): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
}

function notPlain(reason: string): Error {
  return new RequestError('parameterInvalid', `arguments must be plain data: ${reason}`)
}

function tooManyValues(): RequestError {
  return new RequestError('parameterInvalid', {
    message: 'the call has too many values; split it into smaller calls',
    reason: { kind: 'requestTooLarge' },
  })
}

function malformed(reason: string): Error {
  return new RequestError('parameterInvalid', `the encoded value is malformed: ${reason}`)
}
