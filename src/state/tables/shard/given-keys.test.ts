import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { coverRanges, findOverlap, type KeyRange } from './given-keys.ts'

test('at most 64 ranges cover every chosen key, and leave the widest gap free', () => {
  const writes = fc.array(fc.array(fc.nat(10_000), { maxLength: 100, size: 'max' }))
  const property = fc.property(writes, (lists) => {
    let ranges: KeyRange[] = [[1e12, 1e12]]
    for (const keys of lists) ranges = coverRanges([...ranges, ...keys.map((key): KeyRange => [key, key])])
    assert(ranges.length <= 64)
    for (const key of lists.flat()) assert(findOverlap(ranges, [key, key]))
    assert.equal(findOverlap(ranges, [10_001, 1e12 - 1]), undefined)
  })
  fc.assert(property, { seed: 1 })
})
