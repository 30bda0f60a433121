/** Checks each algorithm against published test vectors, and that an unknown algorithm is rejected. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { describe, it } from 'node:test'
import { crc32 as zlibCrc32 } from 'node:zlib'
import { checksum, crc32, crc32OfRange, sha256Hex } from './checksum.ts'

const DIGITS = Buffer.from('123456789')

describe('checksums', () => {
  it('agree with the published vectors', () => {
    assert.equal(crc32(Buffer.alloc(0)), 0)
    assert.equal(crc32(DIGITS), 0xcbf43926)
    assert.equal(checksum('CRC32', DIGITS), 'cbf43926')
    assert.equal(checksum('CRC32', Buffer.alloc(0)), '00000000')
    assert.equal(checksum('MD5', Buffer.alloc(0)), 'd41d8cd98f00b204e9800998ecf8427e')
    assert.equal(checksum('MD5', Buffer.from('abc')), '900150983cd24fb0d6963f7d28e17f72')
    const abc = 'ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad'
    assert.equal(sha256Hex(Buffer.from('abc')), abc)
    assert.equal(checksum('SHA256', Buffer.from('abc')), abc)
  })

  it('can be computed incrementally', () => {
    for (let cut = 0; cut <= DIGITS.length; cut++) {
      assert.equal(crc32(DIGITS.subarray(cut), crc32(DIGITS.subarray(0, cut))), 0xcbf43926)
    }
  })

  it('match zlib for every short or long range', () => {
    const bytes = Uint8Array.from({ length: 140 }, (_, at) => at * 167 + 13)
    for (const seed of [0, 1, 0x8000_0000, 0xffff_ffff])
      for (const from of [0, 1, 12])
        for (let to = from; to <= bytes.length; to++)
          assert.equal(crc32OfRange(bytes, from, to, seed), zlibCrc32(bytes.subarray(from, to), seed))
    assert.throws(() => crc32OfRange(bytes, 130, 141))
  })

  it('reject an unknown algorithm, including the names of Object.prototype members', () => {
    for (const name of ['', 'crc32', 'CRC32C', 'SHA1', 'toString', '__proto__']) {
      assert.throws(() => checksum(name, DIGITS), { name: 'invalidFormat' }, name)
    }
  })
})
