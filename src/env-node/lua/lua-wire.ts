/**
 * The encoding of values in the Lua build's memory. All integers are little-endian.
 *
 *   value     := type:u8 length:u32 payload     the length of an array counts its items
 *   arguments := count:u32 (length:u32 bytes)*
 */
import type { Buffer } from 'node:buffer'
import type { ByteString } from '../../base/bytes.ts'

export type WireValue =
  | ByteString
  | number
  | bigint
  | null
  | readonly WireValue[]
  | { readonly kind: 'status' | 'error'; readonly text: string }

const Type = { null: 0, integer: 1, string: 2, array: 3, status: 4, error: 5, raised: 6 } as const
const HEADER_BYTES = 5
const TWO_TO_32 = 0x1_0000_0000
/** For fewer bytes than this, copying in a loop is faster than a call into the runtime. */
const SHORT_BYTES = 48

export function isWireArray(value: WireValue): value is readonly WireValue[] {
  return Array.isArray(value)
}

export function wireBytes(value: WireValue): number {
  if (value === null) return HEADER_BYTES
  if (typeof value === 'string') return HEADER_BYTES + value.length
  if (typeof value !== 'object') return HEADER_BYTES + 8
  if (!isWireArray(value)) return HEADER_BYTES + value.text.length
  return value.reduce<number>((sum, item) => sum + wireBytes(item), HEADER_BYTES)
}

/** Returns the address after the value. */
export function writeWire(heap: Buffer, at: number, value: WireValue): number {
  if (value === null) return writeHeader(heap, at, Type.null, 0)
  if (typeof value === 'string')
    return writeText(heap, writeHeader(heap, at, Type.string, value.length), value)
  if (typeof value === 'bigint') return heap.writeBigInt64LE(value, writeHeader(heap, at, Type.integer, 8))
  if (typeof value === 'number') {
    const high = heap.writeUInt32LE(value >>> 0, writeHeader(heap, at, Type.integer, 8))
    return heap.writeInt32LE(Math.floor(value / TWO_TO_32), high)
  }
  if (!isWireArray(value))
    return writeText(heap, writeHeader(heap, at, Type[value.kind], value.text.length), value.text)
  let next = writeHeader(heap, at, Type.array, value.length)
  for (const item of value) next = writeWire(heap, next, item)
  return next
}

export function readWire(heap: Buffer, address: number): WireValue {
  let at = address
  const read = (): WireValue => {
    const type = heap[at]
    const length = heap.readUInt32LE(at + 1)
    const start = at + HEADER_BYTES
    at = type === Type.array ? start : start + length
    if (type === Type.array) return Array.from({ length }, read)
    if (type === Type.null) return null
    if (type === Type.string) return heap.latin1Slice(start, at)
    if (type !== Type.integer)
      return { kind: 'error', text: heap.toString('latin1', type === Type.raised ? start + 4 : start, at) }
    const value = heap.readInt32LE(start + 4) * TWO_TO_32 + heap.readUInt32LE(start)
    return Number.isSafeInteger(value) ? value : heap.readBigInt64LE(start)
  }
  return read()
}

export function writeArguments(heap: Buffer, address: number, args: readonly ByteString[]): void {
  let at = heap.writeUInt32LE(args.length, address)
  for (const argument of args) at = writeText(heap, heap.writeUInt32LE(argument.length, at), argument)
}

export function readArguments(heap: Buffer, address: number): ByteString[] {
  const args: ByteString[] = []
  let at = address + 4
  for (let left = heap.readUInt32LE(address); left > 0; left--) {
    const start = at + 4
    at = start + heap.readUInt32LE(at)
    args.push(heap.latin1Slice(start, at))
  }
  return args
}

function writeHeader(heap: Buffer, at: number, type: number, length: number): number {
  heap[at] = type
  return heap.writeUInt32LE(length, at + 1)
}

function writeText(heap: Buffer, at: number, text: ByteString): number {
  if (text.length > SHORT_BYTES) return at + heap.latin1Write(text, at, text.length)
  for (let index = 0; index < text.length; index++) heap[at + index] = text.charCodeAt(index)
  return at + text.length
}
