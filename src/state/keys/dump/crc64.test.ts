import assert from 'node:assert/strict'
import { test } from 'node:test'
import { crc64 } from './crc64.ts'

test('matches the test vector of Redis, and the checksum of empty input', () => {
  const hex = (bytes: string): string => Buffer.from(bytes, 'latin1').reverse().toString('hex')
  assert.equal(hex(crc64('123456789')), 'e9c6d914c4b8d9ca')
  assert.equal(hex(crc64('')), '0000000000000000')
})
