/** The sizes, budgets and lifetimes of filters. filter-scanner.test.ts tests them inside a store. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { FilteredKeys } from '../../base/machine.ts'
import { hashOf } from './location-index.ts'
import { PrefixFilters } from './prefix-filters.ts'

/** The prefix 's' is scanned, and all others are probed. */
const KEYS: FilteredKeys = {
  prefixOf: (key) => key.slice(0, 1),
  counterOf: (prefix) => (prefix === 's' ? { key: '', decode: () => 0 } : null),
}

function fill(filters: PrefixFilters, prefix: string, count: number) {
  const keys = Array.from({ length: count }, (_, at) => `${prefix}${at}`)
  for (const range of filters.unknownRanges(keys)) filters.learn(range, true)
  if (prefix === 's') assert(filters.beginScan(prefix, 0))
  filters.completeScan(prefix)
  for (const key of keys) filters.add(key, hashOf(key))
  return { filters, keys, isAbsent: (key: string) => filters.isAbsent(key, hashOf(key)) }
}

const filled = (prefix: string, count: number, bytesMax: number) =>
  fill(new PrefixFilters(KEYS, bytesMax), prefix, count)

for (const [kind, prefix] of [
  ['probed', 'a'],
  ['scanned', 's'],
] as const) {
  test(`a ${kind} filter that has grown excludes no written key, and nearly all others`, () => {
    const { filters, keys, isAbsent } = filled(prefix, 50_000, 200_000)
    assert.deepEqual(keys.filter(isAbsent), [])
    assert(keys.filter((key) => isAbsent(`${key}x`)).length > 0.99 * keys.length)
    assert(!isAbsent('b1'))
    assert(filters.bytes <= 200_000)
  })

  test(`a ${kind} filter that outgrows its budget is freed`, () => {
    const { filters, keys, isAbsent } = filled(prefix, 4_000, 4_000)
    assert.deepEqual([filters.bytes, isAbsent(`${prefix}x`), keys.filter(isAbsent)], [0, false, []])
  })
}

test('a probed filter is freed when one of its keys is deleted', () => {
  const { filters, isAbsent } = filled('a', 10, 4_000)
  filters.remove('a1')
  assert.deepEqual([filters.bytes, isAbsent('ax')], [0, false])
})

test('a scanned filter is freed once half of its keys are deleted, but not by one key that is deleted repeatedly', () => {
  const { filters, keys, isAbsent } = filled('s', 1_000, 16_000)
  for (let round = 0; round < 5_000; round++) {
    filters.remove('s0')
    filters.add('s0', hashOf('s0'))
  }
  for (const key of keys.slice(0, 450)) filters.remove(key)
  assert(isAbsent('sx'))
  for (const key of keys.slice(450, 500)) filters.remove(key)
  assert.deepEqual([filters.bytes, isAbsent('sx')], [0, false])
})

test('a scanned filter gives way to probed ones, and to a smaller budget', () => {
  const scanned = filled('s', 12_000, 40_000)
  assert(scanned.isAbsent('sx'))
  const probed = fill(scanned.filters, 'a', 5_000)
  assert.deepEqual([scanned.isAbsent('sx'), probed.isAbsent('ax')], [false, true])
  const { filters } = filled('s', 10_000, 40_000)
  filters.limit(10_000)
  assert.equal(filters.bytes, 0)
})
