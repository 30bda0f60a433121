/**
 * Adds fuel metering to a WebAssembly module, so that the host can stop any computation in it.
 *
 * Lua's own instruction hook is not enough: `pcall` catches the error that it raises, and it never fires inside
 * C functions such as the pattern matcher. Here every loop iteration costs one unit of fuel, and bulk memory
 * operations cost in proportion to their size. After each `FUEL_PER_TICK` units the module calls the host, which
 * may throw or suspend it. The counter is exported as `fuel`. The memory limit is rewritten in the same pass.
 *
 * Only the instructions that the pinned Lua build uses are known; any other fails an assertion.
 */
import assert from 'node:assert/strict'
import { ByteReader } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'

export const FUEL_PER_TICK = 100_000
/** The argument with which the module calls the tick function. */
export const TICK = -1
/** One unit of fuel for each 16 bytes copied or filled. */
const BYTES_PER_FUEL_LOG2 = 4

const HEADER_BYTES = 8
const Section = { memory: 5, global: 6, export: 7, code: 10 } as const
const GLOBAL_EXPORT = 3
const Op = {
  loop: 0x03,
  if: 0x04,
  end: 0x0b,
  branchTable: 0x0e,
  call: 0x10,
  callIndirect: 0x11,
  globalGet: 0x23,
  globalSet: 0x24,
  i32Const: 0x41,
  f32Const: 0x43,
  f64Const: 0x44,
  lessThan: 0x48,
  subtract: 0x6b,
  shiftRight: 0x76,
  prefix: 0xfc,
} as const
const MEMORY_COPY = 10
const MEMORY_FILL = 11
const I32 = 0x7f
const NO_RESULT = 0x40
const MUTABLE = 1
const HAS_MAXIMUM = 1

export type Metering = {
  /** The index of an imported function that takes one i32 and returns nothing. */
  readonly tickFunction: number
  readonly memoryPagesMax: number
}
type Snippets = { readonly loop: Uint8Array; readonly bulk: Uint8Array }

export function meterWasm(module: Uint8Array, metering: Metering): Uint8Array {
  const reader = new ByteReader(module.subarray(HEADER_BYTES))
  const writer = new ByteWriter(2 * module.length)
  writer.raw(module.subarray(0, HEADER_BYTES))
  let fuel: number | null = null
  while (reader.remaining > 0) {
    const id = reader.u8()
    let body: Uint8Array = reader.raw(reader.varint())
    if (id === Section.memory) body = withMemoryLimit(body, metering.memoryPagesMax)
    else if (id === Section.global) {
      fuel = new ByteReader(body).varint()
      body = withCounters(body)
    } else if (id === Section.export || id === Section.code) {
      assert(fuel !== null, 'no global section')
      body =
        id === Section.export
          ? withFuelExport(body, fuel)
          : meterCode(body, makeSnippets(fuel, metering.tickFunction))
    }
    writer.u8(id)
    writer.varint(body.length)
    writer.raw(body)
  }
  return writer.takeBytes()
}

function withMemoryLimit(section: Uint8Array, pagesMax: number): Uint8Array {
  const reader = new ByteReader(section)
  assert(reader.varint() === 1 && reader.u8() === HAS_MAXIMUM)
  const writer = new ByteWriter(section.length)
  for (const value of [1, HAS_MAXIMUM, reader.varint(), pagesMax]) writer.varint(value)
  return writer.takeBytes()
}

/** Appends two globals: the remaining fuel, and a temporary for the size of a bulk operation. */
function withCounters(section: Uint8Array): Uint8Array {
  const reader = new ByteReader(section)
  const counter = Uint8Array.of(I32, MUTABLE, Op.i32Const, 0, Op.end)
  const writer = new ByteWriter(section.length)
  writer.varint(reader.varint() + 2)
  for (const part of [reader.raw(reader.remaining), counter, counter]) writer.raw(part)
  return writer.takeBytes()
}

function withFuelExport(section: Uint8Array, fuel: number): Uint8Array {
  const reader = new ByteReader(section)
  const name = new TextEncoder().encode('fuel')
  const writer = new ByteWriter(section.length)
  writer.varint(reader.varint() + 1)
  writer.raw(reader.raw(reader.remaining))
  writer.raw(Uint8Array.of(name.length, ...name, GLOBAL_EXPORT, fuel))
  return writer.takeBytes()
}

function makeSnippets(fuel: number, tickFunction: number): Snippets {
  const size = fuel + 1
  assert(size < 0x80 && tickFunction < 0x80, 'an index must fit in one byte')
  const charge = (cost: readonly number[]): number[] =>
    [[Op.globalGet, fuel], cost, [Op.subtract, Op.globalSet, fuel]].flat()
  const tickIfEmpty = [
    [Op.globalGet, fuel, Op.i32Const, 0, Op.lessThan, Op.if, NO_RESULT],
    [Op.i32Const, ...signed(FUEL_PER_TICK), Op.globalSet, fuel],
    [Op.i32Const, ...signed(TICK), Op.call, tickFunction, Op.end],
  ].flat()
  const bulkCost = [Op.globalGet, size, Op.i32Const, BYTES_PER_FUEL_LOG2, Op.shiftRight]
  return {
    loop: Uint8Array.of(...charge([Op.i32Const, 1]), ...tickIfEmpty),
    bulk: Uint8Array.of(Op.globalSet, size, ...charge(bulkCost), Op.globalGet, size),
  }
}

/** Signed LEB128. */
function signed(value: number): number[] {
  const [low, rest] = [value & 0x7f, value >> 7]
  return rest === ((low & 0x40) === 0 ? 0 : -1) ? [low] : [low | 0x80, ...signed(rest)]
}

function meterCode(section: Uint8Array, snippets: Snippets): Uint8Array {
  const reader = new ByteReader(section)
  const writer = new ByteWriter(2 * section.length)
  const functions = reader.varint()
  writer.varint(functions)
  for (let index = 0; index < functions; index++) {
    const body = meterFunction(reader.raw(reader.varint()), snippets)
    writer.varint(body.length)
    writer.raw(body)
  }
  return writer.takeBytes()
}

function meterFunction(body: Uint8Array, snippets: Snippets): Uint8Array {
  const reader = new ByteReader(body)
  const writer = new ByteWriter(2 * body.length)
  skipIntegers(reader, 2 * reader.varint())
  let copied = 0
  const insert = (at: number, snippet: Uint8Array): void => {
    writer.raw(body.subarray(copied, at))
    writer.raw(snippet)
    copied = at
  }
  while (reader.remaining > 0) {
    const start = body.length - reader.remaining
    const op = reader.u8()
    skipImmediates(reader, op)
    if (op === Op.loop) insert(body.length - reader.remaining, snippets.loop)
    else if (op === Op.prefix && (body[start + 1] as number) >= MEMORY_COPY) insert(start, snippets.bulk)
  }
  writer.raw(body.subarray(copied))
  return writer.takeBytes()
}

function skipImmediates(reader: ByteReader, op: number): void {
  if (op === Op.f32Const) reader.raw(4)
  else if (op === Op.f64Const) reader.raw(8)
  else if (op === Op.branchTable) skipIntegers(reader, reader.varint() + 1)
  else if (op === Op.prefix) {
    const code = reader.u8()
    assert(code < 8 || code === MEMORY_COPY || code === MEMORY_FILL, 'unknown prefixed instruction')
    if (code >= MEMORY_COPY) skipIntegers(reader, code === MEMORY_COPY ? 2 : 1)
  } else skipIntegers(reader, INTEGER_IMMEDIATES[op] ?? assert.fail(`unknown instruction ${op}`))
}

function skipIntegers(reader: ByteReader, count: number): void {
  for (let left = count; left > 0;) if (reader.u8() < 0x80) left -= 1
}

/** Opcode ranges by the number of LEB128 immediates. */
const OPCODES: readonly (readonly [first: number, last: number, immediates: number])[] = [
  [0x00, 0x01, 0], // unreachable, nop
  [0x02, 0x04, 1], // block, loop, if
  [0x05, 0x05, 0], // else
  [0x0b, 0x0b, 0], // end
  [0x0c, 0x0d, 1], // br, br_if
  [0x0f, 0x0f, 0], // return
  [Op.call, Op.call, 1],
  [Op.callIndirect, Op.callIndirect, 2],
  [0x1a, 0x1b, 0], // drop, select
  [0x20, 0x24, 1], // locals and globals
  [0x28, 0x3e, 2], // loads and stores
  [0x3f, 0x42, 1], // memory.size, memory.grow, integer constants
  [0x45, 0xc4, 0], // arithmetic
]
const INTEGER_IMMEDIATES: readonly (number | undefined)[] = Array.from(
  { length: 0x100 },
  (_, op) => OPCODES.find(([first, last]) => op >= first && op <= last)?.[2],
)
