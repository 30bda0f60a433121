/**
 * The compact forms of Redis before 7.0, and integer sets.
 *
 *   ziplist := bytes:u32 tail:u32 count:u16 (previousLength encoding data)* 0xff
 *   intset  := width:u32 count:u32 integer*
 */
import type { ByteString } from '../../../base/bytes.ts'
import { readU32 } from '../record-keys.ts'
import { malformed, RdbInput } from './rdb-input.ts'

const END = 0xff
const LONG_PREVIOUS = 0xfe
const INTEGER_BYTES: ReadonlyMap<number, number> = new Map([
  [0xc0, 2],
  [0xd0, 4],
  [0xe0, 8],
  [0xf0, 3],
  [0xfe, 1],
])

export function* readZiplist(bytes: ByteString): Generator<ByteString, void, undefined> {
  const input = new RdbInput(bytes, 0)
  if (input.signed(4) !== BigInt(bytes.length)) malformed()
  input.take(6)
  for (let previous = input.byte(); previous !== END; previous = input.byte()) {
    if (previous === LONG_PREVIOUS) input.take(4)
    yield readItem(input)
  }
  if (!input.isAtEnd) malformed()
}

function readItem(input: RdbInput): ByteString {
  const first = input.byte()
  if (first < 0x40) return input.take(first)
  if (first < 0x80) return input.take(((first & 0x3f) << 8) | input.byte())
  if (first === 0x80) return input.take(readU32(input.take(4), 0))
  if (first > 0xf0 && first < 0xfe) return String(first - 0xf1)
  return String(input.signed(INTEGER_BYTES.get(first) ?? malformed()))
}

export function* readIntegerSet(bytes: ByteString): Generator<ByteString, void, undefined> {
  const input = new RdbInput(bytes, 0)
  const [width, length] = [Number(input.signed(4)), Number(input.signed(4))]
  if (![2, 4, 8].includes(width) || 8 + width * length !== bytes.length) malformed()
  while (!input.isAtEnd) yield String(input.signed(width))
}
