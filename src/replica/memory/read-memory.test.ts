import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { type KeyValue, partOf } from '../../base/machine.ts'
import { MEMORY_COSTS, type MemoryLease, UNLIMITED_LEASES } from '../../base/memory-lease.ts'
import type { EngineReader } from '../../env/engine.ts'
import { createRocksEngineStore } from '../../env-node/engine/rocksdb-store.ts'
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
  return {
    engine,
    records,
    fetched,
    keys: records.map(({ key }) => key),
    open: (reader = engine, onSlow?: () => void) => memory.open(false, onSlow).guard(reader),
  }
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

test('a fetch in steps returns 150,000 small records', async () => {
  const { engine, records, open } = createWorld(Array<string>(150_000).fill(''))
  records.sort((left, right) => (left.key < right.key ? -1 : 1))
  for (const reader of [open(), inSmallSteps()(engine)])
    assert.equal((await reader.range({ from: '1', to: 'a', limit: 200_000 })).length, 150_000)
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

test('a read is reported as slow once, if it waits for memory or reads among large values', async (t) => {
  for (const [value, waitCount, expected] of [
    ['v'.repeat(100_000), 0, 0],
    ['v'.repeat(100_000), 2, 1],
    [LARGE, 0, 1],
  ] as const) {
    let waits = 0
    const { engine, keys, open } = createWorld(Array<string>(4).fill(value), (_, bytes) =>
      bytes > 0 && waits++ < waitCount ? Promise.resolve() : null,
    )
    const onSlow = t.mock.fn()
    await open(engine, onSlow).getMany(keys)
    assert.equal(onSlow.mock.callCount(), expected)
  }
})

type Binding = { iteratorOpen(): void; iteratorRead(handle: unknown, count: number): void }

/** A real engine, with the sizes of the batches that its binding loads. */
async function openRocksDb(t: TestContext, values: readonly string[]) {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-batches-'))
  const engine = await createRocksEngineStore({ directory }).open('one')
  t.after(() => engine.close().then(() => rm(directory, { recursive: true })))
  const { records, open } = createWorld(values)
  await engine.write(records.map((record) => ({ kind: 'put', ...record })))
  const binding = createRequire(import.meta.resolve('rocksdb-native'))('./binding') as Binding
  const reads = t.mock.method(binding, 'iteratorRead').mock
  const opens = t.mock.method(binding, 'iteratorOpen').mock
  return { engine, records, readers: [open(engine), inSmallSteps()(engine)], reads, opens }
}

test('a small value among large ones does not enlarge the next batch', async (t) => {
  const { records, readers, reads } = await openRocksDb(t, [LARGE, 'small', LARGE, LARGE, LARGE, LARGE])
  for (const reader of readers) {
    reads.resetCalls()
    assert.deepEqual(await reader.range({ from: '1', to: '2', limit: 6 }), records)
    assert.deepEqual(
      reads.calls.map((call) => call.arguments[1]),
      [1, 1, 1, 1, 1, 1],
    )
  }
})

test('batches grow again soon after a large value, within one iterator', async (t) => {
  const { records, readers, reads, opens } = await openRocksDb(t, [
    LARGE,
    ...Array<string>(800).fill('small'),
  ])
  for (const reader of readers) {
    for (const mock of [reads, opens]) mock.resetCalls()
    assert.deepEqual(await reader.range({ from: '1', to: 'a', limit: 801 }), records)
    assert.equal(opens.callCount(), 2)
    assert.deepEqual(
      reads.calls.slice(0, 7).map((call) => call.arguments[1]),
      [1, 1, 1, 3, 11, 44, 64],
    )
  }
})

test('the batch size does not change the result of a range read', async (t) => {
  const { engine, readers } = await openRocksDb(
    t,
    Array.from({ length: 150 }, (_, at) => String(at)),
  )
  for (const count of [0, 1, 2, 5, 21, 63, 64, 65, 85, 149, 150, 151])
    for (const bound of [{ limit: count }, { to: String(100 + count) }, { bytesMax: 5 * count }]) {
      const range = { from: '1', to: 'a', limit: 200, ...bound }
      for (const reader of readers) assert.deepEqual(await reader.range(range), await engine.range(range))
    }
})

test('a fetch that is repeated after a flush is charged once', async () => {
  const { engine, keys } = createWorld(Array<string>(60).fill('v'.repeat(100_000)))
  const parts = new Map<unknown, number>()
  const { guard } = new ReadMemory({
    ...UNLIMITED_LEASES,
    open: (costs) => ({
      ...UNLIMITED_LEASES.open(costs),
      offer: () => 0,
      hold: (part, bytes) => {
        parts.set(part, bytes)
        return null
      },
      free: (part) => void parts.delete(part),
    }),
  }).open()
  for (const flushCount of [1, 2]) {
    await guard(engine, flushCount).getMany(keys)
    assert.equal(
      [...parts.values()].reduce((sum, bytes) => sum + bytes),
      60 * 100_000 * MEMORY_COSTS.keys.result,
    )
  }
})
