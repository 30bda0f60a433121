import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { createMemoryEngineStore } from '../../../sim/disk/memory-engine.ts'
import { emptyStore } from '../../../test/support/replica-helpers.ts'
import { partitionOf } from '../../../test/support/tiny-machine.ts'
import { makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import type { KeyRange } from '../../base/machine.ts'
import { ExecutionView } from '../apply/execution.ts'
import { RangeCache } from './range-cache.ts'
import type { StateStore } from './state-store.ts'

const range = (from: string, to: string, limit = 10, partition = 1): KeyRange => ({
  from,
  to,
  limit,
  partition,
})
const recordsOf = (...keys: readonly string[]) => keys.map((key) => ({ key, value: '' }))

test('caches a complete range until a key in it is written', () => {
  const cache = new RangeCache(100_000)
  cache.keep(range('a', 'b'), recordsOf('a1', 'a2'))
  assert.deepEqual(cache.get(range('a', 'b', 3)), recordsOf('a1', 'a2'))
  assert.deepEqual(cache.get(range('a', 'b', 1)), recordsOf('a1'))
  assert.equal(cache.get(range('a', 'a2')), undefined, 'another range')
  cache.written(1, 'b')
  cache.written(2, 'a1')
  assert.notEqual(cache.get(range('a', 'b')), undefined)
  cache.written(1, 'a3')
  assert.equal(cache.get(range('a', 'b')), undefined)
  cache.keep(range('a', 'b', 2), recordsOf('a1', 'a2'))
  assert.equal(
    cache.get(range('a', 'b', 2)),
    undefined,
    'a read that reached its limit is not served from the cache',
  )
  assert.equal(cache.bytes, 0)
})

test('stays within its limit and evicts unused ranges first', () => {
  const cache = new RangeCache(10_000)
  for (let at = 100; at < 200; at++) {
    cache.keep(range(`k${at}`, `k${at}x`), recordsOf(`k${at}`))
    cache.get(range('k100', 'k100x'))
    assert(cache.bytes <= 10_000)
  }
  assert.notEqual(cache.get(range('k100', 'k100x')), undefined)
  assert.equal(cache.get(range('k110', 'k110x')), undefined)
  cache.limit(0)
  assert.equal(cache.bytes, 0)
})

test('caches few ranges per partition, because each write scans them', () => {
  const cache = new RangeCache(100_000_000)
  for (let at = 100; at < 900; at++) cache.keep(range(`k${at}`, `k${at}x`), recordsOf(`k${at}`))
  const kept = Array.from({ length: 800 }, (_, at) => cache.get(range(`k${at + 100}`, `k${at + 100}x`)))
  assert.equal(kept.filter((records) => records !== undefined).length, 32)
  assert.notEqual(kept.at(-1), undefined)
})

async function read(store: StateStore, wanted: KeyRange) {
  const view = new ExecutionView(store)
  for (;;) {
    view.refresh()
    const part = view.range(wanted)
    if (part !== undefined) return part.records
    await view.fulfil([], [wanted])
  }
}

test('a range that is mostly deleted during a fetch needs only one more fetch', async () => {
  const store = emptyStore(await createMemoryEngineStore().open('e'))
  const keys = Array.from({ length: 200 }, (_, at) => `a${100 + at}`)
  const put = (written: readonly string[], value: string | null): void => {
    const writes = written.map((key) => ({ partition: 1, key, value, before: value === null ? '' : null }))
    store.write(writes, false, null, 1)
  }
  put(keys, '')
  store.finishEntry({ term: makeTerm(1), index: makeLogIndex(1) }, 1, 1, Uint8Array.of(1))
  await store.flushAll()
  const view = new ExecutionView(store)
  const [first, other] = [range('a', 'b', 3), range('a2', 'b', 3)]
  await view.fulfil([], [first])
  put(keys.slice(0, 50), null)
  assert.equal(view.range(first), undefined)
  await view.fulfil([], [first, other])
  assert.deepEqual(view.range(first)?.records, recordsOf('a150', 'a151', 'a152'))
})

test('repeated range reads match a model across writes, flushes and clears', async () => {
  const key = fc.constantFrom('a1', 'a2', 'a3', 'b1', 'b2')
  const action = fc.oneof(
    fc.record({ kind: fc.constant('put' as const), key, value: fc.option(fc.constantFrom('1', '2')) }),
    fc.record({ kind: fc.constant('read' as const), letter: fc.constantFrom('a', 'b') }),
    fc.constant({ kind: 'flush' as const }),
    fc.constant({ kind: 'clear' as const }),
  )
  const property = fc.asyncProperty(fc.array(action, { maxLength: 60 }), async (actions) => {
    const store = emptyStore(await createMemoryEngineStore().open('e'))
    const truth = new Map<string, string>()
    for (const step of actions) {
      if (step.kind === 'flush') await store.flushAll()
      else if (step.kind === 'read') {
        const wanted = range(step.letter, `${step.letter}~`, 10, partitionOf(`${step.letter}1`))
        const expected = [...truth]
          .filter(([name]) => name.startsWith(step.letter))
          .sort(([one], [other]) => (one < other ? -1 : 1))
        for (const found of [await read(store, wanted), await read(store, wanted)])
          assert.deepEqual(
            found.map(({ key: name, value }) => [name, value]),
            expected,
          )
      } else {
        const write =
          step.kind === 'clear'
            ? []
            : [
                {
                  partition: partitionOf(step.key),
                  key: step.key,
                  value: step.value,
                  before: truth.get(step.key) ?? null,
                },
              ]
        store.write(write, step.kind === 'clear', null, 1)
        const index = makeLogIndex(store.applied.position.index + 1)
        store.finishEntry({ term: makeTerm(1), index }, 1, 1, Uint8Array.of(1))
        if (step.kind === 'clear') truth.clear()
        else if (step.value === null) truth.delete(step.key)
        else truth.set(step.key, step.value)
      }
    }
  })
  await fc.assert(property, { seed: 20261223, numRuns: 300 })
})
