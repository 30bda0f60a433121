/**
 * Redis' HyperLogLog string, so that values move between Redis and Holdfast as plain strings.
 *
 *   value  := "HYLL" encoding:u8 unused:3 cardinality:u64-little-endian (dense | sparse)
 *   dense  := 16,384 registers of 6 bits, least significant bit first            encoding 0
 *   sparse := (00xxxxxx | 01xxxxxx xxxxxxxx | 1vvvvvxx)*                         encoding 1
 *
 * A sparse opcode is a run of x + 1 registers that hold 0, or v + 1. The top bit of the cached cardinality marks it
 * as stale. Holdfast always sets that bit, because PFCOUNT is a read and stores nothing.
 */
import { Buffer } from 'node:buffer'
import type { ByteString } from '../../../../base/bytes.ts'
import { murmurHash } from './murmur.ts'

const INDEX_BITS = 14
export const REGISTER_COUNT: number = 1 << INDEX_BITS
/** The hash bits that remain after the index. */
const RANK_BITS = 64 - INDEX_BITS
const HEADER_BYTES = 16
const DENSE_BYTES = HEADER_BYTES + (REGISTER_COUNT * 6) / 8
/** Redis' default `hll-sparse-max-bytes`. */
const SPARSE_BYTES_MAX = 3_000
const SPARSE_VALUE_MAX = 32
const SHORT_RUN_MAX = 64
const VALUE_RUN_MAX = 4
const DENSE_HEADER = 'HYLL\x00\0\0\0\0\0\0\0\0\0\0\x80'
const SPARSE_HEADER = 'HYLL\x01\0\0\0\0\0\0\0\0\0\0\x80'
const ALPHA = 0.5 / Math.LN2

export function isDense(value: ByteString): boolean {
  return value.startsWith('HYLL\x00') && value.length === DENSE_BYTES
}

export function isHyperLogLog(value: ByteString): boolean {
  return isDense(value) || (value.startsWith('HYLL\x01') && value.length >= HEADER_BYTES)
}

/** Hashes an element to the index of its register and a candidate rank for that register. */
export function placeOf(element: ByteString): readonly [index: number, rank: number] {
  const { high, low } = murmurHash(element)
  const rest = (low >>> INDEX_BITS) | (high << (32 - INDEX_BITS))
  const top = (high >>> INDEX_BITS) | (1 << (RANK_BITS - 32))
  return [
    low & (REGISTER_COUNT - 1),
    rest === 0 ? 64 - Math.clz32(top & -top) : 32 - Math.clz32(rest & -rest),
  ]
}

export function denseRegister(value: ByteString, index: number): number {
  const at = HEADER_BYTES + ((index * 6) >>> 3)
  return ((value.charCodeAt(at) | (value.charCodeAt(at + 1) << 8)) >>> ((index * 6) & 7)) & 0x3f
}

/** Changes registers of a dense value without decoding the others. */
export function withDenseRegisters(
  value: ByteString,
  ranks: Iterable<readonly [number, number]>,
): ByteString {
  const bytes = Buffer.from(value, 'latin1')
  bytes.write(DENSE_HEADER, 'latin1')
  for (const [index, rank] of ranks) {
    const at = HEADER_BYTES + ((index * 6) >>> 3)
    const shift = (index * 6) & 7
    bytes[at] = ((bytes[at] as number) & ~(0x3f << shift)) | (rank << shift)
    if (shift > 2)
      bytes[at + 1] = ((bytes[at + 1] as number) & ~(0x3f >>> (8 - shift))) | (rank >>> (8 - shift))
  }
  return bytes.toString('latin1')
}

/** Sets each of `registers` to the maximum of itself and the same register of `value`. Returns false if `value` is corrupt. */
export function mergeInto(registers: Uint8Array, value: ByteString): boolean {
  const raise = (index: number, rank: number): void => {
    if (rank > (registers[index] as number)) registers[index] = rank
  }
  if (isDense(value)) {
    for (let index = 0; index < REGISTER_COUNT; index++) raise(index, denseRegister(value, index))
    return true
  }
  let index = 0
  for (let at = HEADER_BYTES; at < value.length && index <= REGISTER_COUNT; at++) {
    const opcode = value.charCodeAt(at)
    if (opcode < 0x40) index += opcode + 1
    else if (opcode < 0x80) index += (((opcode & 0x3f) << 8) | value.charCodeAt(++at)) + 1
    else for (let run = opcode & 3; run >= 0; run--) raise(index++, ((opcode >>> 2) & 0x1f) + 1)
  }
  return index === REGISTER_COUNT
}

/** Uses the sparse encoding if `mayBeSparse` is set and the registers fit it, and the dense encoding otherwise. */
export function encodeRegisters(registers: Uint8Array, mayBeSparse: boolean): ByteString {
  const sparse = mayBeSparse ? encodeSparse(registers) : null
  return sparse ?? withDenseRegisters('\0'.repeat(DENSE_BYTES), registers.entries())
}

function encodeSparse(registers: Uint8Array): ByteString | null {
  const opcodes: number[] = []
  for (let index = 0; index < REGISTER_COUNT;) {
    const rank = registers[index] as number
    const limit = rank === 0 ? REGISTER_COUNT : Math.min(REGISTER_COUNT, index + VALUE_RUN_MAX)
    const start = index
    while (index < limit && registers[index] === rank) index++
    const run = index - start - 1
    if (rank > 0) opcodes.push(0x80 | ((rank - 1) << 2) | run)
    else if (run < SHORT_RUN_MAX) opcodes.push(run)
    else opcodes.push(0x40 | (run >>> 8), run & 0xff)
    if (rank > SPARSE_VALUE_MAX || HEADER_BYTES + opcodes.length > SPARSE_BYTES_MAX) return null
  }
  return SPARSE_HEADER + String.fromCharCode(...opcodes)
}

/** Otmar Ertl's improved estimator (arXiv:1702.01284), as in Redis. It uses exactly rounded operations only. */
export function estimate(registers: Uint8Array): number {
  const histogram = new Uint32Array(64)
  for (let index = 0; index < REGISTER_COUNT; index++) (histogram[registers[index] as number] as number) += 1
  const count = (rank: number): number => histogram[rank] as number
  let sum = REGISTER_COUNT * tau((REGISTER_COUNT - count(RANK_BITS + 1)) / REGISTER_COUNT)
  for (let rank = RANK_BITS; rank >= 1; rank--) sum = (sum + count(rank)) * 0.5
  sum += REGISTER_COUNT * sigma(count(0) / REGISTER_COUNT)
  return Math.min(Number.MAX_SAFE_INTEGER, Math.round((ALPHA * REGISTER_COUNT * REGISTER_COUNT) / sum))
}

function sigma(share: number): number {
  if (share === 1) return Number.POSITIVE_INFINITY
  let [power, sum] = [share, share]
  for (let weight = 1, before = Number.NaN; sum !== before; weight *= 2) {
    before = sum
    power *= power
    sum += power * weight
  }
  return sum
}

function tau(share: number): number {
  if (share === 0 || share === 1) return 0
  let [root, sum] = [share, 1 - share]
  for (let weight = 0.5, before = Number.NaN; sum !== before; weight /= 2) {
    before = sum
    root = Math.sqrt(root)
    sum -= (1 - root) * (1 - root) * weight
  }
  return sum / 3
}
