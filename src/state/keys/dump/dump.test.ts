/** DUMP payloads round-trip, and untrusted input decodes to a value or null, never to an exception. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { rdbLength, rdbString } from '../../../../test/faults/fuzz/dump-corpus.ts'
import { crc64 } from './crc64.ts'
import { isIntact, readDump } from './dump-reader.ts'
import { DumpWriter, RDB_VERSION, RdbType } from './dump-writer.ts'
import { littleEndianBytes, writeListpack } from './listpack.ts'

const BYTES_MAX = 10_000_000

const bytes = fc.string({ unit: fc.integer({ min: 0, max: 255 }).map((code) => String.fromCharCode(code)) })

function seal(body: string, version: number = RDB_VERSION): string {
  const unsealed = `${body}${String.fromCharCode(version, 0)}`
  return unsealed + crc64(unsealed)
}

function dumpString(value: string): string {
  const writer = new DumpWriter(RdbType.string)
  writer.addString(value)
  return finish(writer)
}

function dumpHash(pairs: readonly (readonly [string, string])[]): string {
  const writer = new DumpWriter(RdbType.hash)
  writer.addCount(pairs.length)
  for (const text of pairs.flat()) writer.addString(text)
  return finish(writer)
}

/** Calls `finish` repeatedly, as a long read does. */
function finish(writer: DumpWriter): string {
  for (;;) {
    const dump = writer.finish()
    if (dump !== undefined) return dump
  }
}

test('strings and hashes round-trip', () => {
  fc.assert(
    fc.property(bytes, (value) => {
      assert.deepEqual(readDump(dumpString(value), BYTES_MAX), { kind: 'string', value })
    }),
  )
  for (const length of [63, 64, 16_383, 16_384, 100_000, 2_500_000]) {
    const value = 'x'.repeat(length)
    assert.deepEqual(readDump(dumpString(value), BYTES_MAX), { kind: 'string', value })
  }
  fc.assert(
    fc.property(
      fc.uniqueArray(fc.tuple(bytes, bytes), { selector: ([field]) => field, minLength: 1 }),
      (pairs) => {
        assert.deepEqual(readDump(dumpHash(pairs), BYTES_MAX), { kind: 'hash', members: new Map(pairs) })
      },
    ),
  )
})

test('a newer version, a wrong checksum or a truncated payload fails the integrity check', () => {
  const payload = dumpString('value')
  assert.ok(isIntact(payload))
  assert.ok(!isIntact(seal('\0\x01a', RDB_VERSION + 1), false))
  assert.deepEqual(
    [12, 79, 80, 81].map((version) => isIntact(seal('\0\x01a', version))),
    [true, false, true, false],
  )
  assert.ok(!isIntact(payload.slice(0, 9)))
  for (let at = 0; at < payload.length; at++) {
    const flipped = String.fromCharCode(payload.charCodeAt(at) ^ 1)
    assert.ok(!isIntact(payload.slice(0, at) + flipped + payload.slice(at + 1)), `byte ${at}`)
  }
})

test('a corrupt, empty, oversized or unknown value is rejected despite a valid checksum', () => {
  for (const body of [
    '',
    '\0',
    '\0\x05abc',
    '\0\x03abcd',
    '\0\xc3\x03\xff\xff',
    '\0\xc3\x02\x05\x01a',
    '\0\x81\0\0\0\0\0\0\0\x01a',
    '\x04\0',
    '\x04\x02\x01f\x01v',
    '\x04\x02\x01f\x01v\x01f\x01w',
    '\x10\x02ab',
    '\x11\x01\x01a\x08',
    '\x04\x80\xff\xff\xff\xff',
  ]) {
    assert.equal(readDump(seal(body), BYTES_MAX), null, JSON.stringify(body))
  }
})

test('a decompression bomb is refused before it is expanded', () => {
  // One literal, then copies of 264 bytes each.
  const repeats = 1_000
  const lzf = `\0a${'\xe0\xff\0'.repeat(repeats)}`
  const long = 1 + 264 * repeats
  const sized = (length: number): string =>
    `\x80${String.fromCharCode(length >>> 24, (length >>> 16) & 255, (length >>> 8) & 255, length & 255)}`
  const text = `\xc3${sized(lzf.length)}${sized(long)}${lzf}`
  assert.deepEqual(readDump(seal(`\0${text}`), long), { kind: 'string', value: 'a'.repeat(long) })
  assert.equal(readDump(seal(`\0${text}`), long - 1), 'tooLong')
})

test('arbitrary bytes of any type are decoded or refused', () => {
  const type = fc.constantFrom(...Object.values(RdbType)).map((byte) => String.fromCharCode(byte))
  // Bytes that have a meaning as lengths, integers and back-references.
  const batch = fc.oneof(
    bytes,
    fc.constantFrom('\xc3', '\xc0', '\xc2', '\x80', '\x01', '\x05', '\xff', '\xf0', '\xe1', '\x20\0'),
  )
  fc.assert(
    fc.property(type, fc.array(batch), (first, batches) => {
      const value = readDump(seal(first + batches.join('')), BYTES_MAX)
      assert.ok(
        value === null || typeof value === 'string' || value.kind !== 'hash' || value.members.size > 0,
      )
    }),
    { numRuns: 3_000 },
  )
})

/** A compressed listpack of 1 + 132 × `copies` entries, all of them the integer 1. */
function compressedOnes(copies: number): string {
  const length = 9 + 264 * copies
  const lzf = `\x07${littleEndianBytes(BigInt(length), 4)}\xff\xff\x01\x01${'\xe0\xff\x01'.repeat(copies)}\0\xff`
  return `\xc3${rdbLength(lzf.length)}${rdbLength(length)}${lzf}`
}

test('elements are counted in every encoding', () => {
  const bodies = {
    list: `\x01\x40\xc8${'\0'.repeat(200)}`,
    listpack: `\x12\x01\x02${compressedOnes(1)}`,
    ziplist: `\x0a${rdbString(`\x9b\x01\0\0${'\0'.repeat(6)}${'\0\xf1'.repeat(200)}\xff`)}`,
    integers: `\x0b${rdbString(`\x02\0\0\0\xc8\0\0\0${Array.from({ length: 200 }, (_, at) => String.fromCharCode(at, 0)).join('')}`)}`,
    groups: `\x0f\0\0\0\0\x0a${Array.from({ length: 10 }, (_, at) => `\x01${at}\0\0\0\0`).join('')}`,
  }
  for (const [name, body] of Object.entries(bodies)) {
    assert.equal(readDump(seal(body), BYTES_MAX, 100), 'tooMany', name)
    assert.ok(readDump(seal(body), BYTES_MAX, 200) instanceof Object, name)
  }
})

test('a compressed hash stops at its first duplicate field, before the element limit', () => {
  assert.equal(readDump(seal(`\x10${compressedOnes(100)}`), BYTES_MAX, 4), null)
})

test('the number of long names with equal length and prefix is limited, except in cluster versions 1 and 2', () => {
  const encodings: Readonly<Record<string, (names: readonly string[]) => string>> = {
    set: (names) => `\x02${rdbLength(names.length)}${names.map(rdbString).join('')}`,
    hash: (names) => `\x10${rdbString(writeListpack(names.flatMap((name) => [name, 'v'])))}`,
    sortedSet: (names) => `\x11${rdbString(writeListpack(names.flatMap((name) => [name, 1n])))}`,
    groups: (names) =>
      `\x0f\0\0\0\0${rdbLength(names.length)}${names.map((name) => `${rdbString(name)}\0\0\0\0`).join('')}`,
  }
  for (const [name, encode] of Object.entries(encodings)) {
    const payload = (count: number, nameOf: (at: string) => string): string =>
      seal(encode(Array.from({ length: count }, (_, at) => nameOf(String(at)))))
    const similar = (at: string): string => at.padStart(16_000, 'a')
    assert.equal(readDump(payload(33, similar), BYTES_MAX), 'tooSimilar', name)
    assert.ok(readDump(payload(33, similar), BYTES_MAX, Number.POSITIVE_INFINITY) instanceof Object, name)
    for (const accepted of [
      payload(32, similar),
      payload(33, (at) => at.padEnd(16_000, 'a')),
      payload(33, (at) => 'a'.repeat(16_000 + Number(at))),
    ])
      assert.ok(readDump(accepted, BYTES_MAX) instanceof Object, name)
  }
})

test('the shared field names of a stream count towards the size limit once per entry', () => {
  const stream = (length: number): string => {
    const entries = Array.from({ length }, (_, at) => [2n, BigInt(at), 0n, '', 4n]).flat()
    const block = writeListpack([BigInt(length), 0n, 1n, 'n'.repeat(1024 * 1024), 0n, ...entries])
    const masterId = rdbString(`${'\0'.repeat(15)}\x01`)
    return seal(`\x0f\x01${masterId}${rdbString(block)}${rdbLength(length)}${rdbLength(length)}\0\0`)
  }
  assert.ok(readDump(stream(128), BYTES_MAX) instanceof Object)
  assert.equal(readDump(stream(129), BYTES_MAX), 'tooLong')
})
