import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { type KeyValue, partOf } from '../../base/machine.ts'
import { type MemoryLease, UNLIMITED_LEASES } from '../../base/memory-lease.ts'
import type { EngineReader } from '../../env/engine.ts'
import { inSmallSteps, ReadMemory } from './read-memory.ts'

const LARGE = 'v'.repeat(3 * 2 ** 20)

function createWorld(values: readonly string[], hold: MemoryLease['hold'] = () => null) {
  const records: KeyValue[] = values.map((value, at) => ({ key: String(100 + at), value }))
  const fetched: string[] = []
  const engine: EngineReader = {
    getMany: async (keys) => {
      fetched.push(...keys)
      return keys.map((key) => values[Number(key) - 100] ?? null)
    },
    range: async (range) =>
      partOf(
        records.filter(({ key }) => key >= range.from && key < range.to),
        range,
      ).records,
  }
  const memory = new ReadMemory({
    ...UNLIMITED_LEASES,
    open: (costs) => ({ ...UNLIMITED_LEASES.open(costs), offer: () => 0, hold }),
  })
  return { engine, fetched, keys: records.map(({ key }) => key), open: () => memory.open().guard(engine) }
}

test('a fetch in steps returns what the engine returns', async () => {
  const { engine, keys, open } = createWorld(
    Array.from({ length: 60 }, (_, at) => (at % 25 === 9 ? LARGE : String(at))),
  )
  assert.deepEqual(await open().getMany(['999', ...keys]), await engine.getMany(['999', ...keys]))
  for (const limit of [0, 1, 5, 21, 60, 100])
    for (const bytesMax of [0, 4, 20, LARGE.length, 2 * LARGE.length, Number.POSITIVE_INFINITY]) {
      const range = { from: '1', to: '2', limit, bytesMax }
      assert.deepEqual(await open().range(range), await engine.range(range))
    }
})

test('reads that wait for memory fetch no more than two large values between them', async () => {
  const { promise, resolve } = Promise.withResolvers<void>()
  let wait: Promise<void> | null = promise
  const { fetched, keys, open } = createWorld(Array<string>(16).fill(LARGE), () => wait)
  const reads = Array.from({ length: 8 }, () => open().getMany(keys))
  await setImmediate()
  assert.equal(fetched.length, 2)
  wait = null
  resolve()
  for (const values of await Promise.all(reads)) assert.equal(values.length, 16)
})

test('a small value among large ones does not enlarge the next step', async (t) => {
  const { engine, open } = createWorld([LARGE, 'small', LARGE, LARGE, LARGE, LARGE])
  const { mock } = t.mock.method(engine, 'range')
  for (const reader of [open(), inSmallSteps()(engine)])
    assert.equal((await reader.range({ from: '1', to: '2', limit: 6 })).length, 6)
  assert.deepEqual(new Set(mock.calls.map((call) => call.arguments[0].limit)), new Set([1]))
})

test('steps grow again soon after a large value', async (t) => {
  const { engine, open } = createWorld([LARGE, ...Array<string>(800).fill('small')])
  const { mock } = t.mock.method(engine, 'range')
  for (const reader of [open(), inSmallSteps()(engine)]) {
    mock.resetCalls()
    assert.equal((await reader.range({ from: '1', to: 'a', limit: 801 })).length, 801)
    assert(mock.callCount() <= 10, `${mock.callCount()} steps`)
  }
})
