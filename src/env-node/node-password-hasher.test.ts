import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createNodePasswordHasher } from './node-password-hasher.ts'

test('scrypt matches the second test vector of RFC 7914', async () => {
  const hex = (text: string): string => Buffer.from(text).toString('hex')
  const parameters = { cost: 1_024, blockSize: 8, parallelization: 16, keyBytes: 16 }
  const key = await createNodePasswordHasher().scrypt(hex('password'), hex('NaCl'), parameters)
  assert.equal(key, 'fdbabe1c9d3472007856e7190d01e9fe')
})
