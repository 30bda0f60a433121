import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import {
  packInts,
  packLongs,
  packNumbers,
  unpackBooleans,
  unpackDoubles,
  unpackFloats,
  unpackInts,
  unpackLongs,
} from './packed.ts'

test('packed numbers survive a round trip at any byte offset', () => {
  const offset = fc.nat(8)
  fc.assert(
    fc.property(
      fc.bigInt64Array(),
      fc.int32Array(),
      fc.float64Array(),
      offset,
      (longs, ints, doubles, at) => {
        const moved = (bytes: Uint8Array): Uint8Array => {
          const remaining = new Uint8Array(bytes.length + at)
          remaining.set(bytes, at)
          return remaining.subarray(at)
        }
        assert.deepEqual(unpackLongs(moved(packLongs(longs))), longs)
        assert.deepEqual(unpackInts(moved(packInts(ints))), ints)
        assert.deepEqual(unpackDoubles(moved(packNumbers(doubles))), doubles)
        const floats = Float32Array.from(doubles)
        assert.deepEqual(unpackFloats(moved(packNumbers(floats))), floats)
      },
    ),
  )
})

test('varints match the protobuf encoding', () => {
  assert.deepEqual([...packLongs(BigInt64Array.of(0n, 300n))], [0, 0xac, 2])
  assert.deepEqual([...packInts(Int32Array.of(-1))], [...Array.from({ length: 9 }, () => 0xff), 1])
  assert.deepEqual([...unpackBooleans(Uint8Array.of(0, 1, 0x80, 1))], [0, 1, 1])
})

test('malformed arrays are rejected', () => {
  for (const unpack of [unpackFloats, unpackDoubles, unpackLongs, unpackInts])
    assert.throws(() => unpack(Uint8Array.of(1, 0x80)), /truncated or malformed/)
  assert.throws(() => unpackLongs(new Uint8Array(12).fill(0x80, 0, 11)), /truncated or malformed/)
})
