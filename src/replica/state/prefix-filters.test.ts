import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createMemoryEngineStore } from '../../../sim/disk/memory-engine.ts'
import { INITIAL_APPLIED } from '../../../test/support/replica-helpers.ts'
import { makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import { hashOf } from './location-index.ts'
import { PrefixFilters } from './prefix-filters.ts'
import { StateStore } from './state-store.ts'
import { StoredHash } from './stored-hash.ts'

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

for (const source of ['later write', 'unflushed write', 'flushed write', 'snapshot'])
  test(`the filter of a store does not hide a record (${source})`, async () => {
    const store = new StateStore(
      await createMemoryEngineStore().open('e'),
      { applied: INITIAL_APPLIED, hash: new StoredHash() },
      { flushRecords: 4, flushBytes: 10_000, overlayBytesMax: 20_000, cacheBytes: 100_000 },
      { onFlushed: () => {}, onFailure: assert.ifError },
      (key) => key.slice(0, 1),
    )
    const position = { term: makeTerm(1), index: makeLogIndex(1) }
    const isEarlier = source.endsWith('flushed write')
    if (!isEarlier) await store.fetch(['a2'], [])
    if (source === 'snapshot') {
      const epoch = store.allocateEpoch()
      await store.staging.put(epoch, [{ key: 'a1', value: '1' }])
      await store.install(
        { ...INITIAL_APPLIED, position, epochs: { data: epoch, meta: epoch } },
        new StoredHash(),
      )
    } else {
      store.write([{ partition: 0, key: 'a1', value: '1', before: null }], false, null, 0)
      store.finishEntry(position, 0, 1, INITIAL_APPLIED.membership)
    }
    if (source === 'flushed write') await store.flushAll()
    if (isEarlier) await store.fetch(['a2'], [])
    await store.flushAll()
    store.evictValues('all')
    assert.deepEqual(
      [store.get('a1'), store.get('a3')],
      [undefined, source === 'later write' ? null : undefined],
    )
  })
