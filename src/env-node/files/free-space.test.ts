import assert from 'node:assert/strict'
import { test } from 'node:test'
import { freeSpaceOf } from './free-space.ts'

const COUNTS = { blocks: 1_000, bavail: 10, files: 50, ffree: 5 }
const EXPECTED = { freeBytes: 40_960, totalBytes: 4_096_000, freeInodes: 5, totalInodes: 50 }

test('block counts are in units of frsize, as on virtiofs', () => {
  assert.deepEqual(freeSpaceOf({ ...COUNTS, bsize: 1_048_576, frsize: 4_096 }), EXPECTED)
})

test('without frsize they are in units of bsize', () => {
  assert.deepEqual(freeSpaceOf({ ...COUNTS, bsize: 4_096 }), EXPECTED)
})

test('a filesystem that reports no size is not full', () => {
  assert.equal(
    freeSpaceOf({ ...COUNTS, bsize: 4_096, blocks: 0, bavail: 0 }).freeBytes,
    Number.MAX_SAFE_INTEGER,
  )
})
