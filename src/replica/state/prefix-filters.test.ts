import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hashOf } from './location-index.ts'
import { PrefixFilters } from './prefix-filters.ts'

function filled(count: number, bytesMax: number) {
  const filters = new PrefixFilters((key) => key.slice(0, 1), bytesMax)
  const keys = Array.from({ length: count }, (_, at) => `a${at}`)
  for (const range of filters.unknownRanges(keys)) filters.learn(range, true)
  for (const key of keys) filters.written(key, hashOf(key), false)
  return { filters, keys, isAbsent: (key: string) => filters.isAbsent(key, hashOf(key)) }
}

test('a filter excludes no written key, and most others', () => {
  const { keys, isAbsent } = filled(50_000, 200_000)
  assert.deepEqual(keys.filter(isAbsent), [])
  assert(keys.filter((key) => isAbsent(`${key}x`)).length > 0.9 * keys.length)
  assert(!isAbsent('b1'))
})

test('a filter is freed when it exceeds the budget, or one of its keys is deleted', () => {
  const [large, expired] = [filled(2_000, 4_000), filled(10, 4_000)]
  expired.filters.written('a1', hashOf('a1'), true)
  for (const { filters, isAbsent } of [large, expired])
    assert.deepEqual([filters.bytes, isAbsent('ax')], [0, false])
})
